"""Builds the app of each listener from the dialects that it serves."""

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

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
from shoal.api.http.libraries import load_all_libraries
from shoal.api.http.not_found import ListenerKind, UnknownPaths
from shoal.api.http.pipeline import Pipeline, RequestCounter
from shoal.api.http.validation import PathCleaner, RequestValidator
from shoal.api.native.routes import add_native_routes
from shoal.api.nomad.routes import add_nomad_routes
from shoal.api.openapi.routes import add_documentation_routes
from shoal.api.peers import add_peer_routes
from shoal.api.ui.routes import add_root_route, add_ui_routes

if TYPE_CHECKING:
    from quart_trio import QuartTrio


@dataclass(frozen=True, slots=True)
class HttpSettings:
    """Settings that both listeners share."""

    allowed_hosts: frozenset[str] = frozenset()
    """Host names, without port, that requests may use besides IP addresses and localhost; `*.` is any one label."""
    acl: bool = False
    """Whether routes require a token with their scope. Some always do; see `api.http.auth`."""
    join_requires_token: bool = False
    """Whether `acl` also covers Nomad's join. It always covers Consul's."""


def build_http_app(
    facade: Facade, settings: HttpSettings | None = None, counter: RequestCounter | None = None
) -> "QuartTrio":
    """Build the Quart-Trio app for --http, which any ASGI server can run."""
    return as_quart_app(build_http_pipeline(facade, settings, counter))


def build_consul_app(
    facade: Facade, settings: HttpSettings | None = None, counter: RequestCounter | None = None
) -> "QuartTrio":
    """Build the Quart-Trio app for --consul-http, which any ASGI server can run."""
    return as_quart_app(build_consul_pipeline(facade, settings, counter))


def as_quart_app(pipeline: Pipeline) -> "QuartTrio":
    """Return a pipeline's Quart-Trio app, after importing every library that a request may need."""
    load_all_libraries()
    return pipeline.load_router().app


def build_http_pipeline(
    facade: Facade, settings: HttpSettings | None = None, counter: RequestCounter | None = None
) -> Pipeline:
    """Build the pipeline for --http: the Nomad dialect, the Peers API and the native routes.

    A node's listeners share one `counter`, which `/metrics` reports.
    """
    counter = counter or RequestCounter()
    settings = settings or HttpSettings()
    app = Pipeline(counter)
    nomad_access = Access(facade, nomad_token, settings.acl, NOMAD_WORDING, protects_join=settings.join_requires_token)
    add_nomad_routes(app, facade, nomad_access, counter)
    add_peer_routes(app, facade, Access(facade, bearer_token, settings.acl, NATIVE_WORDING))
    add_native_routes(app, facade, Access(facade, nomad_token, settings.acl, NATIVE_WORDING), counter)
    add_ui_routes(app)
    add_root_route(app)
    add_documentation_routes(app, "Shoal: Nomad's dialect, the Peers API and the cluster", facade.version)
    _finish(app, facade, settings, ListenerKind.HTTP)
    return app


def build_consul_pipeline(
    facade: Facade, settings: HttpSettings | None = None, counter: RequestCounter | None = None
) -> Pipeline:
    """Build the pipeline for --consul-http: the Consul dialect and the native routes."""
    from shoal.api.consul.routes import ConsulUnmatched, add_consul_routes

    counter = counter or RequestCounter()
    settings = settings or HttpSettings()
    app = Pipeline(counter)
    add_consul_routes(app, facade, Access(facade, consul_token, settings.acl, CONSUL_WORDING), counter)
    add_native_routes(app, facade, Access(facade, consul_header_token, settings.acl, NATIVE_WORDING), counter)
    add_ui_routes(app)
    add_documentation_routes(app, "Shoal: Consul's dialect and the cluster", facade.version)
    app.unmatched = ConsulUnmatched(app, facade, _finish(app, facade, settings, ListenerKind.CONSUL)).respond
    return app


def _finish(app: Pipeline, facade: Facade, settings: HttpSettings, listener: ListenerKind) -> UnknownPaths:
    """Set up the validation and the 404 and 405 responses, which depend on the routes. Return the latter."""
    with_id = [(rule.partition("<")[0], methods) for rule, methods, _ in app.routes if "/<" in rule]
    cleaner = PathCleaner((prefix for prefix, _ in with_id), partial(_is_registered, facade))
    writes_by_get = (prefix for prefix, methods in with_id if set(methods) == {"GET", "PUT"})
    app.validator = RequestValidator(settings.allowed_hosts, cleaner, writes_by_get)
    unknown_paths = UnknownPaths((rule for rule, _, _ in app.routes), listener)
    app.unmatched = unknown_paths.respond
    return unknown_paths


def _is_registered(facade: Facade, name: str) -> bool:
    """Return whether this is the ID of a local service or check, or the name of a service or node in the catalog."""
    if facade.services.service(name) or name in facade.catalog.local_checks() or facade.catalog.node(name):
        return True
    return any(services for _, services in facade.catalog.instances(name))
