"""Fields of Consul's registrations for features that Shoal does not have.

Ignoring one would register something other than what was asked for: a service in the wrong namespace, a proxy as a
plain service, or an instance without its address. So each is rejected, unless its value asks for nothing. Clients send
such values all the time: null, false, empty text, and objects that contain only those.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from shoal.protocol.catalog.fields import Fields, Undecoded


class Unsupported(NamedTuple):
    """A field, and the feature that it asks for."""

    key: str
    feature: str
    """In the plural."""
    default: str = ""
    """A value that is accepted, in lower case, because it names the only choice that exists here."""

    def accepts(self, value: str) -> bool:
        """Return whether a value asks for nothing but the default."""
        return value.lower() in ("", self.default)

    @property
    def reason(self) -> str:
        """Why any other value is rejected."""
        return f"there are no {self.feature} here"


NAMESPACE: Final = Unsupported("Namespace", "namespaces", "default")
PARTITION: Final = Unsupported("Partition", "admin partitions", "default")
PEER: Final = Unsupported("PeerName", "peered clusters")
SAMENESS_GROUP: Final = Unsupported("SamenessGroup", "sameness groups")

TENANCY: Final = (NAMESPACE, PARTITION, PEER, SAMENESS_GROUP)
"""Rejected in every body, service and check."""
OF_SERVICE: Final = (
    *TENANCY,
    Unsupported("Kind", "mesh proxies or gateways", "typical"),
    Unsupported("Proxy", "mesh proxies"),
    Unsupported("ProxyDestination", "mesh proxies"),
    Unsupported("SocketPath", "services on Unix sockets"),
    Unsupported("Ports", "services with several ports"),
)
OF_COORDINATE: Final = (*TENANCY, Unsupported("Segment", "network segments"))


def reject_unsupported(fields: Fields, table: Iterable[Unsupported]) -> None:
    """Check that an object asks for none of the features in a table.

    Raises:
        Undecoded: it does.
    """
    for row in table:
        name = row.key.lower()
        if fields.is_set(name) and not (row.default and row.accepts(fields.text(name))):
            raise Undecoded(f"{row.reason}, so leave {row.key} out")


def reject_connect(fields: Fields) -> None:
    """Check that a service does not ask to join the mesh. Even an empty `SidecarService` asks for a proxy.

    Only requests are checked. In a definition file `Connect` is ignored: the service itself is correct without it, and
    an error would keep the agent from starting.

    Raises:
        Undecoded: it does.
    """
    connect = fields.part("connect")
    if connect is not None and (connect.part("sidecarservice") is not None or fields.is_set("connect")):
        raise Undecoded("there is no service mesh here, so leave Connect out")
