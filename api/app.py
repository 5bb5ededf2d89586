"""The apps: the routes of each listener, and its refusals."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus

from quart import Response, request
from quart.routing import QuartRule
from quart_trio import QuartTrio
from werkzeug.exceptions import HTTPException, MethodNotAllowed, NotFound
from werkzeug.routing import PathConverter

from shoal.api.consul import add_consul_routes
from shoal.api.consul.refusals import ConsulRefusals, make_dialect_check
from shoal.api.consul.routes import GET_PUT
from shoal.api.facade.node import NodeView
from shoal.api.http.auth import (
    CONSUL_WORDING,
    NATIVE_WORDING,
    NOMAD_WORDING,
    Access,
    bearer_token,
    consul_header_token,
    consul_token,
    nomad_token,
)
from shoal.api.http.fast_path import FastPath
from shoal.api.http.middleware import RULE, Middleware, RequestCounter
from shoal.api.http.not_found import Absence, ListenerKind
from shoal.api.http.responses import Problem, refusal_bytes
from shoal.api.http.target import PathCleaner
from shoal.api.http.validation import Changes, DialectCheck, RequestValidator
from shoal.api.native.routes import add_native_routes
from shoal.api.nomad import add_nomad_routes
from shoal.api.openapi.routes import add_documentation_routes
from shoal.api.peers import add_peer_routes
from shoal.api.ui.routes import add_root_route, add_ui_routes
from shoal.protocol.error import InvalidRequest


@dataclass(frozen=True, slots=True)
class HttpSettings:
    """The operator's settings of the HTTP API."""

    allowed_hosts: frozenset[str] = frozenset()
    """Host names, without port, that requests may use besides IP addresses and localhost; `*.` is any one label."""
    acl: bool = False
    """Whether all routes but the open ones require a token with their scope; some always do (`api.http.auth`)."""
    join_requires_token: bool = False
    """Whether `acl` also covers Nomad's join. It always covers Consul's."""


class MatchedRule(QuartRule):
    """A route that is only matched, never built into a URL: nothing here links to another route.

    werkzeug compiles two functions per route for building: nine tenths of the time that making an app takes.
    """

    def _compile_builder(self, append_unknown: bool = True) -> Callable[..., tuple[str, str]]:
        return _refuse_to_build


class AnyPath(PathConverter):
    """A name of any characters. werkzeug's own converter rejects line breaks and a leading slash."""

    regex = "(?s:.+)"
    part_isolating = False


def _refuse_to_build(*_: object, **__: object) -> tuple[str, str]:
    raise NotImplementedError("routes are matched alone: write the URL")


def build_http_app(
    view: NodeView, settings: HttpSettings | None = None, counter: RequestCounter | None = None
) -> QuartTrio:
    """Build the app of --http: the Nomad dialect, the Peers API and the native routes.

    Several listeners of one node may share a `counter`, whose counts are part of `/metrics`; their reads then share
    one pace.
    """
    counter = counter or RequestCounter()
    settings = settings or HttpSettings()
    app = _bare_app()
    fast_path = FastPath(app.url_map.converters, counter.reads)
    nomad_access = Access(view, nomad_token, settings.acl, NOMAD_WORDING, protects_join=settings.join_requires_token)
    add_nomad_routes(app, view, nomad_access, counter, fast_path)
    add_peer_routes(app, view, Access(view, bearer_token, settings.acl, NATIVE_WORDING), fast_path)
    add_native_routes(app, view, Access(view, nomad_token, settings.acl, NATIVE_WORDING), counter, fast_path)
    add_ui_routes(app, fast_path)
    add_root_route(app, fast_path)
    add_documentation_routes(app, fast_path, "Shoal: Nomad's dialect, the Peers API and the cluster", view.version)
    _add_refusals(app, _absence(app, ListenerKind.HTTP))
    _wrap(app, view, settings, counter, fast_path)
    return app


def build_consul_app(
    view: NodeView,
    settings: HttpSettings | None = None,
    counter: RequestCounter | None = None,
) -> QuartTrio:
    """Build the app of --consul-http: the Consul dialect and the native routes."""
    counter = counter or RequestCounter()
    settings = settings or HttpSettings()
    app = _bare_app()
    fast_path = FastPath(app.url_map.converters, counter.reads)
    add_consul_routes(app, view, Access(view, consul_token, settings.acl, CONSUL_WORDING), counter, fast_path)
    add_native_routes(app, view, Access(view, consul_header_token, settings.acl, NATIVE_WORDING), counter, fast_path)
    add_ui_routes(app, fast_path)
    add_documentation_routes(app, fast_path, "Shoal: Consul's dialect and the cluster", view.version)
    absence = _absence(app, ListenerKind.CONSUL)
    _add_refusals(app, absence, ConsulRefusals(app, view, absence))
    _wrap(app, view, settings, counter, fast_path, make_dialect_check(app))
    return app


def _absence(app: QuartTrio, listener: ListenerKind) -> Absence:
    return Absence((rule.rule for rule in app.url_map.iter_rules()), listener)


def _add_refusals(app: QuartTrio, absence: Absence, refusals: ConsulRefusals | None = None) -> None:
    """Set the refusals for unknown paths and wrong methods, once all routes are added."""

    async def answer_http(error: Exception) -> Response:
        answer = refusals.answer(error) if refusals is not None and isinstance(error, HTTPException) else None
        if answer is None and isinstance(error, NotFound):
            return _refuse(HTTPStatus.NOT_FOUND, "NOT_FOUND", absence.explain(request.path), {})
        return _answer_http(error) if answer is None else answer

    app.register_error_handler(HTTPException, answer_http)


def _bare_app() -> QuartTrio:
    """Return an app without routes, whose every refusal is one sentence."""
    app = QuartTrio("shoal", static_folder=None, template_folder=None)
    app.url_rule_class = MatchedRule
    app.url_map.converters["path"] = AnyPath
    app.url_map.merge_slashes = False  # an unknown path is 404, never a redirect
    app.url_map.redirect_defaults = False
    app.config["PROVIDE_AUTOMATIC_OPTIONS"] = False  # a wrong method is 405 everywhere, as Nomad has it
    app.before_request(_note_rule)
    app.register_error_handler(Problem, _answer_problem)
    app.register_error_handler(InvalidRequest, _answer_invalid)
    return app


async def _note_rule() -> None:
    """Note the route of the current request, for the metrics."""
    if request.url_rule is not None:
        request.scope[RULE] = request.url_rule.rule  # type: ignore[typeddict-unknown-key]


def _wrap(
    app: QuartTrio,
    view: NodeView,
    settings: HttpSettings,
    counter: RequestCounter,
    fast_path: FastPath,
    check_dialect: DialectCheck | None = None,
) -> None:
    """Wrap an app that has all its routes in the middleware."""
    rules = list(app.url_map.iter_rules())
    ids = [rule.rule.partition("<")[0] for rule in rules if "/<" in rule.rule]
    # one handler for both: old clients change things by GET too
    changing = [
        rule.rule.partition("<")[0]
        for rule in rules
        if "/<" in rule.rule and set(GET_PUT) == (rule.methods or set()) - {"OPTIONS"}
    ]
    allowed_hosts = frozenset(name.lower() for name in settings.allowed_hosts)
    validator = RequestValidator(
        allowed_hosts, PathCleaner(ids, partial(_is_registered, view)), Changes(changing), check_dialect
    )
    app.asgi_app = Middleware(app.asgi_app, validator, counter, fast_path)  # type: ignore[assignment]


def _is_registered(view: NodeView, name: str) -> bool:
    """Return whether this is the ID of a local service or check, or the name of a service or node in the catalog."""
    if view.services.service(name) or name in view.services.checks() or view.catalog.node(name):
        return True
    return any(services for _, services in view.catalog.instances(name))


def _refuse(status: int, code: str, sentence: str, headers: dict[str, str]) -> Response:
    body, content_type = refusal_bytes(request.path, code, sentence)
    return Response(body, status, {**headers, "Content-Type": content_type})


async def _answer_problem(problem: Exception) -> Response:
    if not isinstance(problem, Problem):
        raise problem
    return _refuse(problem.status, problem.code, problem.sentence, problem.headers)


async def _answer_invalid(wrong: Exception) -> Response:
    return _refuse(HTTPStatus.BAD_REQUEST, "INVALID_REQUEST", str(wrong), {})


def _answer_http(error: Exception) -> Response:
    """Answer an unknown path, a wrong method, or an internal error, whose cause is logged."""
    if isinstance(error, MethodNotAllowed):
        allow = {"Allow": ", ".join(sorted(error.valid_methods or ()))}
        return _refuse(HTTPStatus.METHOD_NOT_ALLOWED, "INVALID_METHOD", "Invalid method", allow)
    status = error.code if isinstance(error, HTTPException) and error.code else HTTPStatus.INTERNAL_SERVER_ERROR
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return _refuse(status, "INTERNAL", "this node failed to answer: its log has the reason", {})
    return _refuse(status, "INVALID_REQUEST", f"{HTTPStatus(status).phrase.lower()}: the request cannot be served", {})
