"""The dashboard at /ui/: static files that use the same JSON routes and event stream as any other client."""
