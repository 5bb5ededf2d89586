"""Builds the app of each listener from the dialects that it serves."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from quart.routing import QuartRule
from werkzeug.routing import PathConverter

from shoal.api.consul.routes import GET_PUT, ConsulUnmatched, add_consul_routes
from shoal.api.facade import Facade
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
from shoal.api.http.not_found import ListenerKind, UnknownPaths
from shoal.api.http.pipeline import HttpApp, RequestCounter
from shoal.api.http.validation import PathCleaner, RequestValidator
from shoal.api.native.routes import add_native_routes
from shoal.api.nomad.routes import add_nomad_routes
from shoal.api.openapi.routes import add_documentation_routes
from shoal.api.peers import add_peer_routes
from shoal.api.ui.routes import add_root_route, add_ui_routes


@dataclass(frozen=True, slots=True)
class HttpSettings:
    """Settings that both listeners share."""

    allowed_hosts: frozenset[str] = frozenset()
    """Host names, without port, that requests may use besides IP addresses and localhost; `*.` is any one label."""
    acl: bool = False
    """Whether routes require a token with their scope. Some always do; see `api.http.auth`."""
    join_requires_token: bool = False
    """Whether `acl` also covers Nomad's join. It always covers Consul's."""


class MatchedRule(QuartRule):
    """A route that is only matched, never used to build a URL.

    Compiling werkzeug's URL builders would take nine tenths of the time needed to create an app. If werkzeug renames
    the method, startup is merely slower.
    """

    def _compile_builder(self, append_unknown: bool = True) -> Callable[..., tuple[str, str]]:
        return _refuse_to_build


class AnyPath(PathConverter):
    """Matches any characters. werkzeug's own converter rejects line breaks and a leading slash."""

    regex = "(?s:.+)"
    part_isolating = False


def _refuse_to_build(*_: object, **__: object) -> tuple[str, str]:
    raise NotImplementedError("these routes cannot build URLs")


def build_http_app(
    facade: Facade, settings: HttpSettings | None = None, counter: RequestCounter | None = None
) -> HttpApp:
    """Build the app for --http: the Nomad dialect, the Peers API and the native routes.

    A node's listeners share one `counter`, which `/metrics` reports.
    """
    counter = counter or RequestCounter()
    settings = settings or HttpSettings()
    app = _new_app(counter)
    nomad_access = Access(facade, nomad_token, settings.acl, NOMAD_WORDING, protects_join=settings.join_requires_token)
    add_nomad_routes(app, facade, nomad_access, counter)
    add_peer_routes(app, facade, Access(facade, bearer_token, settings.acl, NATIVE_WORDING))
    add_native_routes(app, facade, Access(facade, nomad_token, settings.acl, NATIVE_WORDING), counter)
    add_ui_routes(app)
    add_root_route(app)
    add_documentation_routes(app, "Shoal: Nomad's dialect, the Peers API and the cluster", facade.version)
    _finish(app, facade, settings, ListenerKind.HTTP)
    return app


def build_consul_app(
    facade: Facade,
    settings: HttpSettings | None = None,
    counter: RequestCounter | None = None,
) -> HttpApp:
    """Build the app for --consul-http: the Consul dialect and the native routes."""
    counter = counter or RequestCounter()
    settings = settings or HttpSettings()
    app = _new_app(counter)
    add_consul_routes(app, facade, Access(facade, consul_token, settings.acl, CONSUL_WORDING), counter)
    add_native_routes(app, facade, Access(facade, consul_header_token, settings.acl, NATIVE_WORDING), counter)
    add_ui_routes(app)
    add_documentation_routes(app, "Shoal: Consul's dialect and the cluster", facade.version)
    _finish(app, facade, settings, ListenerKind.CONSUL)
    return app


def _new_app(counter: RequestCounter) -> HttpApp:
    app = HttpApp(counter)
    app.url_rule_class = MatchedRule
    app.url_map.converters["path"] = AnyPath
    return app


def _finish(app: HttpApp, facade: Facade, settings: HttpSettings, listener: ListenerKind) -> None:
    """Set up the validation and the 404 and 405 responses, which depend on the routes."""
    rules = list(app.url_map.iter_rules())
    with_id = [(rule.rule.partition("<")[0], rule.methods) for rule in rules if "/<" in rule.rule]
    cleaner = PathCleaner((prefix for prefix, _ in with_id), partial(_is_registered, facade))
    writes_by_get = (prefix for prefix, methods in with_id if methods == set(GET_PUT))
    app.validator = RequestValidator(settings.allowed_hosts, cleaner, writes_by_get)
    unknown_paths = UnknownPaths((rule.rule for rule in rules), listener)
    app.unmatched = unknown_paths.respond
    if listener is ListenerKind.CONSUL:
        app.unmatched = ConsulUnmatched(app, facade, unknown_paths).respond


def _is_registered(facade: Facade, name: str) -> bool:
    """Return whether this is the ID of a local service or check, or the name of a service or node in the catalog."""
    if facade.services.service(name) or name in facade.catalog.local_checks() or facade.catalog.node(name):
        return True
    return any(services for _, services in facade.catalog.instances(name))
