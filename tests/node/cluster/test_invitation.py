"""Invitations to one address wait in a queue, bounded in time and length."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
import trio.testing

from shoal.node.cluster import invitation as invitation_module
from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.invitation import Invitation
from shoal.node.config.config import Config
from shoal.node.node import Node
from shoal.node.startup import bring_up
from shoal.protocol.address import Address
from shoal.protocol.refusal import Refusal
from shoal.protocol.ulid import MemberId

SOMEBODY = MemberId(b"\1\x8b" + b"\5" * 14)
NOT_THERE = Attempt(reason="nobody listens there")


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    """Run a node that is alone."""
    async with bring_up(Config.local(name="a", data_dir=tmp_path, bind="127.0.0.1:0")) as node:
        yield node


class Doors:
    """Replaces a node's dialling; notes each address, and how many dials run at once."""

    def __init__(self, node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
        """Replace the node's streams; handshakes last until `opened` is set."""
        self.dialled: list[Address] = []
        self.at_once = self.at_once_max = 0
        self.opened = trio.Event()
        self.attempt = NOT_THERE
        monkeypatch.setattr(node.caller, "invite", self.dial)
        monkeypatch.setattr(invitation_module, "HTTP_HEAD_START_S", 100.0)

    async def dial(self, address: Address) -> Attempt:
        """Wait for the end of the handshake, and return its result."""
        self.dialled.append(address)
        self.at_once += 1
        self.at_once_max = max(self.at_once, self.at_once_max)
        try:
            await self.opened.wait()
            await trio.lowlevel.checkpoint()
        finally:
            self.at_once -= 1
        return self.attempt


async def invite_all(node: Node, nursery: trio.Nursery, *texts: str) -> list[Invitation]:
    """Begin an invitation for each text; return a list to which each result is added."""
    found: list[Invitation] = []

    async def invite(text: str) -> None:
        found.append(await node.inviter.invite(text))

    for text in texts:
        nursery.start_soon(invite, text)
    return found


async def test_invitations_to_the_same_resolved_address_are_serialized(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def resolve(text: str) -> list[Address]:
        return [Address("127.0.0.1" if text != "else:9" else "127.0.0.2", 9)]

    doors = Doors(node, monkeypatch)
    doors.attempt = Attempt(refusal=Refusal.NAME_IN_USE, reason="used")
    monkeypatch.setattr(node.dialer, "resolve", resolve)
    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            found = await invite_all(node, nursery, "127.0.0.1:9", "name:9", "NAME:9", "else:9")
            await trio.testing.wait_all_tasks_blocked()
            assert sorted(doors.dialled) == [Address("127.0.0.1", 9), Address("127.0.0.2", 9)]
            doors.opened.set()
    assert doors.at_once_max == 2
    assert len(doors.dialled) == len(found) == 4
    assert len(node.inviter._queues) == 0


@pytest.mark.slow
async def test_queued_invitation_times_out_with_its_own_reason(
    mock_clock: trio.testing.MockClock, node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The clock stands still while the invitations start, so that their deadlines are the same."""
    doors = Doors(node, monkeypatch)
    monkeypatch.setattr(invitation_module, "INVITE_LONGEST_S", 0.1)
    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            found = await invite_all(node, nursery, "127.0.0.1:9", "127.0.0.1:9", "127.0.0.1:9")
            await trio.testing.wait_all_tasks_blocked(0.05)
            mock_clock.rate = 1
    assert sorted(invitation.reason for invitation in found) == [
        "127.0.0.1:9 did not respond within 0.1 s",
        "127.0.0.1:9: timed out after 0.1 s behind other invitations to this address; try again",
        "127.0.0.1:9: timed out after 0.1 s behind other invitations to this address; try again",
    ]
    assert len(doors.dialled) == 1
    assert len(node.inviter._queues) == 0


async def test_invitation_queue_is_bounded(node: Node, monkeypatch: pytest.MonkeyPatch, closed_address: str) -> None:
    doors = Doors(node, monkeypatch)
    monkeypatch.setattr(invitation_module, "HTTP_HEAD_START_S", 0.0)
    monkeypatch.setattr(invitation_module, "QUEUE_LENGTH_MAX", 3)
    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            found = await invite_all(node, nursery, *[closed_address] * 4)
            await trio.testing.wait_all_tasks_blocked(0.05)
            assert [invitation.reason for invitation in found] == [
                f"{closed_address}: 3 invitations to this address are already in progress"
            ]
            doors.opened.set()
    assert [invitation.reason for invitation in found[1:]] == [NOT_THERE.reason] * 3


async def test_missing_key_advice_depends_on_whether_the_inviter_is_revoked(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    doors = Doors(node, monkeypatch)
    doors.attempt = Attempt(refusal=Refusal.UNKNOWN_KEY, reason="unknown")
    doors.opened.set()
    assert "start it with a copy of this agent's" in (await node.inviter.invite("127.0.0.1:9")).reason
    monkeypatch.setattr(node.membership.revocations, "is_revoked", lambda _id: True)
    assert (
        "this node was revoked: invite this node from a current member"
        in (await node.inviter.invite("127.0.0.1:9")).reason
    )


async def test_earlier_reinstatement_survives_a_failed_invitation(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    revoker = node.revoker
    await revoker.revoke(SOMEBODY, revoked=True)
    async with trio.open_nursery() as nursery, revoker._lock, revoker.on_trial(SOMEBODY):
        nursery.start_soon(revoker.reinstate_on_trial, SOMEBODY)
        await trio.testing.wait_all_tasks_blocked()
        await revoker._set_revoked(SOMEBODY, revoked=False)
    async with revoker.on_trial(SOMEBODY):
        pass
    assert not node.membership.revocations.is_revoked(SOMEBODY)


async def test_arrivals_are_forgotten_with_the_last_invitation(node: Node) -> None:
    """Arrivals are kept only during invitations, and then at most the latest 1,024."""
    arrivals, record = node.inviter.arrivals, node.local.record
    arrivals.record(record)
    assert len(arrivals) == 0
    with arrivals.watch() as since:
        arrivals.record(record)
        with arrivals.watch() as later:
            assert (arrivals.came(record.id, since), arrivals.came(record.id, later)) == (True, False)
            assert not arrivals.claim(record.id, later)
        assert arrivals.claim(record.id, since)
        assert not arrivals.claim(record.id, since)
        assert arrivals.find(record.id) is record
    assert len(arrivals) == 0
