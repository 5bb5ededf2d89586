"""Formats settings and definitions for `shoal config show`, with secrets masked."""

from collections.abc import Callable, Mapping
from dataclasses import fields
from typing import Any

from shoal.node.config.schema import MANY, OFF, Kind
from shoal.node.config.seed_source import mask_seed
from shoal.protocol.address import AddressList, each_address
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service
from shoal.protocol.url_mask import MASK, mask_url
lazy from shoal.node.config.handler_spec import mask_spec


def value_as_json(kind: Kind, value: object) -> Any:
    """Return a setting's value as a JSON type."""
    match value:
        case None:
            return OFF if kind is Kind.LISTENER else None
        case _ if kind is Kind.SECRET:
            return MASK
        case bool() | int() | float():
            return value
        case AddressList():
            return list(map(str, each_address(value)))
        case Mapping():
            return dict(value)
        case tuple() if value and kind is Kind.HANDLERS:
            return list(map(mask_spec, value))
        case tuple() if kind is Kind.SEEDS:
            return list(map(mask_seed, value))
        case tuple() if kind in MANY:
            return list(value)
    return str(value)


def definition_as_json(one: Service | CheckDefinition) -> dict[str, Any]:
    """Return the fields of a service or check that differ from their defaults."""
    values = {field.name: getattr(one, field.name) for field in fields(one)}
    shown = {field.name: values[field.name] for field in fields(one) if values[field.name] != field.default}
    for name, mask in _MASKS.items():
        if name in shown:
            shown[name] = mask(shown[name])
    return shown


def describe_definition(one: Service | CheckDefinition) -> str:
    """Summarize a service or check in a few words."""
    if isinstance(one, Service):
        return f"{one.name}, port {one.port}" if one.port else one.name
    address = mask_url(one.http or one.tcp or one.grpc)
    target = address or one.docker_container or "".join(one.args[:1])
    return " ".join(filter(None, (one.kind.value, target or one.alias_service or one.alias_node)))


_MASKS: dict[str, Callable[[Any], Any]] = {
    "meta": dict,
    "headers": lambda headers: {name: MASK for name, _ in headers},
    "body": lambda _: MASK,
    "args": lambda args: [args[0], *[MASK] * (len(args) - 1)],
    "http": mask_url,
    "tcp": mask_url,
    "grpc": mask_url,
}
"""Converters for the fields that are not shown verbatim."""
