"""The fields that filters may name: those of each listing in Consul 1.8, also those that are not shown here.

A selector is checked against these before any entry is, so that a misspelt one is refused also while the list is empty.
A field that no entry shows has Go's zero value: no text, 0, false, empty.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final


class FieldKind(Enum):
    """The type of a field."""

    TEXT = auto()
    BOOL = auto()
    INTEGER = auto()
    TEXTS = auto()
    """A list of texts."""
    MAP = auto()
    """Any text as a key; all values are of one kind."""
    STRUCT = auto()
    STRUCTS = auto()
    """A list of structs: a match is true if it is true of any of them."""


@dataclass(frozen=True, slots=True)
class Field:
    """The type of a field, and its own fields."""

    kind: FieldKind
    fields: "Schema" = field(default_factory=dict)
    """Of a struct, or of each struct in a list."""
    value: "Field | None" = None
    """Of a map."""

    def find(self, name: str) -> "Field | None":
        """Return the field that a name in a selector stands for; None: there is none."""
        return self.value if self.kind is FieldKind.MAP else self.fields.get(name)


Schema = Mapping[str, Field]

TEXT: Final = Field(FieldKind.TEXT)
BOOL: Final = Field(FieldKind.BOOL)
INTEGER: Final = Field(FieldKind.INTEGER)
TEXTS: Final = Field(FieldKind.TEXTS)
TEXT_MAP: Final = Field(FieldKind.MAP, value=TEXT)


def struct(fields: Schema) -> Field:
    """Return the field that holds one struct."""
    return Field(FieldKind.STRUCT, fields)


def structs(fields: Schema) -> Field:
    """Return the field that holds a list of structs."""
    return Field(FieldKind.STRUCTS, fields)


_ADDRESSES: Final = Field(FieldKind.MAP, value=struct({"Address": TEXT, "Port": INTEGER}))
_WEIGHTS: Final = struct({"Passing": INTEGER, "Warning": INTEGER})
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

NODE: Final[Schema] = {
    "ID": TEXT,
    "Node": TEXT,
    "Address": TEXT,
    "Datacenter": TEXT,
    "TaggedAddresses": TEXT_MAP,
    "Meta": TEXT_MAP,
}
"""Of catalog/nodes."""

NODE_SERVICE: Final[Schema] = {
    "Kind": TEXT,
    "ID": TEXT,
    "Service": TEXT,
    "Tags": TEXTS,
    "Address": TEXT,
    "TaggedAddresses": _ADDRESSES,
    "Meta": TEXT_MAP,
    "Port": INTEGER,
    "Weights": _WEIGHTS,
    "EnableTagOverride": BOOL,
    "Proxy": _PROXY,
    "Connect": _CONNECT,
}
"""Of agent/services, and of the services in catalog/node and catalog/node-services."""

INSTANCE: Final[Schema] = {
    "ID": TEXT,
    "Node": TEXT,
    "Address": TEXT,
    "Datacenter": TEXT,
    "TaggedAddresses": TEXT_MAP,
    "NodeMeta": TEXT_MAP,
    "ServiceKind": TEXT,
    "ServiceID": TEXT,
    "ServiceName": TEXT,
    "ServiceTags": TEXTS,
    "ServiceAddress": TEXT,
    "ServiceTaggedAddresses": _ADDRESSES,
    "ServiceMeta": TEXT_MAP,
    "ServicePort": INTEGER,
    "ServiceWeights": _WEIGHTS,
    "ServiceEnableTagOverride": BOOL,
    "ServiceProxy": _PROXY,
    "ServiceConnect": _CONNECT,
}
"""Of catalog/service, and of the instances that catalog/services is made of."""

CHECK: Final[Schema] = {
    "Node": TEXT,
    "CheckID": TEXT,
    "Name": TEXT,
    "Status": TEXT,
    "Notes": TEXT,
    "Output": TEXT,
    "ServiceID": TEXT,
    "ServiceName": TEXT,
    "ServiceTags": TEXTS,
    "Type": TEXT,
}
"""Of agent/checks, health/node, health/checks and health/state."""

ENTRY: Final[Schema] = {"Node": struct(NODE), "Service": struct(NODE_SERVICE), "Checks": structs(CHECK)}
"""Of health/service."""

MEMBER: Final[Schema] = {
    "Name": TEXT,
    "Addr": TEXT,
    "Port": INTEGER,
    "Tags": TEXT_MAP,
    "Status": INTEGER,
    "ProtocolMin": INTEGER,
    "ProtocolMax": INTEGER,
    "ProtocolCur": INTEGER,
    "DelegateMin": INTEGER,
    "DelegateMax": INTEGER,
    "DelegateCur": INTEGER,
}
"""Of agent/members. Consul 1.8 has no filter there, though py-consul sends one; later versions do."""

INTENTION: Final[Schema] = {
    "ID": TEXT,
    "Description": TEXT,
    "SourceNS": TEXT,
    "SourceName": TEXT,
    "DestinationNS": TEXT,
    "DestinationName": TEXT,
    "SourceType": TEXT,
    "Action": TEXT,
    "Meta": TEXT_MAP,
    "Precedence": INTEGER,
}
"""Of connect/intentions, whose list is always empty."""

REGISTRATION: Final[Schema] = {
    "ID": TEXT,
    "ServiceName": TEXT,
    "Namespace": TEXT,
    "NodeID": TEXT,
    "Datacenter": TEXT,
    "JobID": TEXT,
    "AllocID": TEXT,
    "Tags": TEXTS,
    "Address": TEXT,
    "Port": INTEGER,
    "CreateIndex": INTEGER,
    "ModifyIndex": INTEGER,
}
"""Of Nomad's service/<name>."""
