"""Facts: each is signed by its owner, no older version follows a newer one, and removed ones do not come back."""

from hashlib import blake2b

from shoal.protocol.swim.effects import FactMerged, OthersDropped
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import WATERMARK_KEY, Fact
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.world import Node, Step, World

Rank = tuple[int, bytes]
KEYS_MAX = 200_000
"""Maximum number of keys tracked per process, including those that a watermark removed."""


class FactsGenuine(Checker):
    """Every fact that a node merges is byte for byte what its owner signed."""

    name = "facts-said"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._said: dict[MemberId, set[bytes]] = {}

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Record what owners publish, and compare it with what others merge."""
        own = step.node.id
        for effect in step.effects:
            if type(effect) is not FactMerged or effect.fact is None:
                continue
            said = self._said.setdefault(effect.owner, set())
            if effect.owner == own and _is_saying(step, effect.fact):
                said.add(effect.fact.raw)
            elif effect.fact.raw not in said and not self.is_excused(effect.owner):
                text = f"merged {_describe(effect.fact)} of {_name(self.world, effect.owner)}, which never published it"
                self.violate(step.at, step.node, text)


class FactsGrow(Checker):
    """A node merges a fact only if it is newer than the stored version and the watermark, and keeps the newest."""

    name = "facts-grow"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._taken: dict[tuple[int, int], dict[MemberId, dict[bytes, Fact]]] = {}

    def merged(self, node: Node) -> dict[MemberId, dict[bytes, Fact]]:
        """Return the last fact that a process merged for each owner and key."""
        key = (node.index, node.life)
        taken = self._taken.get(key)
        if taken is None:
            self._taken.pop((node.index, node.life - 1), None)
            taken = self._taken[key] = {}
        return taken

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Compare each fact with the last, and with the watermark."""
        for effect in step.effects:
            if type(effect) is OthersDropped:
                taken = self.merged(step.node)
                for owner in [owner for owner in taken if owner != step.node.id]:
                    del taken[owner]
            elif type(effect) is FactMerged:
                taken = self.merged(step.node)
                if effect.fact is None:
                    taken.pop(effect.owner, None)
                else:
                    self._see_fact(step, effect.fact, taken.setdefault(effect.owner, {}))

    def _see_fact(self, step: Step, fact: Fact, of_owner: dict[bytes, Fact]) -> None:
        last, watermark = of_owner.get(fact.key), of_owner.get(WATERMARK_KEY)
        if last is not None and _rank(fact) <= _rank(last):
            text = f"merged {_describe(fact)} of {_name(self.world, fact.owner)} after version {last.version}"
            self.violate(step.at, step.node, text)
        if fact.key != WATERMARK_KEY and watermark is not None and fact.version <= watermark.version:
            text = (
                f"merged {_describe(fact)} of {_name(self.world, fact.owner)}, below the watermark at "
                f"{watermark.version}"
            )
            self.violate(step.at, step.node, text)
        if len(of_owner) < KEYS_MAX:
            of_owner[fact.key] = fact

    def audit(self, node: Node) -> None:
        """Compare the merged facts with the stored ones."""
        facts, taken = node.engine.membership.facts, self.merged(node)
        for owner, of_owner in taken.items():
            watermark = of_owner.get(WATERMARK_KEY)
            below = -1 if watermark is None else watermark.version
            reported = {key: f.raw for key, f in of_owner.items() if key == WATERMARK_KEY or f.version > below}
            held = {key: f.raw for key, f in facts.of(owner).items()}
            if reported != held:
                key = min(k for k in reported.keys() | held.keys() if reported.get(k) != held.get(k))
                text = f"the stored fact {key!r} of {_name(self.world, owner)} does not match its last event"
                self.violate(self.world.now, node, text)
        if len(facts) and not {fact.owner for fact in facts} <= taken.keys():
            self.violate(self.world.now, node, "stores facts for which no event was published")


def _is_saying(step: Step, fact: Fact) -> bool:
    """Return whether a node signs a fact in this step, or receives one of its own from before a restart."""
    return not any(claim.statement.raw == fact.raw for claim in step.claims)


def _rank(fact: Fact) -> Rank:
    return fact.version, blake2b(fact.raw, digest_size=16).digest()


def _describe(fact: Fact) -> str:
    what = "the watermark" if fact.key == WATERMARK_KEY else repr(fact.key)
    return f"{what} at version {fact.version}" + ("" if fact.value or fact.key == WATERMARK_KEY else " (removed)")


def _name(world: World, id: MemberId) -> str:
    node = world.find(id)
    return node.name if node else id.hex()
