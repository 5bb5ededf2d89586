"""Where an instance listens, and the error for a name without any."""

from typing import NamedTuple


class Endpoint(NamedTuple):
    """The address of one or more instances of a service."""

    host: str
    """An IP address without brackets, or a host name."""
    port: int
    """0 if the service has no port."""


Weighted = list[tuple[Endpoint, int]]
"""The endpoint and the weight of each instance."""


class NoInstance(ConnectionError):
    """A name has no usable instance, or its instances are not known yet. The message says which."""
