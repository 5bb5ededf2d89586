"""A configuration as `shoal config show` prints it: values as TOML has them, and secrets masked."""

from collections.abc import Callable, Mapping
from dataclasses import fields
from typing import Any
from urllib.parse import urlsplit, urlunsplit

from shoal.node.config.schema import MANY, OFF, Kind
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service

MASK = "***"
"""Stands for what may be a secret: headers, bodies and arguments of checks, passwords and queries of their URLs."""


def plain_value(kind: Kind, value: object) -> Any:
    """Return a setting's value as TOML has it; None: there is none."""
    match value:
        case None:
            return OFF if kind is Kind.LISTENER else None
        case bool() | int() | float():
            return value
        case Mapping():
            return dict(value)
        case tuple() if kind in MANY:
            return list(value)
    return str(value)


def plain_definition(one: Service | CheckDefinition) -> dict[str, Any]:
    """Return the fields of a service or check that differ from their defaults."""
    values = {field.name: getattr(one, field.name) for field in fields(one)}
    shown = {field.name: values[field.name] for field in fields(one) if values[field.name] != field.default}
    for name, mask in _MASKS.items():
        if name in shown:
            shown[name] = mask(shown[name])
    return shown


def describe_definition(one: Service | CheckDefinition) -> str:
    """Return in a few words what a service is, or how a check is run."""
    if isinstance(one, Service):
        return f"{one.name}, port {one.port}" if one.port else one.name
    target = _mask_url(one.http) or one.tcp or one.grpc or one.docker_container or "".join(one.args[:1])
    return " ".join(filter(None, (one.kind.value, target or one.alias_service or one.alias_node)))


def _mask_url(url: str) -> str:
    """Return a URL without its password and its query."""
    parts = urlsplit(url)
    place = f"{MASK}@{parts.netloc.rpartition('@')[2]}" if "@" in parts.netloc else parts.netloc
    return urlunsplit(parts._replace(netloc=place, query=parts.query and MASK))


_MASKS: dict[str, Callable[[Any], Any]] = {
    "meta": dict,
    "headers": lambda headers: {name: MASK for name, _ in headers},
    "body": lambda _: MASK,
    "args": lambda args: [args[0], *[MASK] * (len(args) - 1)],
    "http": _mask_url,
}
"""How the fields of a definition are shown, where that is not as they are."""
