"""The `filter` parameter: the fields that each listing offers, and Consul's errors for a bad expression."""

from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from shoal.api.consul.answers import ConsulCheck, ConsulInstance, ConsulMember, ConsulNode, ConsulService
from shoal.api.consul.handlers import failed
from shoal.api.filter.expression import BadFilter
from shoal.api.filter.filter import Filter, bind_filter, keep_all, read_expression
from shoal.api.filter.schema import BOOL, INTEGER, TEXT, TEXT_MAP, Schema, schema_of, struct, structs
from shoal.node.runtime.regexp import SlowRegexp

# Consul 1.8 can filter by the service mesh fields, so they are valid here, although no entry has them.
_CONNECT: Final = struct({"Native": BOOL})
_MESH_GATEWAY: Final = struct({"Mode": TEXT})
_UPSTREAMS: Final = structs(
    {
        "DestinationType": TEXT,
        "DestinationNamespace": TEXT,
        "DestinationName": TEXT,
        "Datacenter": TEXT,
        "LocalBindAddress": TEXT,
        "LocalBindPort": INTEGER,
        "MeshGateway": _MESH_GATEWAY,
    }
)
_EXPOSED_PATHS: Final = structs(
    {"ListenerPort": INTEGER, "Path": TEXT, "LocalPathPort": INTEGER, "Protocol": TEXT, "ParsedFromCheck": BOOL}
)
_PROXY: Final = struct(
    {
        "DestinationServiceName": TEXT,
        "DestinationServiceID": TEXT,
        "LocalServiceAddress": TEXT,
        "LocalServicePort": INTEGER,
        "Upstreams": _UPSTREAMS,
        "MeshGateway": _MESH_GATEWAY,
        "Expose": struct({"Checks": BOOL, "Paths": _EXPOSED_PATHS}),
    }
)

_UNFILTERABLE: Final = ("CreateIndex", "ModifyIndex", "Definition")

NODE: Final = schema_of(ConsulNode, _UNFILTERABLE)
NODE_SERVICE: Final = schema_of(ConsulService, _UNFILTERABLE) | {"Kind": TEXT, "Proxy": _PROXY, "Connect": _CONNECT}
INSTANCE: Final = schema_of(ConsulInstance, _UNFILTERABLE) | {"ServiceProxy": _PROXY, "ServiceConnect": _CONNECT}
CHECK: Final = schema_of(ConsulCheck, _UNFILTERABLE)
ENTRY: Final = {"Node": struct(NODE), "Service": struct(NODE_SERVICE), "Checks": structs(CHECK)}
MEMBER: Final = schema_of(ConsulMember)
"""Consul 1.8 cannot filter members, but later versions can, and py-consul sends a filter."""
INTENTION: Final = {
    **dict.fromkeys(("ID", "Description", "Action", "SourceType"), TEXT),
    **dict.fromkeys(("SourceNS", "SourceName", "DestinationNS", "DestinationName"), TEXT),
    "Meta": TEXT_MAP,
    "Precedence": INTEGER,
}


def read_filter(text: str, schema: Schema, *, is_lazy: bool = False) -> Filter:
    """Compile a filter expression; an empty one is `keep_all`.

    With `is_lazy`, selectors are not validated until the first entry is tested, as in Consul's /v1/agent/checks.

    Raises:
        Problem: 500 if the expression is too long, is malformed or names an unknown field. The returned filter raises
            it too when `matches` takes too long.
    """
    if not text:
        return keep_all
    bind = cache(lambda: bind_filter(expression, schema))
    try:
        expression = read_expression(text)
        if not is_lazy:
            bind()
    except BadFilter as error:
        raise failed(f"Failed to create boolean expression evaluator: {error}") from None

    def keep(entry: Mapping[str, Any]) -> bool:
        try:
            return bind()(entry)
        except (BadFilter, SlowRegexp) as error:
            raise failed(str(error)) from None

    return keep
