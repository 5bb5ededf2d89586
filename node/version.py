"""The version of this software, in member records and in `shoal version`."""

VERSION = "0.13.0"
