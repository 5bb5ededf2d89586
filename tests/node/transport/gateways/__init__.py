"""Tests of the path to dial-only members."""
