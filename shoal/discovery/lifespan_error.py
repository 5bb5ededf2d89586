"""Tells why an ASGI app has raised for the lifespan scope before it read any message.

ASGI lets an app decline the lifespan by raising anything, as Django does. But a broken app raises there too: Starlette
constructs its middleware on the first call, so a misspelled argument raises for the lifespan and for every request.

Servers assume the first. To keep a working app from being stopped, this module assumes the second only for errors that
no app raises in order to decline.
"""

import re
import traceback

MISTAKES = (ImportError, SyntaxError, NameError)
WRONG_ARGUMENTS = re.compile(r"\(\) (got|missing|takes) ")
"""Matches the interpreter's messages for a call that does not fit the function's signature."""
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
    if isinstance(error, TypeError):
        return WRONG_ARGUMENTS.search(str(error)) is not None
    # An app that assigns a variable only for the types of scope that it knows still serves those.
    return isinstance(error, MISTAKES) and not isinstance(error, UnboundLocalError)


def declines_lifespan(error: BaseException) -> bool:
    """Return whether the error is a usual way to decline the lifespan, and so not worth showing."""
    return isinstance(error, REJECTIONS) or ABOUT_THE_PROTOCOL.search(str(error)) is not None
