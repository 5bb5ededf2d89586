"""The warning for Python names that are kept only for programs written against an earlier release."""

import sys
import warnings
from itertools import takewhile
from traceback import walk_stack


def warn_deprecated(old: str, instead: str) -> None:
    """Issue a DeprecationWarning that points at the nearest caller outside Shoal."""
    modules = (frame.f_globals.get("__name__", "") for frame, _ in walk_stack(sys._getframe()))
    level = 1 + len(list(takewhile(_is_internal, modules)))
    warnings.warn(f"{old} is deprecated: use {instead}", DeprecationWarning, stacklevel=level)


def _is_internal(module: str) -> bool:
    return module.startswith("shoal.") or module in ("node", "dataclasses")
