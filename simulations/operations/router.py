"""A masquerading router, which hides one machine.

The machine's own address is private, so other machines may have it too. Its peers see the router's public address.
Nothing gets in, except on a TCP connection that the machine has opened and that the router still has a mapping for.
Datagrams only get out: a node never replies to the source address of a datagram, so those mappings are left out.
"""

from dataclasses import dataclass
from enum import Enum, auto

PRIVATE_ADDRESS = "192.168.1.20"
"""Every machine behind a router has this address by default."""


class Fate(Enum):
    """What happens to a segment at the router."""

    PASSES = auto()
    DRAWS_RESET = auto()
    VANISHES = auto()


@dataclass(eq=False, slots=True)
class Mapping:
    """The router's state for the connections that were opened since it last forgot them."""

    address: str
    """The public address."""
    outbound: Fate = Fate.PASSES
    inbound: Fate = Fate.PASSES


class Router:
    """Gives new connections a mapping, which a fault may later take away without telling either end."""

    def __init__(self, address: str) -> None:
        self.mapping = Mapping(address)

    @property
    def address(self) -> str:
        """The public address."""
        return self.mapping.address

    def forget(self, *, is_silent: bool) -> None:
        """Lose all mappings. The next segment of an open connection draws a reset, or else vanishes."""
        self.mapping.outbound = self.mapping.inbound = Fate.VANISHES if is_silent else Fate.DRAWS_RESET
        self.mapping = Mapping(self.address)

    def renumber(self, address: str, *, is_silent: bool) -> None:
        """Get another public address. Segments to the old one vanish, and peers reset those from the new one."""
        self.mapping.inbound = Fate.VANISHES
        self.mapping.outbound = Fate.VANISHES if is_silent else Fate.DRAWS_RESET
        self.mapping = Mapping(address)
