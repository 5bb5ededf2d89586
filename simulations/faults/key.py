"""What an operator does to the cluster's keys at one node; does nothing where messages are not sealed."""

from typing import TYPE_CHECKING, ClassVar

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.keys.rotation import FOLLOW_LONGEST_S
from shoal.protocol.swim.keys.sharing import CLOSED_S
from shoal.simulations.faults.process import NodeFault
from shoal.simulations.world import World
from shoal.simulations.world.node import Node

if TYPE_CHECKING:
    from shoal.simulations.world.sealed_key import SealedKeys

ASK_AGAIN_S = 1.0
"""Seconds until an operator tries again who was refused because members do not hold a key yet."""


class KeyFault(NodeFault, frozen=True):
    """A fault done to the keys. Clocks, and a refusal, make none of it harm."""

    can_cause_false_positives: ClassVar[bool] = False

    def apply_to(self, world: World, node: Node) -> None:
        """Apply it, where messages are sealed."""
        if world.transport.keyring(node) is not None:
            self.change_keys(world, node)

    def change_keys(self, world: World, node: Node) -> None:
        raise NotImplementedError


class AddKey(KeyFault, frozen=True):
    """Add a cluster key, as `shoal keys add` does."""

    def change_keys(self, world: World, node: Node) -> None:
        """Add a drawn key, if the process runs and holds fewer than eight."""
        try:
            _keys_of(world).add(node)
        except InvalidRequest:
            return
        world.notify("key-add", node)

    def text(self) -> str:
        return f"a key is added at n{self.node}"


class RetriedKeyFault(KeyFault, frozen=True):
    """A change of keys that is tried again, for some seconds, until it is accepted."""

    patience_s: float = 20.0

    @property
    def lasts_s(self) -> float:
        """As long as it may be tried."""
        return self.patience_s

    def change_keys(self, world: World, node: Node) -> None:
        self._try(world, node, world.now + self.patience_s)

    def _try(self, world: World, node: Node, ends_at: float) -> None:
        try:
            is_done = self.attempt(world, node)
        except InvalidRequest:
            is_done = False
        if not is_done and world.now + ASK_AGAIN_S <= ends_at:
            world.after(ASK_AGAIN_S, lambda: self._try(world, node, ends_at))

    def attempt(self, world: World, node: Node) -> bool:
        """Try once; return whether it is done."""
        raise NotImplementedError


class UseKey(RetriedKeyFault, frozen=True):
    """Put the newest key in use, as `shoal keys use` does: refused until every live member has shown it."""

    def attempt(self, world: World, node: Node) -> bool:
        """Use it; too early while the newest that this node knows is in use already."""
        keyring = world.transport.keyring(node)
        if keyring is None or not node.running or keyring.primary == keyring.newest_key_id:
            return False
        _keys_of(world).use(node, keyring.newest_key_id)
        world.notify("key-use", node)
        return True

    def text(self) -> str:
        return f"the newest key is activated at n{self.node}"


class RetireKeys(RetriedKeyFault, frozen=True):
    """Retire all keys but the one in use, once the newest is."""

    def attempt(self, world: World, node: Node) -> bool:
        """Retire them; too early while the newest is not in use here."""
        keyring = world.transport.keyring(node)
        if keyring is None or not node.running or keyring.primary != keyring.newest_key_id:
            return False
        for key_id in keyring.key_ids[1:]:
            _keys_of(world).retire(node, key_id)
            world.notify("key-retire", node)
        return True

    def text(self) -> str:
        return f"all inactive keys are retired at n{self.node}"


class ReplaceKey(KeyFault, frozen=True):
    """Replace the cluster key by a new one, as `shoal peers delete --rotate` does."""

    @property
    def lasts_s(self) -> float:
        """As long as it may wait for members."""
        return CLOSED_S + FOLLOW_LONGEST_S

    def change_keys(self, world: World, node: Node) -> None:
        if node.running:
            _keys_of(world).rotate(node)
            world.notify("key-replace", node)

    def text(self) -> str:
        return f"the cluster key is replaced at n{self.node}"


def _keys_of(world: World) -> "SealedKeys":
    from shoal.simulations.world.sealed_transport import SealedTransport  # loads all of security, for this fault alone

    if not isinstance(world.transport, SealedTransport):
        raise InvalidRequest("this world does not encrypt messages")
    return world.transport.keys
