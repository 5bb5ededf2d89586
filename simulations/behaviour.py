"""Behavior hashes, one per run, which a refactoring must leave unchanged.

The hash covers each step's time, node and sequence of effect types. In encrypted runs it also covers all bytes sent. It
includes no text, so names and messages may change.
"""

from array import array
from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import blake2b
from pathlib import Path
from typing import Literal, get_args

import msgspec
from msgspec.structs import replace

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim import effects
from shoal.protocol.swim.effects import Effect, Send
from shoal.protocol.swim.values import delivery, event
from shoal.simulations.pool import compute_all
from shoal.simulations.run import Run
from shoal.simulations.scenario import Scenario
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.world import Node, Step
from shoal.simulations.world.sealed_transport import SealedTransport

FILE = Path(__file__).with_name("behaviour.json")
STORED_SEED = 1
HASH_SIZE = 6
"""In bytes. Enough to avoid collisions among a few thousand runs."""
NODES_MAX = 12
"""Larger scenarios are hashed at this size, because a run of 80 nodes with encryption takes minutes."""
FLUSH_NUMBERS = 4_096

Profile = Literal["lan", "wan", "local"]
PROFILES: tuple[Profile, ...] = get_args(Profile)

KINDS: dict[type[Effect], int] = {
    effects.Send: 1,
    effects.Dial: 2,
    effects.StreamVerdict: 3,
    effects.StreamSend: 4,
    effects.StreamClose: 5,
    effects.JoinEnded: 6,
    effects.PersistReserve: 7,
    effects.PersistPresence: 8,
    effects.PersistContact: 9,
    effects.ForgetContact: 10,
    effects.Changed: 11,
    effects.Traced: 12,
    effects.DatagramsBlocked: 13,
    effects.KeyChangeReceived: 14,
    effects.OthersDropped: 15,
    effects.LeaveEnded: 16,
    effects.StartRaised: 17,
    effects.RevocationMerged: 18,
    effects.RevocationDropped: 19,
    effects.FactMerged: 20,
    effects.FactDropped: 21,
    effects.Expelled: 22,
    effects.SteppedDown: 23,
    effects.Cloned: 24,
    effects.DuplicateFound: 25,
    effects.Refuted: 26,
    effects.Synced: 27,
    event.EventsDelivered: 28,
    event.EventsLost: 29,
    event.CursorDropped: 30,
    delivery.MessageReceived: 31,
    delivery.MessageEnded: 32,
    delivery.QueryReceived: 33,
    delivery.QueryAcked: 34,
    delivery.QueryResponded: 35,
    delivery.QueryEnded: 36,
    effects.RestartAnnounced: 37,
    effects.PersistJoinTime: 38,
    effects.PathChanged: 39,
    effects.FactsMissing: 40,
}
"""A stable number for each effect type, which survives renaming the class."""


class BehaviourHash:
    """A watcher that hashes what engines do."""

    def __init__(self) -> None:
        self._hash = blake2b(digest_size=HASH_SIZE)
        self._numbers: list[float] = []

    def see_step(self, step: Step) -> None:
        """Add a step."""
        numbers = self._numbers
        numbers += (step.at, step.node.index)
        for one in step.effects:
            numbers.append(KINDS[type(one)])
            if type(one) is Send:
                numbers += (len(one.packet.messages), len(one.packet.claims))
        if len(numbers) >= FLUSH_NUMBERS:
            self._flush()

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore faults, because their descriptions may change."""

    def see_bytes(self, source: Node, target: Node, data: bytes) -> None:
        """Add what one node sends to another."""
        self._flush()
        self._hash.update(b"%d %d %d " % (source.index, target.index, len(data)))
        self._hash.update(data)

    def _flush(self) -> None:
        self._hash.update(array("d", self._numbers).tobytes())
        self._numbers.clear()

    def hexdigest(self) -> str:
        """Return the hash so far, as 12 hex digits."""
        self._flush()
        return self._hash.hexdigest()


@dataclass(frozen=True, slots=True)
class BehaviourCase:
    """A run to hash."""

    scenario: str
    profile: Profile
    encode: bool
    seed: int

    @property
    def row(self) -> str:
        """The key of this case's line in the file, which it shares with the other seeds."""
        return f"{self.scenario} {self.profile} {'sealed' if self.encode else 'objects'}"


def cases(scenarios: Iterable[Scenario], seeds: Iterable[int]) -> list[BehaviourCase]:
    """Return the cases for the given scenarios, in every profile and with both transports."""
    kept = list(seeds)
    return [
        BehaviourCase(scenario.name, profile, encode, seed)
        for scenario in scenarios
        for profile in PROFILES
        for encode in ((True,) if scenario.needs_seals else (False, True))
        for seed in kept
    ]


def stored_cases(scenarios: Iterable[Scenario]) -> list[BehaviourCase]:
    """Return the cases whose hashes are stored, and which the tests check: one for each scenario."""
    return [BehaviourCase(scenario.name, "local", encode=True, seed=STORED_SEED) for scenario in scenarios]


def hash_run(case: BehaviourCase) -> str:
    """Run a case at its scenario's minimum size or `NODES_MAX`, whichever is smaller, and return its hash."""
    scenario = SCENARIOS[case.scenario]
    nodes = min(scenario.sizes[0], NODES_MAX)
    plan = replace(scenario.plan(case.seed, nodes), profile=case.profile, encode=case.encode)
    run, behaviour = Run(plan, scenario, checkers=()), BehaviourHash()
    run.world.watch(behaviour, routine=True)
    if isinstance(run.world.transport, SealedTransport):
        run.world.transport.tap = run.world.transport.streams.tap = behaviour.see_bytes
    run.carry_out("")
    return behaviour.hexdigest()


def hash_all(chosen: list[BehaviourCase], jobs: int | None = None) -> dict[str, dict[int, str]]:
    """Return the hashes of the given cases, by row and seed."""
    rows: dict[str, dict[int, str]] = {}
    for case, number in zip(chosen, compute_all(hash_run, chosen, "behaviour", jobs), strict=True):
        rows.setdefault(case.row, {})[case.seed] = number
    return rows


def read_kept(file: Path = FILE) -> dict[str, dict[int, str]]:
    """Return the stored hashes.

    Raises:
        InvalidRequest: the file is missing or malformed.
    """
    try:
        kept = msgspec.json.decode(file.read_bytes(), type=dict[str, list[str]])
    except (OSError, msgspec.DecodeError) as error:
        raise InvalidRequest(f"{file}: {error}") from None
    return {row: dict(enumerate(numbers, STORED_SEED)) for row, numbers in kept.items()}


def write_kept(rows: dict[str, dict[int, str]], file: Path = FILE) -> None:
    """Write the hashes of the stored cases, one line per row."""
    lines = ",\n".join(f'"{row}": {msgspec.json.encode([rows[row][STORED_SEED]]).decode()}' for row in sorted(rows))
    file.write_text(f"{{\n{lines}\n}}\n")
