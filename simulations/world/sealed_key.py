"""The cluster's keys in a world of sealed bytes: what an operator does to them, and how a change spreads."""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from shoal.node.cluster.keyring import ASK_ROUNDS_MAX
from shoal.protocol.error import InvalidRequest
from shoal.protocol.security.identity import Entropy
from shoal.protocol.swim.effects import KeyChangeReceived
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.keys.rotation import ASK_PAUSE_S, Rotation, RotationDone, choose_batch, rotate
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KeyChange, KeyStep
from shoal.simulations.world.node import Node
from shoal.simulations.world.sealed_guard import Guard
from shoal.simulations.world.world import EPOCH_MS

if TYPE_CHECKING:
    from shoal.simulations.world.world import World


class RunningRotation(NamedTuple):
    """One that runs at a node, for as long as its process does."""

    node: Node
    life: int
    steps: Rotation


class SealedKeys:
    """Does at a node what node/cluster/keyring.py does, stamped with that node's wall clock."""

    def __init__(self, world: "World", guard_of: Callable[[Node], Guard], entropy: Entropy) -> None:
        self._world = world
        self._guard_of = guard_of
        self._entropy = entropy
        self._key_file = Keyring.generate(EPOCH_MS, entropy)
        self._asking: dict[tuple[int, int], int] = {}
        """Rounds of asking done, by node and life: one that added a key wants it shown by all."""
        self.cluster_id = self._key_file.cluster_id
        self.counts: Counter[str] = Counter()
        """What became of changes that members sent: `merged` or `no news`."""
        self.rotations: list[RotationDone | InvalidRequest] = []
        """Results of rotations that ended."""

    def copy_key_file(self) -> Keyring:
        """Return what an operator hands a machine without a data directory: all its rotations are in it."""
        return self._key_file.copy()

    # --- what an operator does ------------------------------------------------------------------

    def add(self, node: Node, key: bytes | None = None) -> bytes:
        """Add a cluster key, a drawn one if none is given, and send it to all; return its id.

        Raises:
            InvalidRequest: as ClusterKeys.add, or the process does not run.
        """
        change = self._sign(node, KeyStep.ADD, self._entropy(CLUSTER_KEY_SIZE) if key is None else key)
        self._put(node, change)
        return change.key_id

    def use(self, node: Node, key_id: bytes, *, force: bool = False) -> None:
        """Put a key in use everywhere.

        Raises:
            InvalidRequest: not held; without `force`, not shown yet by every live member, who are asked; or the process
                does not run.
        """
        change = self._sign(node, KeyStep.USE, key_id)
        missing = self.not_shown_by(node, key_id)
        if missing and not force:
            self._ask(node, choose_batch(missing, 0))
            live_count = node.engine.membership.live_count
            raise InvalidRequest(
                f"{len(missing)} of {live_count} live members have not confirmed key {key_id.hex()} yet"
            )
        self._put(node, change)

    def retire(self, node: Node, key_id: bytes) -> None:
        """Remove a key from the whole cluster.

        Raises:
            InvalidRequest: not held, the one in use, or the process does not run.
        """
        self._put(node, self._sign(node, KeyStep.RETIRE, key_id))

    def rotate(self, node: Node) -> None:
        """Begin to replace the cluster key, as `shoal peers delete --rotate` does."""

        def sign(step: KeyStep, key: bytes) -> KeyChange:
            return self._sign(node, step, key, rotates=True)

        steps = rotate(
            self._guard_of(node).keys, lambda: node.now(self._world.now), self._entropy(CLUSTER_KEY_SIZE), sign
        )
        self._go_on(RunningRotation(node, node.life, steps))

    def _go_on(self, rotation: RunningRotation) -> None:
        node, life, steps = rotation
        if not node.running or node.life != life:
            steps.close()
            return
        refused = None
        try:
            while not isinstance(step := steps.send(refused), float):
                refused = self._carry_out(node, step)
        except StopIteration as end:
            self.rotations.append(end.value)
        except InvalidRequest as error:
            self.rotations.append(error)
        else:
            self._world.schedule.plan(max(self._world.now + step, node.paused_until), self._go_on, rotation)

    def _carry_out(self, node: Node, step: KeyChange | tuple[MemberId, ...]) -> InvalidRequest | None:
        """Carry out a step of a rotation; return with what a change was refused."""
        if not isinstance(step, KeyChange):
            self._ask(node, step)
            return None
        try:
            self._put(node, step)
        except InvalidRequest as error:
            return error
        return None

    # --- what is known of it --------------------------------------------------------------------

    def not_shown_by(self, node: Node, key_id: bytes) -> list[MemberId]:
        """Return the live members that have not shown this node a key."""
        return node.engine.keys.lacking(key_id)

    def holders(self) -> dict[bytes, tuple[int, ...]]:
        """Return for each key id which running nodes hold it, by index; a node of another cluster too."""
        found: dict[bytes, tuple[int, ...]] = {}
        for node in self._world.nodes:
            if node.running:
                for key_id in self._guard_of(node).keyring.key_ids:
                    found[key_id] = (*found.get(key_id, ()), node.index)
        return found

    # --- how it spreads -------------------------------------------------------------------------

    def merge(self, node: Node, effect: KeyChangeReceived) -> None:
        """Merge a change that a member sent, as node/transport/driver.py does, and pass on what was new."""
        follows = self._guard_of(node).keys.receive(node.now(self._world.now), effect)
        self.counts["no news" if follows is None else "merged"] += 1
        self._world.perform(node, "keyring", follows or [])

    def _sign(self, node: Node, step: KeyStep, key: bytes, *, rotates: bool = False) -> KeyChange:
        if not node.running:
            raise InvalidRequest(f"cannot change the keys of {node.name}: it is not running")
        wall_ms = EPOCH_MS + int((self._world.now + node.clock.wall_offset_s) * 1000)
        change = self._guard_of(node).keys.sign(step, key, wall_ms, rotates=rotates)
        if change is None:
            raise InvalidRequest("key changes in this cluster require the operator's key")
        return change

    def _put(self, node: Node, change: KeyChange) -> None:
        """Apply a change at one node, and gossip it."""
        keys, now = self._guard_of(node).keys, node.now(self._world.now)
        keys.check(now, change)
        follows = keys.apply(now, change)
        if keys.keyring.cluster_id == self.cluster_id:
            self._key_file.merge(keys.keyring)
        self._world.perform(node, "keyring", follows or [])
        if change.step is KeyStep.ADD:
            self._send(node)

    def _send(self, node: Node) -> None:
        """Send the newest key to the members, round by round, until all have shown it."""
        life = (node.index, node.life)
        is_asking = life in self._asking
        self._asking[life] = 0
        if not is_asking:
            self._world.schedule.plan(self._world.now, self._send_round, (node, life))

    def _send_round(self, asked: tuple[Node, tuple[int, int]]) -> None:
        node, life = asked
        missing = []
        if node.running and life == (node.index, node.life):
            missing = self.not_shown_by(node, self._guard_of(node).keyring.newest_key_id)
        if not missing or self._asking[life] >= ASK_ROUNDS_MAX:
            del self._asking[life]
            return
        self._asking[life] += 1
        now = self._world.now
        if now >= node.paused_until:
            self._ask(node, choose_batch(missing, self._asking[life]))
        self._world.schedule.plan(max(now + ASK_PAUSE_S, node.paused_until), self._send_round, asked)

    def _ask(self, node: Node, members: Sequence[MemberId]) -> None:
        for id in members:
            self._world.perform(node, "ask", node.engine.send_keys(node.now(self._world.now), id))
