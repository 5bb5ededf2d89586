"""The HTTP machinery that all dialects share."""
