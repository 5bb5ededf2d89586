"""Which machines can exchange packets, how fast and of what size. A fault that drops packets does so silently."""

from collections.abc import Iterable
from dataclasses import dataclass
from math import inf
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


@dataclass(frozen=True, slots=True)
class _Impairment:
    """Makes all links of a machine worse, or the link between two, in both directions."""

    names: frozenset[str]
    delay_s: float = 0.0
    datagram_size_max: float = inf

    def applies(self, one: str, other: str) -> bool:
        return one != other and self.names <= {one, other}


class Links:
    """The network faults in force. Machines are given by name."""

    def __init__(self) -> None:
        self.loss = 0.0
        """The share of all packets that is lost at random. TCP retransmits them."""
        self.inbound_loss: dict[str, float] = {}
        """The share of the packets from other machines that each of these machines drops at random."""
        self._faults: list[_Fault | _GroupCut] = []
        self._impairments: list[_Impairment] = []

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

    def slow(self, one: str, other: str | None = None, *, delay_s: float) -> None:
        """Delay a machine's packets, or only those between two machines. Each direction gets `delay_s`."""
        self._impairments.append(_Impairment(frozenset({one, other or one}), delay_s=delay_s))

    def limit_mtu(self, one: str, other: str | None = None, *, size: int) -> None:
        """Drop the datagrams of a machine, or between two, whose payload exceeds `size` bytes.

        TCP is not affected, as on a path that clamps the segment size.
        """
        self._impairments.append(_Impairment(frozenset({one, other or one}), datagram_size_max=size))

    def heal(self, *names: str) -> None:
        """End the faults that name any of these machines. Without names, end all faults and the packet loss."""
        if not names:
            self.loss = 0.0
        self.inbound_loss = {name: share for name, share in self.inbound_loss.items() if names and name not in names}
        self._faults = [fault for fault in self._faults if names and fault.names.isdisjoint(names)]
        self._impairments = [one for one in self._impairments if names and one.names.isdisjoint(names)]

    def passes(self, one: str, other: str, transport: Transport) -> bool:
        """Return whether packets of a transport get from one machine to the other."""
        return not any(fault.drops(one, other, transport) for fault in self._faults)

    def delay_s(self, one: str, other: str) -> float:
        """Return the one-way delay that slow links add between two machines."""
        return sum(impairment.delay_s for impairment in self._impairments if impairment.applies(one, other))

    def datagram_size_max(self, one: str, other: str) -> float:
        """Return the largest UDP payload that gets from one machine to the other, or infinity."""
        limits = (impairment.datagram_size_max for impairment in self._impairments if impairment.applies(one, other))
        return min(limits, default=inf)
