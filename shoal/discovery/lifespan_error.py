"""Tells why an ASGI app has raised for the lifespan scope before it read any message.

ASGI lets an app decline the lifespan by raising anything, as Django does. But a broken app raises there too: Starlette
constructs its middleware on the first call, so a misspelled argument raises for the lifespan and for every request.

Servers assume the first. To keep a working app from being stopped, this module assumes the second only for errors that
do not depend on the type of the scope.
"""

import re
import traceback

MISTAKES = (ImportError, SyntaxError, NameError)
WRONG_CALL = re.compile(r"\(\) (got|missing|takes) |object is not callable")
"""Matches the interpreter's messages for a call that does not fit its target."""
CAUSED_BY_THE_SCOPE = re.compile(r"'(method|path|raw_path|query_string|headers|scheme)'|lifespan")
"""Matches the messages of an app that passes a scope's keys as arguments, or imports a module for each scope type."""
BUILDER = "build_middleware_stack"
"""The method in which Starlette and FastAPI construct middleware. It does not depend on the scope."""
REJECTIONS = (AssertionError, KeyError, NotImplementedError)
"""What code that expects an HTTP scope usually raises for another."""
ABOUT_THE_PROTOCOL = re.compile(r"lifespan|scope|\bhttp\b(?!:)", re.IGNORECASE)


def shows_broken_app(error: BaseException) -> bool:
    """Return whether the error is certainly a mistake in the program."""
    if isinstance(error, BaseExceptionGroup):
        return any(map(shows_broken_app, error.exceptions))
    if any(frame.f_code.co_name == BUILDER for frame, _ in traceback.walk_tb(error.__traceback__)):
        return True
    if CAUSED_BY_THE_SCOPE.search(str(error)):
        return False
    if isinstance(error, KeyError):
        return _is_missing_variable(error)
    if isinstance(error, TypeError):
        return WRONG_CALL.search(str(error)) is not None
    # An app that assigns a variable only for the types of scope that it knows still serves those.
    return isinstance(error, MISTAKES) and not isinstance(error, UnboundLocalError)


def _is_missing_variable(error: KeyError) -> bool:
    """Return whether the error comes from `os.environ`."""
    modules = [frame.f_globals.get("__name__") for frame, _ in traceback.walk_tb(error.__traceback__)]
    return modules[-1:] == ["os"]


def declines_lifespan(error: BaseException) -> bool:
    """Return whether the error is a usual way to decline the lifespan, and so not worth showing."""
    return isinstance(error, REJECTIONS) or ABOUT_THE_PROTOCOL.search(str(error)) is not None
