"""A listener's Quart-Trio app: its hooks, its error handlers, and the adapter that turns a handler into a view.

Each API declares a table of routes, which `make_blueprint` converts to a blueprint. Ordinary Quart views, hooks and
error handlers work alongside them; register them before the app is served.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence, Sized
from functools import partial, wraps
from inspect import iscoroutinefunction
from time import perf_counter
from typing import Any, Final, cast

import quart
from quart import Blueprint, signals
from quart.routing import QuartRule
from quart.typing import ResponseTypes
from quart.wrappers import BaseRequestWebsocket
from quart.wrappers.response import DataBody, IterableBody
from quart_trio import QuartTrio
from werkzeug.datastructures import Headers
from werkzeug.exceptions import HTTPException, MethodNotAllowed
from werkzeug.local import LocalProxy
from werkzeug.routing import MapAdapter, PathConverter, RequestRedirect

from shoal.api.http.asgi import HttpExchange, QuartRequest
from shoal.api.http.auth import Access
from shoal.api.http.operation import ATTRIBUTE, Operation, operation_of
from shoal.api.http.pipeline import REPLAY, Handler, HandlerRunner, RequestCounter, Route
from shoal.api.http.request import Request
from shoal.api.http.responses import TEXT_TYPE, Problem, Response, StreamingResponse
from shoal.api.http.validation import RequestValidator
from shoal.node.runtime.scheduler import Abandoned
from shoal.node.runtime.supervisor import Supervisor
from shoal.protocol.error import InvalidRequest

CLIENT_CLOSED: Final = Response(b"", 499, TEXT_TYPE)
"""What `after_request` hooks see for an abandoned request. The status is nginx's."""

ACCESS: Final = "access"
"""The view attribute that holds the `Access` of its route."""

REQUEST_SIGNALS: Final = (
    signals.appcontext_pushed,
    signals.request_started,
    signals.request_finished,
    signals.request_tearing_down,
    signals.appcontext_tearing_down,
    signals.appcontext_popped,
)
"""The signals that Quart sends for every request."""


def current_request() -> QuartRequest:
    """Return the object behind `quart.request`. Despite its underscore, the method is Werkzeug's documented API."""
    return cast("LocalProxy[QuartRequest]", quart.request)._get_current_object()


def make_blueprint(name: str, routes: Iterable[Route], access: Access | None = None) -> Blueprint:
    """Return a blueprint with a view for each route. Each needs an `@operation`, whose scope `access` enforces."""
    blueprint = Blueprint(name, __name__)
    for rule, methods, handler in routes:
        if access is None and operation_of(handler).scope is not None:
            raise TypeError(f"{rule} declares a scope: pass `access` to enforce it")
        view = _as_view(handler if access is None else access.guard(handler), access)
        endpoint = f"{','.join(methods)} {rule}".replace(".", "_")  # a dot would separate blueprint names
        blueprint.add_url_rule(
            rule, endpoint, view, methods=methods, provide_automatic_options=False, implies_head=False
        )
    return blueprint


def _as_view(handler: Handler, access: Access | None) -> Callable[..., Any]:
    is_async = iscoroutinefunction(handler)
    declared = operation_of(handler)

    @wraps(handler)
    async def view(**parameters: str) -> Response:
        app = cast("LocalProxy[HttpApp]", quart.current_app)._get_current_object()
        request = current_request()
        if request.rejection is not None:
            raise request.rejection
        request.drop_body()  # the handler has its own copy
        request.parsed.parameters = tuple(parameters.values())
        offer = request.parsed.scope.get("extensions", {}).get(REPLAY)
        if offer is not None and request.is_repeatable and not is_async and app.allows_replay():
            # A replay keeps the first client's address.
            is_same_for_all = access is None or not access.depends_on_client(declared, request.parsed)
            if is_same_for_all:
                offer(partial(app.runner.replay, request.parsed, handler))
        response = await app.runner.run(request.parsed, handler, is_async, request.wait_for_disconnect)
        if isinstance(response, StreamingResponse):
            request.cleanup.callback(response.on_end)
        return response

    setattr(view, ACCESS, access)
    return view


class Rule(QuartRule):
    """A URL rule. In a route table, GET does not imply HEAD, because Consul and Nomad reject it."""

    def __init__(self, string: str, *, methods: Iterable[str], implies_head: bool = True, **options: Any) -> None:
        super().__init__(string, methods=methods, **options)
        if not implies_head:
            self.methods = set(methods)

    def _compile_builder(self, append_unknown: bool = True) -> Callable[..., tuple[str, str]]:
        """Defer this until `url_for` needs it, because it takes nine tenths of the time needed to create an app.

        If Werkzeug renames the method, creating an app is merely slower.
        """
        compile_builder = super()._compile_builder

        def build(*args: Any, **values: Any) -> tuple[str, str]:
            return compile_builder(append_unknown)(*args, **values)

        return build


class AnyPath(PathConverter):
    """Matches any characters. Werkzeug's own converter rejects line breaks and a leading slash."""

    regex = "(?s:.+)"
    part_isolating = False


class HttpApp(QuartTrio):
    """The app of one listener. Register its blueprints, then call `finish_setup`."""

    asgi_http_class: Any = HttpExchange
    url_rule_class: Any = Rule

    def __init__(self, counter: RequestCounter, supervisor: Supervisor) -> None:
        super().__init__("shoal", static_folder=None, template_folder=None)
        self.config["DEBUG"] = False  # QUART_DEBUG may be set for a program that embeds the node
        self.url_map.merge_slashes = False  # an unknown path is a 404, not a redirect
        self.url_map.converters["path"] = AnyPath
        self.runner = HandlerRunner(counter, supervisor)
        self.before_request(self._validate)
        self.after_request(self._record)
        self.register_error_handler(HTTPException, self._on_http_error)
        self.register_error_handler(Abandoned, self._on_disconnect)
        self.register_error_handler(Exception, self._on_error)

    def finish_setup(
        self, validator: RequestValidator, unmatched: Callable[[Request, Sequence[str]], Response]
    ) -> None:
        """Set what depends on the routes. `unmatched` builds a 404 or 405, given the methods that the path allows.

        A repeated read may skip the hooks registered so far, so they must depend only on the request's head.
        """
        self._validator = validator
        self._unmatched = unmatched
        self._skippable_hooks = self._count_hooks()

    def allows_replay(self) -> bool:
        """Return whether a repeated read may skip Quart."""
        return not self._is_extended()

    def _is_extended(self) -> bool:
        """Return whether the app has middleware, a signal receiver, or a hook or error handler that it did not set up.

        Those must see every request, and may read any body.
        """
        return (
            self._count_hooks() != self._skippable_hooks
            or "asgi_app" in vars(self)  # Quart's middleware replaces this method on the instance
            or any(signal.has_receivers_for(self) for signal in REQUEST_SIGNALS)
        )

    def admit_body(self, request: QuartRequest) -> bool:
        """Return whether a request's route takes a body. Set `request.rejection` if the token does not allow it."""
        try:
            rule, parameters = self._bind(request).match(return_rule=True)
        except HTTPException:
            return self._is_extended()
        view = self.view_functions[rule.endpoint]
        declared = getattr(view, ATTRIBUTE, None)
        if not isinstance(declared, Operation):  # an ordinary Quart view
            return True
        if declared.body is None:
            return self._is_extended()
        request.parsed.parameters = tuple(parameters.values())
        try:
            if (access := getattr(view, ACCESS, None)) is not None:
                access.check_head(declared, request.parsed)
        except (Problem, InvalidRequest) as error:
            request.rejection = error
        return True

    def _count_hooks(self) -> int:
        tables: tuple[Mapping[Any, Sized], ...] = (
            self.url_value_preprocessors,
            self.before_request_funcs,
            self.after_request_funcs,
            self.teardown_request_funcs,
            *self.error_handler_spec.values(),
        )
        return len(self.teardown_appcontext_funcs) + sum(sum(map(len, table.values())) for table in tables)

    # --- hooks and error handlers ---------------------------------------------------------------

    async def _validate(self) -> None:
        request = current_request()
        if request.body_error is not None:
            raise request.body_error
        request.is_repeatable = self._validator.validate(request.parsed.scope, partial(self._declares_write, request))

    def _declares_write(self, request: QuartRequest) -> bool:
        view = None if request.url_rule is None else self.view_functions.get(request.url_rule.endpoint)
        declared = getattr(view, ATTRIBUTE, None)
        return isinstance(declared, Operation) and declared.changes_state(request.parsed)

    async def _record(self, response: ResponseTypes) -> ResponseTypes:
        request = current_request()
        if not request.is_abandoned:
            self.runner.record(request.parsed, response.status_code)
        return response

    async def _on_http_error(self, error: HTTPException) -> Any:
        request = current_request()
        if error is not request.routing_exception:  # a view called `abort`
            return error
        allowed = error.valid_methods if isinstance(error, MethodNotAllowed) else None
        return self._unmatched(request.parsed, sorted(allowed or ()))

    async def _on_disconnect(self, _: Abandoned) -> Any:
        current_request().is_abandoned = True
        return CLIENT_CLOSED

    async def _on_error(self, error: Exception) -> Any:
        return self.runner.error_response(current_request().parsed, error)

    # --- Quart's extension points ---------------------------------------------------------------

    async def asgi_app(self, scope: Any, receive: Any, send: Any) -> None:
        """Reject WebSockets, which would bypass validation."""
        if scope["type"] == "websocket":
            await receive()
            await send({"type": "websocket.close", "code": 1008})
        else:
            await super().asgi_app(scope, receive, send)

    def create_url_adapter(self, request: BaseRequestWebsocket | None) -> MapAdapter | None:
        """Route by method and path only. Quart would raise on a malformed host or query before any hook runs."""
        return None if request is None else self._bind(request)

    def _bind(self, request: BaseRequestWebsocket) -> MapAdapter:
        adapter = self.url_map.bind("", None, None, request.scheme, request.method, request.path)
        adapter.server_name = request.headers.get("Host", "")
        return adapter

    async def dispatch_request(self, request_context: Any = None) -> Any:
        """Call the view of a request that the hooks have accepted. The context's type varies by Quart version."""
        request = current_request()
        parsed = request.parsed
        if request.override is not None:
            return await self.runner.run(parsed, request.override, False, request.wait_for_disconnect)
        if isinstance(request.routing_exception, RequestRedirect):  # Quart does not pass this to error handlers
            return Response(b"", 308, TEXT_TYPE, (("Location", parsed.with_query(f"{parsed.path}/")),))
        if request.url_rule is not None:
            parsed.rule = request.url_rule.rule
            parsed.called_at = perf_counter()
        return await super().dispatch_request(request_context)

    async def make_response(self, result: Any) -> ResponseTypes:
        """Also accept Shoal's `Response`. It may be cached, so hooks get a copy that shares its body."""
        if not isinstance(result, Response):
            return await super().make_response(result)
        body = IterableBody(result.chunks) if isinstance(result, StreamingResponse) else DataBody(result.body)
        return self.response_class(body, result.status, Headers(result.headers()))
