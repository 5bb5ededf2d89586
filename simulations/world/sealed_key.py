"""Cluster keys in encrypted runs: operator actions, and the propagation of changes."""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple

from shoal.node.cluster.keyring import ASK_ROUNDS_MAX
from shoal.protocol.error import InvalidRequest
from shoal.protocol.rekey.rotation import Rotation, RotationDone, rotate
from shoal.protocol.rekey.rounds import ASK_BATCH, ASK_PAUSE_S, BATCH_PAUSE_S
from shoal.protocol.security.identity import Entropy
from shoal.protocol.swim.effects import KeyChangeReceived
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KeyChange, KeyStep
from shoal.simulations.world.node import Node
from shoal.simulations.world.sealed_guard import Guard
from shoal.simulations.world.world import EPOCH_MS, World


class RunningRotation(NamedTuple):
    """A key rotation in progress, which ends if its process exits."""

    node: Node
    life: int
    steps: Rotation


class SealedKeys:
    """Mirrors node/cluster/keyring.py, timestamping changes with each node's wall clock."""

    def __init__(self, world: World, guard_of: Callable[[Node], Guard], entropy: Entropy) -> None:
        self._world = world
        self._guard_of = guard_of
        self._entropy = entropy
        self._key_file = Keyring.generate(EPOCH_MS, entropy)
        self._asking: dict[tuple[int, int], int] = {}
        """Completed rounds of confirmation requests, by node and life. A node that adds a key asks every member."""
        self.cluster_id = self._key_file.cluster_id
        self.counts: Counter[str] = Counter()
        """Outcomes of received key changes: `merged` or `no news`."""
        self.rotations: list[RotationDone | InvalidRequest] = []
        """Results of rotations that ended."""

    def copy_key_file(self) -> Keyring:
        """Return the key file that an operator would give to a fresh machine, including all rotations."""
        return self._key_file.copy()

    # --- operator actions -----------------------------------------------------------------------

    def add(self, node: Node, key: bytes | None = None) -> bytes:
        """Add a cluster key, a random one if none is given, and send it to all members. Return its ID.

        Raises:
            InvalidRequest: as ClusterKeys.add, or the process is not running.
        """
        change = self._sign(node, KeyStep.ADD, self._entropy(CLUSTER_KEY_SIZE) if key is None else key)
        self._put(node, change)
        return change.key_id

    def use(self, node: Node, key_id: bytes, *, force: bool = False) -> None:
        """Activate a key across the cluster.

        Raises:
            InvalidRequest: the key is unknown, the process is not running, or (without `force`) some live members
                have not confirmed the key. Those members are then asked to.
        """
        change = self._sign(node, KeyStep.USE, key_id)
        missing = self.not_shown_by(node, key_id)
        if missing and not force:
            self._ask(node, missing[:ASK_BATCH])
            live_count = node.engine.membership.live_count
            raise InvalidRequest(
                f"{len(missing)} of {live_count} live members have not confirmed key {key_id.hex()} yet"
            )
        self._put(node, change)

    def retire(self, node: Node, key_id: bytes) -> None:
        """Remove a key from the whole cluster.

        Raises:
            InvalidRequest: the key is unknown or active, or the process is not running.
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
        """Perform one step of a rotation, and return the error if a change was rejected."""
        if not isinstance(step, KeyChange):
            self._ask(node, step)
            return None
        try:
            self._put(node, step)
        except InvalidRequest as error:
            return error
        return None

    # --- inspection -----------------------------------------------------------------------------

    def not_shown_by(self, node: Node, key_id: bytes) -> list[MemberId]:
        """Return the live members that have not confirmed a key to this node."""
        return node.engine.keys.lacking(key_id)

    def holders(self) -> dict[bytes, tuple[int, ...]]:
        """Map each key ID to the indexes of the running nodes that have it, including nodes of other clusters."""
        found: dict[bytes, tuple[int, ...]] = {}
        for node in self._world.nodes:
            if node.running:
                for key_id in self._guard_of(node).keyring.key_ids:
                    found[key_id] = (*found.get(key_id, ()), node.index)
        return found

    # --- propagation ----------------------------------------------------------------------------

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
        """Send the newest key to the members, round by round, until all have confirmed it."""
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
        self._send_batch((node, life, missing))

    def _send_batch(self, round: tuple[Node, tuple[int, int], list[MemberId]]) -> None:
        node, life, missing = round
        now = self._world.now
        is_running = node.running and life == (node.index, node.life)
        if is_running and now >= node.paused_until:
            self._ask(node, missing[:ASK_BATCH])
        if rest := missing[ASK_BATCH:]:
            self._world.schedule.plan(max(now + BATCH_PAUSE_S, node.paused_until), self._send_batch, (node, life, rest))
        else:
            self._world.schedule.plan(max(now + ASK_PAUSE_S, node.paused_until), self._send_round, (node, life))

    def _ask(self, node: Node, members: Sequence[MemberId]) -> None:
        for id in members:
            self._world.perform(node, "ask", node.engine.send_keys(node.now(self._world.now), id))
