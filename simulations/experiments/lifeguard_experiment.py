"""The Lifeguard paper's interval experiment (arXiv 1707.00788, section 5), run on the production engine."""

from dataclasses import dataclass, replace
from random import Random
from typing import Literal

from shoal.protocol.security.datagram import SEALED_OVERHEAD
from shoal.protocol.swim.effects import Changed, ChangeKind, Send
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.message import Packet
from shoal.simulations.world import Latency, Node, Step, World
from shoal.simulations.world.object_transport import ObjectTransport


@dataclass(frozen=True, slots=True)
class Configuration:
    """The failure detector features to enable."""

    name: str
    lha_probe: bool = False
    lha_suspicion: bool = False
    buddy: bool = False
    extensions: bool = False
    """Shoal's extensions: the final probe, and the fallback to TCP at the end of a probe."""
    corroborate: bool = False
    """Shoal's extension: a member that receives an accusation probes the suspect itself."""
    piggyback_probe: bool = False
    """Shoal's extension: a member that receives a ping starts its own probe for that interval immediately."""
    watch: bool = False
    """Shoal's extension: idle connections whose close reveals that a process has exited."""

    def settings(self, alpha: int, beta: int) -> Settings:
        """Return the engine's settings: the lan profile, with the paper's alpha and beta."""
        return Settings.lan(
            suspicion_alpha=alpha,
            suspicion_beta=beta,
            lha_probe=self.lha_probe,
            lha_suspicion=self.lha_suspicion,
            buddy=self.buddy,
            stream_fallback=self.extensions,
            final_probe=self.extensions,
            corroborate=self.corroborate,
            piggyback_probe=self.piggyback_probe,
            watch_connections=self.watch,
        )


SWIM = Configuration("SWIM")
LIFEGUARD = Configuration("Lifeguard", lha_probe=True, lha_suspicion=True, buddy=True)
FINAL_PROBE = replace(LIFEGUARD, name="Second look", extensions=True)
CORROBORATE = replace(FINAL_PROBE, name="Own look", corroborate=True)
SHOAL = replace(CORROBORATE, name="Shoal", piggyback_probe=True, watch=True)
CONFIGURATIONS = (
    SWIM,
    Configuration("LHA-Probe", lha_probe=True),
    Configuration("LHA-Suspicion", lha_suspicion=True),
    Configuration("Buddy", buddy=True),
    LIFEGUARD,
    FINAL_PROBE,
    CORROBORATE,
    SHOAL,
)
"""The paper's five configurations, then Lifeguard with Shoal's extensions added one at a time."""
BY_NAME = {configuration.name: configuration for configuration in CONFIGURATIONS}


CONCURRENT = (1, 4, 8, 12, 16, 20, 24, 28, 32)
"""The paper's C: the number of concurrent anomalies."""
BLOCKED_MS = tuple(128 * 2**step for step in range(9))
"""D, 128 ms to 32.768 s: the duration of each anomaly."""
FREE_MS = tuple(4**step for step in range(8))
"""I, 1 ms to 16.384 s: the interval between anomalies."""

THIN_CONCURRENT = (8, 24)
THIN_BLOCKED_MS = (2_048, 8_192, 16_384, 32_768)
"""Anomalies shorter than the minimum suspicion timeout (10.5 s at alpha 5) rarely cause false positives."""
THIN_FREE_MS = (16, 1_024, 16_384)


@dataclass(frozen=True, slots=True)
class Cell:
    """One parameter combination: C members are repeatedly blocked for D and released for I."""

    concurrent: int
    blocked_ms: int
    free_ms: int
    repetition: int = 0


def full_ladder(repetitions: int) -> list[Cell]:
    """Return the paper's whole grid: 648 cells."""
    return _grid(CONCURRENT, BLOCKED_MS, FREE_MS, repetitions)


def thin_ladder(repetitions: int) -> list[Cell]:
    """Return 24 cells of the grid, omitting the short anomalies, which contribute almost nothing."""
    return _grid(THIN_CONCURRENT, THIN_BLOCKED_MS, THIN_FREE_MS, repetitions)


def _grid(concurrent: tuple[int, ...], blocked: tuple[int, ...], free: tuple[int, ...], count: int) -> list[Cell]:
    return [Cell(c, d, i, repetition) for repetition in range(count) for c in concurrent for d in blocked for i in free]


Anomaly = Literal["blocked", "stalled"]
"""`blocked` delays messages while timers keep running, as in the paper. `stalled` stops the whole process."""

MESSAGE_SIZE = 12
"""A ping has 7 bytes, an ack 16, a nack 7, a ping-req 29."""
WARM_S = 15.0
"""Seconds until the first anomaly, as in the paper."""
LASTS_S = 120.0
"""The paper's minimum duration. Anomalies that start before this time run to completion."""


@dataclass(frozen=True, slots=True)
class Task:
    """One unit of work for a worker."""

    cell: Cell
    configuration: str
    anomaly: Anomaly
    nodes: int
    alpha: int
    beta: int
    seed: int
    lasts_s: float = LASTS_S


@dataclass(frozen=True, slots=True)
class CellResult:
    """The counts of one cell."""

    configuration: str
    cell: Cell
    false_alarms: int
    """FP: failure events about healthy members, at any observer. A member blocked for longer than its suspicion timeout
    is indistinguishable from a failed one, so the paper measures its detection time instead."""
    healthy_false_alarms: int
    """FP-: the false positives at healthy observers."""
    true_alarms: int
    """Failure events about members with anomalies."""
    datagrams: int
    bytes: int
    """The encoded and sealed size of these datagrams, accurate to a few bytes each."""


class _Counter:
    """A watcher that counts failures, and bytes."""

    def __init__(self, troubled: list[Node]) -> None:
        self._troubled_ids = frozenset(node.id for node in troubled)
        self.false_alarms = 0
        self.healthy_false_alarms = 0
        self.true_alarms = 0
        self.bytes = 0

    def see_step(self, step: Step) -> None:
        """Count the failure events and bytes of a step. No member actually dies in this experiment."""
        for effect in step.effects:
            if isinstance(effect, Send):
                self.bytes += packet_size(effect.packet)
            elif isinstance(effect, Changed) and effect.change.kind is ChangeKind.FAILED:
                if effect.change.id in self._troubled_ids:
                    self.true_alarms += 1
                    continue
                self.false_alarms += 1
                self.healthy_false_alarms += step.node.id not in self._troubled_ids

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore world events."""


def packet_size(packet: Packet) -> int:
    """Estimate the size of a packet as a sealed datagram, in bytes."""
    return SEALED_OVERHEAD + MESSAGE_SIZE * len(packet.messages) + sum(encoded_claim_size(c) for c in packet.claims)


def run_cell(task: Task) -> CellResult:
    """Let the cluster settle, inject repeated anomalies into C members, and count the failure events."""
    cell = task.cell
    seed = f"{task.seed} {cell.concurrent} {cell.blocked_ms} {cell.free_ms} {cell.repetition} {task.anomaly}"
    world = World(
        Random(seed).getrandbits(48),
        BY_NAME[task.configuration].settings(task.alpha, task.beta),
        transport=ObjectTransport,
    )
    world.network.latency = Latency.tail(0.0008, 0.02)
    nodes = world.settled(task.nodes)
    troubled = Random(seed).sample(nodes, cell.concurrent)
    counter = _Counter(troubled)
    world.watch(counter, routine=True)
    world.run(WARM_S)
    before = sum(node.sent for node in nodes)
    bytes_before = counter.bytes
    blocked_s, free_s = cell.blocked_ms / 1000, cell.free_ms / 1000
    end = world.now + task.lasts_s
    while world.now < end:
        for node in troubled:
            if task.anomaly == "blocked":
                world.block(node, blocked_s)
            else:
                world.pause(node, blocked_s)
        world.run(blocked_s + free_s)
    sent = sum(node.sent for node in nodes) - before
    return CellResult(
        task.configuration,
        cell,
        counter.false_alarms,
        counter.healthy_false_alarms,
        counter.true_alarms,
        sent,
        counter.bytes - bytes_before,
    )
