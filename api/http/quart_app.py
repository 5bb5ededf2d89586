"""A listener's Quart-Trio app, whose URL map matches the routes that have path parameters.

Quart is imported inside the functions, because an agent may never need it; see `libraries`.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

from shoal.api.http.request import Receive, Request, Scope, Send

if TYPE_CHECKING:
    from quart_trio import QuartTrio


class Match(NamedTuple):
    """A request's route."""

    rule: str
    parameters: tuple[str, ...]
    handler: Callable[..., Any]


class Miss(NamedTuple):
    """Why a request has no route."""

    allowed: Sequence[str] = ()
    """The methods that the path allows, if any."""
    needs_slash: bool = False
    """Whether the path has a route once a slash is appended."""


class Router:
    """Matches requests with the URL map of a Quart-Trio app."""

    def __init__(
        self,
        routes: Iterable[tuple[str, Sequence[str], Callable[..., Any]]],
        converters: Mapping[str, type],
        pipeline: Callable[[Scope, Receive, Send], Awaitable[None]],
    ) -> None:
        self.app = app = app_class()("shoal")
        app.url_map.converters.update(converters)
        app.extensions["pipeline"] = pipeline
        self._urls = app.url_map.bind("")
        for route in routes:
            self.add(*route)

    def add(self, path: str, methods: Sequence[str], handler: Callable[..., Any]) -> None:
        """Add a route to the URL map."""
        rule = self.app.url_rule_class(path, methods=methods, endpoint=f"{','.join(methods)} {path}")
        rule.methods = set(methods)  # werkzeug adds HEAD to GET, but Consul and Nomad reject it
        self.app.url_map.add(rule)
        self.app.view_functions[rule.endpoint] = handler

    def match(self, request: Request) -> Match | Miss:
        """Look up a request's method and path."""
        method = request.method if request.method.isupper() else "UNKNOWN"  # werkzeug would ignore the case
        try:
            rule, parameters = self._urls.match(request.path, method, return_rule=True)
        except Exception as error:
            if (miss := _as_miss(error)) is None:
                raise
            return miss
        return Match(rule.rule, tuple(parameters.values()), self.app.view_functions[rule.endpoint])


def _as_miss(error: Exception) -> Miss | None:
    from werkzeug.exceptions import MethodNotAllowed, NotFound
    from werkzeug.routing import RequestRedirect

    if isinstance(error, MethodNotAllowed):
        return Miss(sorted(error.valid_methods or ()))
    if isinstance(error, NotFound | RequestRedirect):
        return Miss(needs_slash=isinstance(error, RequestRedirect))
    return None


@cache
def app_class() -> type["QuartTrio"]:
    """Return the class of the apps."""
    from quart.routing import QuartRule
    from quart_trio import QuartTrio
    from werkzeug.routing import PathConverter

    class MatchedRule(QuartRule):
        """A route that is only matched, never used to build a URL.

        Compiling werkzeug's URL builders would take nine tenths of the time needed to create an app. If werkzeug
        renames the method, that is merely slower.
        """

        def _compile_builder(self, append_unknown: bool = True) -> Callable[..., tuple[str, str]]:
            return _refuse_to_build

    class AnyPath(PathConverter):
        """Matches any characters. werkzeug's own converter rejects line breaks and a leading slash."""

        regex = "(?s:.+)"
        part_isolating = False

    class HttpApp(QuartTrio):
        """Handles lifespan events itself, and passes everything else to its pipeline."""

        url_rule_class: Any = MatchedRule

        def __init__(self, name: str) -> None:
            super().__init__(name, static_folder=None, template_folder=None)
            self.url_map.merge_slashes = False  # an unknown path is a 404, not a redirect
            self.url_map.converters["path"] = AnyPath

        async def asgi_app(self, scope: Any, receive: Any, send: Any) -> None:
            serve = super().asgi_app if scope["type"] == "lifespan" else self.extensions["pipeline"]
            await serve(scope, receive, send)

    return HttpApp


def _refuse_to_build(*_: object, **__: object) -> tuple[str, str]:
    raise NotImplementedError("these routes cannot build URLs")
