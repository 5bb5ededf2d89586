"""For the tests that compare a generated file with its source."""

REGENERATE = "if this change is intended, run `make regenerate` and commit the result"
