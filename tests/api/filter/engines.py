"""Detects the optional RE2 engine."""

from importlib.util import find_spec

HAS_RE2 = find_spec("re2") is not None
