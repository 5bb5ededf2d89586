"""The microbenchmarks, with one file per subject."""
