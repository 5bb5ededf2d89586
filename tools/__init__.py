"""Development tools: generators for the documentation, and recorders of responses and releases. Not installed."""
