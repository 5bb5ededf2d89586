"""Generate a listener's OpenAPI document from its routes."""

import inspect
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple, TypedDict

from quart_trio import QuartTrio

from shoal.api.facade.tokens import ALWAYS_ENFORCED
from shoal.api.http.operation import ATTRIBUTE, Operation, Parameter, Remote
from shoal.api.http.responses import JSON_TYPE, TEXT_TYPE, is_native
from shoal.api.openapi.parameters import PATH_PARAMETERS
from shoal.api.openapi.schema import Schema, build_schemas, keep_sources

OPENAPI_VERSION: Final = "3.1.0"

GROUPS: Final = (
    ("shoal.api.native.", "Cluster", "Shoal's native routes, served on every listener. Errors are JSON."),
    ("shoal.api.peers.", "Peers", "List, invite, rename and revoke peers."),
    ("shoal.api.nomad.", "Nomad", "Nomad's agent API and its service discovery."),
    ("shoal.api.consul.agent.", "Consul agent", "Consul's agent API: this node, its services and checks."),
    ("shoal.api.consul.catalog.", "Consul catalog", "The services, checks and coordinates of the whole cluster."),
    ("shoal.api.consul.event", "Consul events", "Fire and list user events."),
    ("shoal.api.consul.", "Consul, without effect", "Stubs for Consul features that Shoal does not have."),
    ("shoal.api.", "Pages", "The dashboard and this API reference."),
)
"""A module prefix, a tag and the tag's description. A handler gets the tag of the first prefix that matches."""

_PARAMETER: Final = re.compile(r"<(?:\w+:)?(\w+)>")
_UNLISTED: Final = frozenset({"HEAD", "OPTIONS"})


class RefusalAnswer(TypedDict):
    """An error response. A rejected request changes nothing."""

    error: str
    """Human-readable message."""
    code: str
    """Machine-readable error code."""


class Route(NamedTuple):
    """One method of one path."""

    path: str
    method: str
    handler: Callable[..., Any]
    operation: Operation


def read_routes(app: QuartTrio, *, skips_undocumented: bool = False) -> Iterator[Route]:
    """Yield an app's routes in path order, one per method except HEAD and OPTIONS.

    Raises:
        LookupError: a handler is not documented, and `skips_undocumented` is off.
    """
    for rule in sorted(app.url_map.iter_rules(), key=lambda rule: rule.rule):
        handler = app.view_functions[rule.endpoint]
        declared = getattr(handler, ATTRIBUTE, None)
        if not isinstance(declared, Operation):
            if skips_undocumented:
                continue
            raise LookupError(f"{rule.rule} has no @operation")
        for method in sorted((rule.methods or set()) - _UNLISTED):
            yield Route(rule.rule, method, handler, declared)


def prepare_document(app: QuartTrio) -> None:
    """Read the files that `build_document` needs, because an upgrade may replace them before the first request."""
    keep_sources(_list_types(read_routes(app, skips_undocumented=True)))


def _list_types(routes: Iterable[Route]) -> list[Any]:
    return [RefusalAnswer, *(type_ for route in routes for type_ in (route.operation.body, route.operation.answer))]


def build_document(app: QuartTrio, title: str, version: str) -> dict[str, Any]:
    """Return the document of an app that has all its routes. Views without an `@operation` are left out."""
    routes = list(read_routes(app, skips_undocumented=True))
    types = _list_types(routes)
    schemas, components = build_schemas(types)
    by_type = dict(zip(types, schemas, strict=True))
    paths: dict[str, dict[str, Any]] = {}
    for route in routes:
        paths.setdefault(_PARAMETER.sub(r"{\1}", route.path), {})[route.method.lower()] = _describe(route, by_type)
    used = {operation["tags"][0] for path in paths.values() for operation in path.values()}
    return {
        "openapi": OPENAPI_VERSION,
        "info": {"title": title, "version": version},
        "servers": [{"url": "/"}],
        "tags": [{"name": name, "description": text} for _, name, text in GROUPS if name in used],
        "paths": paths,
        "components": {"schemas": components, "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}}},
    }


def _describe(route: Route, schemas: dict[Any, Schema]) -> dict[str, Any]:
    operation = route.operation
    summary, description = _read_docstring(route.handler)
    described: dict[str, Any] = {
        "operationId": _PARAMETER.sub(r"\1", f"{route.method.lower()}{route.path}").replace("/", "_"),
        "tags": [next(name for prefix, name, _ in GROUPS if route.handler.__module__.startswith(prefix))],
        "summary": summary,
        "parameters": [
            *(_path_parameter(name) for name in _PARAMETER.findall(route.path)),
            *(_query_parameter(parameter) for parameter in operation.query),
        ],
        "responses": _responses(route, schemas),
        "security": _security(operation),
    }
    if description:
        described["description"] = description
    if operation.body is not None:
        body_type = TEXT_TYPE if operation.body is str else JSON_TYPE
        described["requestBody"] = {
            "required": not operation.is_body_optional,
            "content": {body_type: {"schema": schemas[operation.body]}},
        }
    return described


def _responses(route: Route, schemas: dict[Any, Schema]) -> dict[str, Any]:
    operation = route.operation
    native = is_native(route.path)
    error = {JSON_TYPE: {"schema": schemas[RefusalAnswer]}} if native else {TEXT_TYPE: {"schema": {"type": "string"}}}
    success: dict[str, Any] = {"description": "Always rejected." if operation.status >= 400 else "Success."}
    if operation.answer is not None:
        success["content"] = {operation.content_type: {"schema": schemas[operation.answer]}}
    elif operation.status >= 400:
        success["content"] = error
    either = success | {"content": error | success.get("content", {})}  # the status may also mean an error
    others = {str(status): either if status >= 400 else success for status in operation.also}
    return {str(operation.status): success, **others, "default": {"description": "Error.", "content": error}}


def _security(operation: Operation) -> list[dict[str, list[str]]]:
    """Return the security requirements. An empty alternative means that a token is needed only with `--acl`."""
    scope = operation.scope
    if scope is None:
        return [{}, {"token": []}] if operation.remote is Remote.REJECTED else []
    required = {"token": [scope.value]}
    return [required] if scope in ALWAYS_ENFORCED else [{}, required]


def _path_parameter(name: str) -> dict[str, Any]:
    described = {"name": name, "in": "path", "required": True, "schema": {"type": "string"}}
    return described | ({"description": PATH_PARAMETERS[name]} if name in PATH_PARAMETERS else {})


def _query_parameter(parameter: Parameter) -> dict[str, Any]:
    (schema,), _ = build_schemas([parameter.type])
    described = {"name": parameter.name, "in": "query", "description": parameter.description, "schema": schema}
    return described | ({"required": True} if parameter.is_required else {})


def _read_docstring(handler: Callable[..., Any]) -> tuple[str, str]:
    """Return the first paragraph of a docstring, and the rest up to "Raises:"."""
    text = inspect.cleandoc(handler.__doc__ or "").partition("Raises:")[0].strip()
    summary, _, description = text.partition("\n\n")
    return " ".join(summary.split()), " ".join(description.split())
