"""Operator actions on the cluster keys. They do nothing unless messages are encrypted."""

from typing import ClassVar

from shoal.protocol.error import InvalidRequest
from shoal.protocol.rekey.rotation import FOLLOW_LONGEST_S
from shoal.protocol.swim.keys.sharing import CLOSED_S
from shoal.simulations.faults.process import NodeFault
from shoal.simulations.world import World
from shoal.simulations.world.node import Node
lazy from shoal.simulations.world.sealed_key import SealedKeys
lazy from shoal.simulations.world.sealed_transport import SealedTransport  # loads the whole security package

ASK_AGAIN_S = 1.0
"""Seconds before retrying a change that was rejected because some members lack the key."""


class KeyFault(NodeFault, frozen=True):
    """A key operation. It must be harmless despite clock skew or rejection."""

    can_cause_false_positives: ClassVar[bool] = False

    def apply_to(self, world: World, node: Node) -> None:
        """Apply the fault if messages are encrypted."""
        if world.transport.keyring(node) is not None:
            self.change_keys(world, node)

    def change_keys(self, world: World, node: Node) -> None:
        raise NotImplementedError


class AddKey(KeyFault, frozen=True):
    """Add a cluster key, as `shoal keys add` does."""

    def change_keys(self, world: World, node: Node) -> None:
        """Add a random key if the process is running and has fewer than eight."""
        try:
            _keys_of(world).add(node)
        except InvalidRequest:
            return
        world.notify("key-add", node)

    def text(self) -> str:
        return f"a key is added at n{self.node}"


class RetriedKeyFault(KeyFault, frozen=True):
    """A key change that is retried for a few seconds until it is accepted."""

    patience_s: float = 20.0

    @property
    def lasts_s(self) -> float:
        """The retry period."""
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
    """Activate the newest key, as `shoal keys use` does. Rejected until every live member has confirmed the key."""

    def attempt(self, world: World, node: Node) -> bool:
        """Activate the newest key. If it is already active, the new key has not arrived yet."""
        keyring = world.transport.keyring(node)
        if keyring is None or not node.running or keyring.primary == keyring.newest_key_id:
            return False
        _keys_of(world).use(node, keyring.newest_key_id)
        world.notify("key-use", node)
        return True

    def text(self) -> str:
        return f"the newest key is activated at n{self.node}"


class RetireKeys(RetriedKeyFault, frozen=True):
    """Retire all other keys once the newest is active."""

    def attempt(self, world: World, node: Node) -> bool:
        """Retire the old keys, unless the newest is not yet active at this node."""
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
        """The longest time that the rotation waits for members."""
        return CLOSED_S + FOLLOW_LONGEST_S

    def change_keys(self, world: World, node: Node) -> None:
        if node.running:
            _keys_of(world).rotate(node)
            world.notify("key-replace", node)

    def text(self) -> str:
        return f"the cluster key is replaced at n{self.node}"


def _keys_of(world: World) -> SealedKeys:
    if not isinstance(world.transport, SealedTransport):
        raise InvalidRequest("this world does not encrypt messages")
    return world.transport.keys
