"""The products being compared: how to start each one and parse its log."""
