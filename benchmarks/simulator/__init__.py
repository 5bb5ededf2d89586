"""`shoal.testing.simulate`: its `speed`, and its `accuracy` beside real agents."""
