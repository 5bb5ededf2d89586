"""Which machines can exchange packets. Every fault drops packets silently, in both directions."""

from dataclasses import dataclass
from typing import Literal

Transport = Literal["tcp", "udp"]
TRANSPORTS: tuple[Transport, ...] = ("tcp", "udp")


@dataclass(frozen=True, slots=True)
class _Fault:
    side: frozenset[str]
    other: str | None = None
    """The far end, or None for every machine outside `side`, including those that are added later."""
    transport: Transport | None = None

    def drops(self, one: str, other: str, transport: Transport) -> bool:
        crosses = (one in self.side) != (other in self.side)
        return crosses and self.other in (None, one, other) and self.transport in (None, transport)


class Links:
    """The network faults in force. Machines are given by name."""

    def __init__(self) -> None:
        self.loss = 0.0
        """The share of all packets that is lost at random. TCP retransmits them."""
        self._faults: list[_Fault] = []

    def unplug(self, name: str) -> None:
        """Cut a machine off from all others."""
        self.split(name)

    def split(self, *side: str) -> None:
        """Separate these machines from the rest."""
        self._faults.append(_Fault(frozenset(side)))

    def cut(self, one: str, other: str, transport: Transport | None = None) -> None:
        """Cut the link between two machines, for one transport or both."""
        self._faults.append(_Fault(frozenset({one}), other, transport))

    def block(self, name: str, transport: Transport) -> None:
        """Drop a machine's TCP or UDP traffic."""
        self._faults.append(_Fault(frozenset({name}), None, transport))

    def heal(self, *names: str) -> None:
        """End the faults that name any of these machines. Without names, end all faults and the packet loss."""
        if not names:
            self.loss = 0.0
        self._faults = [fault for fault in self._faults if names and {*fault.side, fault.other}.isdisjoint(names)]

    def passes(self, one: str, other: str, transport: Transport) -> bool:
        """Return whether packets of a transport get through."""
        return not any(fault.drops(one, other, transport) for fault in self._faults)
