"""`shoal.testing.simulate`: its `speed` beside that of 0.4.0, and its `accuracy` beside real agents."""
