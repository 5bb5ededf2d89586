"""Development tools: generators for the documentation, a call tracer and a response recorder. Not installed."""
