"""Python warnings about a service's definition, which point at the line of the program that called Shoal."""

import sys
import warnings
from collections.abc import Iterable
from itertools import takewhile
from traceback import walk_stack


def warn_about_service(name: str, problems: Iterable[str]) -> None:
    """Issue a UserWarning for each problem of a service's definition, such as a field without effect.

    A program sees these even if it has not set up logging. Call this in the program's own thread, and outside
    `Lifetime.call`: a filter may turn the warning into an exception, which the node would take for a bug.
    """
    for problem in problems:
        _warn_caller(f"service {name!r}: {problem}")


def _warn_caller(message: str) -> None:
    modules = (frame.f_globals.get("__name__", "") for frame, _ in walk_stack(sys._getframe()))
    level = 1 + len(list(takewhile(_is_internal, modules)))
    warnings.warn(message, UserWarning, stacklevel=level)


def _is_internal(module: str) -> bool:
    return module.startswith("shoal.")
