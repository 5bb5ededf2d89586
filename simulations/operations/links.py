"""Which machines can exchange packets. Every fault drops packets silently."""

from collections.abc import Iterable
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

    @property
    def names(self) -> frozenset[str]:
        return self.side if self.other is None else self.side | {self.other}


@dataclass(frozen=True, slots=True)
class _GroupCut:
    sources: frozenset[str]
    targets: frozenset[str]

    def drops(self, source: str, target: str, transport: Transport) -> bool:
        drops_acks = transport == "tcp" and target in self.sources and source in self.targets
        return drops_acks or (source in self.sources and target in self.targets)

    @property
    def names(self) -> frozenset[str]:
        return self.sources | self.targets


class Links:
    """The network faults in force. Machines are given by name."""

    def __init__(self) -> None:
        self.loss = 0.0
        """The share of all packets that is lost at random. TCP retransmits them."""
        self._faults: list[_Fault | _GroupCut] = []

    def unplug(self, name: str) -> None:
        """Cut a machine off from all others."""
        self.split(name)

    def split(self, *side: str) -> None:
        """Separate these machines from the rest."""
        self._faults.append(_Fault(frozenset(side)))

    def cut(self, one: str, other: str, transport: Transport | None = None) -> None:
        """Cut the link between two machines, for one transport or both."""
        self._faults.append(_Fault(frozenset({one}), other, transport))

    def cut_one_way(self, sources: Iterable[str], targets: Iterable[str]) -> None:
        """Drop the packets from some machines to others. TCP then stalls in both directions."""
        self._faults.append(_GroupCut(frozenset(sources), frozenset(targets)))

    def block(self, name: str, transport: Transport) -> None:
        """Drop a machine's TCP or UDP traffic."""
        self._faults.append(_Fault(frozenset({name}), None, transport))

    def heal(self, *names: str) -> None:
        """End the faults that name any of these machines. Without names, end all faults and the packet loss."""
        if not names:
            self.loss = 0.0
        self._faults = [fault for fault in self._faults if names and fault.names.isdisjoint(names)]

    def passes(self, one: str, other: str, transport: Transport) -> bool:
        """Return whether packets of a transport get from one machine to the other."""
        return not any(fault.drops(one, other, transport) for fault in self._faults)
