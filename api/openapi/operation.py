"""What the documentation needs to know of a handler beside its docstring, set where the handler is defined."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, TypeVar

from shoal.api.facade.tokens import Scope
from shoal.api.http.responses import JSON_TYPE

Handler = TypeVar("Handler", bound=Callable[..., Any])

ATTRIBUTE: Final = "operation"
"""Of a handler; `functools.wraps` passes it on."""


@dataclass(frozen=True, slots=True)
class Parameter:
    """One parameter of a query."""

    name: str
    description: str
    type: Any = str
    """A list: it can be repeated."""
    is_required: bool = False


@dataclass(frozen=True, slots=True)
class Operation:
    """One method of a route."""

    scope: Scope | None = None
    """The right that it requires; None: none."""
    query: tuple[Parameter, ...] = ()
    body: Any = None
    """The type that the body is read as; None: the body is ignored."""
    is_body_optional: bool = False
    answer: Any = None
    """The type that the answer is written from; None: it is empty."""
    status: int = 200
    """Of the answer if all is well; of the refusal where there is nothing else."""
    also: tuple[int, ...] = ()
    """Further statuses with an answer of the same type."""
    content_type: str = JSON_TYPE


def operation(
    scope: Scope | None = None,
    *query: Parameter,
    body: Any = None,
    is_body_optional: bool = False,
    answer: Any = None,
    status: int = 200,
    also: tuple[int, ...] = (),
    content_type: str = JSON_TYPE,
) -> Callable[[Handler], Handler]:
    """Return a decorator that documents a handler; the tests compare what it states with what the handler does."""
    stated = Operation(scope, query, body, is_body_optional, answer, status, also, content_type)

    def document(handler: Handler) -> Handler:
        setattr(handler, ATTRIBUTE, stated)
        return handler

    return document
