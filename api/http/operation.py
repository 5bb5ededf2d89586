"""The `operation` decorator, with which a handler declares its inputs, its response and whether it changes state."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial, update_wrapper
from typing import Any, Final, TypeVar

from shoal.api.facade.tokens import Scope
from shoal.api.http.request import Request
from shoal.api.http.responses import JSON_TYPE

Handler = TypeVar("Handler", bound=Callable[..., Any])

ATTRIBUTE: Final = "operation"
"""The handler attribute that holds the `Operation`. `functools.wraps` copies it."""


@dataclass(frozen=True, slots=True)
class Parameter:
    """A query parameter."""

    name: str
    description: str
    type: Any = str
    """A list type means that it can be repeated."""
    is_required: bool = False


@dataclass(frozen=True, slots=True)
class Operation:
    """One method of a route."""

    scope: Scope | None = None
    """The required scope, if any."""
    query: tuple[Parameter, ...] = ()
    body: Any = None
    """The request body's type; None if the body is ignored."""
    is_body_optional: bool = False
    answer: Any = None
    """The response's type; None if it is empty."""
    status: int = 200
    """The status on success, or the error status of a route that always fails."""
    also: tuple[int, ...] = ()
    """Other statuses whose response has the same type."""
    content_type: str = JSON_TYPE
    is_write: bool | Callable[[Request], bool] = False
    """Whether even a GET has a side effect although its scope is not a write scope. A function decides per request."""

    def changes_state(self, request: Request) -> bool:
        """Return whether a request counts as a write even if its method is GET or HEAD."""
        if self.scope is not None and self.scope.value.endswith(":write"):
            return True
        return self.is_write(request) if callable(self.is_write) else self.is_write


def operation(
    scope: Scope | None = None,
    *query: Parameter,
    body: Any = None,
    is_body_optional: bool = False,
    answer: Any = None,
    status: int = 200,
    also: tuple[int, ...] = (),
    content_type: str = JSON_TYPE,
    is_write: bool = False,
) -> Callable[[Handler], Handler]:
    """Return a decorator that documents a handler. A test compares the declaration with what the handler does."""
    declared = Operation(scope, query, body, is_body_optional, answer, status, also, content_type, is_write)

    def document(handler: Handler) -> Handler:
        setattr(handler, ATTRIBUTE, declared)
        return handler

    return document


def write_if(condition: Callable[[Request], bool], handler: Callable[..., Any]) -> Callable[..., Any]:
    """Return a documented handler, declared to have a side effect for the requests that meet a condition."""
    declared = update_wrapper(partial(handler), handler)
    setattr(declared, ATTRIBUTE, replace(getattr(handler, ATTRIBUTE), is_write=condition))
    return declared
