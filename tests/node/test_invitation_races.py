"""Invitations of a revoked peer: it is reinstated for them, and revoked again unless it joins."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from shoal import Config, open_node
from shoal.node.cluster import invitation as invitation_module
from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.dialer import Caller
from shoal.node.cluster.invitation import Invitation
from shoal.node.node import Node
from shoal.node.storage.error import StoreError
from shoal.node.storage.store import Store
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.refusal import Refusal
from shoal.protocol.ulid import MemberId
from tests.node.token_fixture import refuse_commit

pytestmark = pytest.mark.end_to_end

SOMEBODY = MemberId(bytes(range(16)))
DONE_WITHIN_S = 15.0
SOON_S = 0.3


def config(directory: Path, name: str = "a", **more: Any) -> Config:
    """Return the configuration of a node that is alone."""
    return Config.local(name=name, bind="127.0.0.1:0", data_dir=directory / name, **more)


async def never(_: Address) -> Attempt:
    """Return an attempt whose handshake never ends."""
    await trio.sleep_forever()
    raise AssertionError


async def shakes_hands_and_stays_away(_: Address) -> Attempt:
    """Return an attempt whose handshake succeeds, without a member on the list."""
    return Attempt(peer=SOMEBODY, met=SOMEBODY)


@pytest.mark.parametrize("second", [never, shakes_hands_and_stays_away])
async def test_revoked_peer_stays_revoked_after_a_failed_invitation(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    second: Callable[[Address], Awaitable[Attempt]],
    closed_address: str,
) -> None:
    """A revoked peer whose handshake is too slow, or that never appears on the list, is revoked again."""
    monkeypatch.setattr(invitation_module, "INVITE_LONGEST_S", 2 * SOON_S)
    monkeypatch.setattr(invitation_module, "LISTED_LONGEST_S", SOON_S)

    async def invite(self: Caller, address: Address) -> Attempt:
        if self._driver.engine.membership.revocations.is_revoked(SOMEBODY):
            return Attempt(refusal=Refusal.REVOKED, reason="revoked", met=SOMEBODY)
        return await second(address)

    monkeypatch.setattr(Caller, "invite", invite)
    async with open_node(config(tmp_path)) as me:
        await me.revoker.revoke(SOMEBODY, revoked=True)
        with trio.fail_after(DONE_WITHIN_S):
            invitation = await me.inviter.invite(closed_address)
        assert invitation.peer is None
        assert me.membership.revocations.is_revoked(SOMEBODY)


async def test_revoked_peer_stays_revoked_when_the_disk_fills_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, closed_address: str
) -> None:
    async def invite(self: Caller, _: Address) -> Attempt:
        if self._driver.engine.membership.revocations.is_revoked(SOMEBODY):
            return Attempt(refusal=Refusal.REVOKED, reason="revoked", met=SOMEBODY)
        monkeypatch.setattr(Store, "_commit", refuse_commit)
        return Attempt(refusal=Refusal.NAME_IN_USE, reason="its name is in use")

    monkeypatch.setattr(Caller, "invite", invite)
    async with open_node(config(tmp_path)) as me:
        await me.revoker.revoke(SOMEBODY, revoked=True)
        with trio.fail_after(DONE_WITHIN_S), suppress(StoreError):
            await me.inviter.invite(closed_address)
        assert me.membership.revocations.is_revoked(SOMEBODY)


async def test_concurrent_invitations_of_a_revoked_peer_report_one_new_member(tmp_path: Path) -> None:
    async with open_node(config(tmp_path)) as me:
        key_file = tmp_path / "a" / "cluster.key"
        async with open_node(config(tmp_path, "b", key_file=key_file)) as other:
            with trio.fail_after(DONE_WITHIN_S):
                (await other.join([str(me.address)]))[0]
                while not me.membership.is_live(other.local.id):
                    await trio.sleep(0.02)
                await me.revoker.revoke(other.local.id, revoked=True)
                while not other.is_leaving:
                    await trio.sleep(0.02)
                found = await _invite_twice(me, str(other.address))
            assert sorted((it.peer == other.local.id, it.was_member) for it in found) == [(True, False), (True, True)]


async def test_concurrent_invitations_by_a_left_node_report_one_new_member(tmp_path: Path) -> None:
    async with open_node(config(tmp_path)) as me:
        key_file = tmp_path / "a" / "cluster.key"
        async with open_node(config(tmp_path, "b", key_file=key_file)) as other:
            with trio.fail_after(DONE_WITHIN_S):
                await me.leave(stay=True)
                found = await _invite_twice(me, str(other.address))
            assert sorted((it.peer == other.local.id, it.was_member) for it in found) == [(True, False), (True, True)]


async def test_node_that_left_meanwhile_signs_no_revocation(tmp_path: Path) -> None:
    async with open_node(config(tmp_path)) as me:
        with trio.fail_after(DONE_WITHIN_S):
            async with me.revoker._lock, trio.open_nursery() as nursery:
                refused: list[InvalidRequest] = []

                async def revoke() -> None:
                    try:
                        await me.revoker.revoke(SOMEBODY, revoked=True)
                    except InvalidRequest as error:
                        refused.append(error)

                nursery.start_soon(revoke)
                await trio.testing.wait_all_tasks_blocked()
                await me.leave(stay=True)
                me.revoker._lock.release()
                await trio.sleep(0.1)
                await me.revoker._lock.acquire()
        assert not me.membership.revocations.is_revoked(SOMEBODY)


async def _invite_twice(me: Node, address: str) -> list[Invitation]:
    found: list[Invitation] = []

    async def invite() -> None:
        found.append(await me.inviter.invite(address))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(invite)
        nursery.start_soon(invite)
    return found
