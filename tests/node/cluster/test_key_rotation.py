"""Replacing the cluster key: the order of the steps, which members they wait for, and incomplete rotations."""

from pathlib import Path

import pytest
import trio

from shoal import Config, open_node
from shoal.node.cluster.operator_key import OperatorKeyRequired
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.operator_signature import operator_id, sign_key_change
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from shoal.protocol.rekey.rotation import (
    FOLLOW_LONGEST_S,
    RotationDone,
    RotationIncomplete,
    Step,
    rotate,
)
from shoal.protocol.rekey.rounds import ASK_PAUSE_S
from shoal.protocol.swim.keys.sharing import CLOSED_S
from shoal.protocol.wire.key_change import KeyChange, KeyStep
from shoal.protocol.wire.message import Claim, Packet
from tests.node.node_harness import START_MS, NodeHarness

KEY = bytes(range(32))


class Rotating:
    """A rotation at one of two members, with a clock that its waits advance; a test chooses what the other receives."""

    def __init__(self) -> None:
        self.a = NodeHarness("a", 1)
        self.b = NodeHarness("b", 2, self.a.keyring)
        self.a.meet(self.b)
        self.b.meet(self.a)
        for one in (self.a, self.b):  # as if they had been there for long
            for member in one.engine.membership:
                member.first_seen -= 1_000.0
        self.a.datagrams.sent.clear()
        self.now = trio.current_time()
        self.steps: list[Step] = []
        self.is_cut_off = False

    def sign(self, step: KeyStep, key: bytes) -> KeyChange:
        """Return a change signed by a."""
        change = self.a.driver.keys.sign(step, key, START_MS, rotates=True)
        assert change is not None
        return change

    def run(self) -> RotationDone:
        """Carry out all steps."""
        a = self.a
        steps = rotate(a.driver.keys, lambda: self.now, KEY, self.sign)
        try:
            while True:
                step = next(steps)
                self.steps.append(step)
                if isinstance(step, float):
                    self.now += step
                elif isinstance(step, KeyChange):
                    a.driver.perform(a.driver.keys.apply(self.now, step) or [])
                else:
                    for id in step:
                        a.driver.perform(a.engine.send_keys(self.now, id))
                    while not self.is_cut_off and a.deliver(self.b) + self.b.deliver(a):
                        pass
        except StopIteration as end:
            assert isinstance(end.value, RotationDone)
            return end.value

    @property
    def changes(self) -> list[KeyStep]:
        """Return the changes of keys, in order."""
        return [step.step for step in self.steps if isinstance(step, KeyChange)]


async def test_rotation_adds_uses_and_retires() -> None:
    """A rotation adds the new key, uses it, and retires the old ones, each step once the other member follows."""
    rotating = Rotating()
    old = rotating.a.keyring.primary
    done = rotating.run()
    assert rotating.changes == [KeyStep.ADD, KeyStep.USE, KeyStep.RETIRE]
    assert (done.retired, done.added, done.missing, done.away, done.left_out) == ((old,), (), (), (), ())
    assert rotating.a.keyring.key_ids == rotating.b.keyring.key_ids == (done.key_id,)
    assert sum(step for step in rotating.steps if isinstance(step, float)) < 3.0


async def test_unconfirmed_rotation_keeps_the_old_key() -> None:
    rotating = Rotating()
    rotating.is_cut_off = True
    old = rotating.a.keyring.primary
    with pytest.raises(RotationIncomplete, match="no other member confirmed the new key"):
        rotating.run()
    assert rotating.changes == [KeyStep.ADD, KeyStep.RETIRE]
    assert rotating.a.keyring.key_ids == (old,)
    waited_s = sum(step for step in rotating.steps if isinstance(step, float))
    assert waited_s == pytest.approx(CLOSED_S, abs=2 * ASK_PAUSE_S)


async def test_rotation_continues_without_an_unresponsive_member() -> None:
    """A member that does not respond is listed as missing, and can still rejoin with the old key."""
    rotating = Rotating()
    c = NodeHarness("c", 3, rotating.a.keyring)
    rotating.a.meet(c)
    silent = rotating.a.engine.membership.get(c.identity.id)
    assert silent is not None
    silent.first_seen -= 1_000.0
    old = rotating.a.keyring.primary
    done = rotating.run()
    assert done.missing == (c.identity.id,)
    assert rotating.a.keyring.key_for(old, c.identity.id) is not None
    took_s = sum(step for step in rotating.steps if isinstance(step, float))
    assert took_s < CLOSED_S + FOLLOW_LONGEST_S + 1.0


async def test_rotation_leaves_out_members_that_joined_after_a_revocation() -> None:
    """Members that joined after a revocation do not get the new key, as they may have the same owner."""
    rotating = Rotating()
    a, mallory, again = rotating.a, NodeHarness("mallory", 3), NodeHarness("again", 4, rotating.a.keyring)
    a.meet(mallory)
    revocation = a.verifier.open_statement(a.engine.sign_revocation(mallory.identity.id, START_MS, revoked=True))
    a.driver.perform(a.engine.merge_revocation(rotating.now, revocation))  # type: ignore[arg-type]
    rotating.now += 1.0
    a.engine.handle_packet(rotating.now, again.identity.id, _introduction(again))
    rotating.now += 1.0
    done = rotating.run()
    assert done.left_out == (again.identity.id,)
    assert again.keyring.key_ids != (done.key_id,)


def _introduction(parts: NodeHarness) -> Packet:
    return Packet((), (Claim(parts.engine.local.record),))


OPERATOR = SigningKey.generate(lambda size: b"o" * size)


async def test_rotation_needs_the_operator_key_if_one_is_set(tmp_path: Path) -> None:
    config = Config.local(
        name="a", bind="127.0.0.1:0", data_dir=tmp_path / "a",
        revocation_operator_key=format_public_key(OPERATOR.public_key),
    )  # fmt: skip
    async with open_node(config) as node:
        keys, old = node.keyring, node.keyring.keyring.primary
        for act in (keys.add, keys.rotate):
            with pytest.raises(OperatorKeyRequired):
                await act()
        cluster_id = keys.keyring.cluster_id
        added = keys.open_change(sign_key_change(OPERATOR, cluster_id, KeyStep.ADD, START_MS, KEY, rotates=True))
        assert added.issuer == operator_id(OPERATOR.public_key)
        later = 2 * START_MS
        others = [
            keys.open_change(sign_key_change(OPERATOR, cluster_id, step, later, key_id, rotates=True))
            for step, key_id in ((KeyStep.USE, added.key_id), (KeyStep.RETIRE, old))
        ]
        done = await keys.rotate([added, *others])
        assert keys.keyring.key_ids == (done.key_id,) == (added.key_id,)
        stranger = SigningKey.generate(lambda size: b"s" * size)
        with pytest.raises(InvalidRequest, match="signer is not authorized"):
            keys.open_change(sign_key_change(stranger, cluster_id, KeyStep.ADD, START_MS, bytes(32)))
