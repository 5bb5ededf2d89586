"""A member that was reaped before a rotation is locked out, and the operator is told."""

import pytest
import trio

from shoal.api.facade.status.causes import CAUSE_ADVICE, ProblemCause
from shoal.protocol.ulid import format_ulid
from shoal.simulations.operations import simulated
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

REAP_AFTER_S = 120
SETTLED_S = 70


async def rotate(machine):
    reply = await machine.http("/v1/cluster/keys/rotate", "POST")
    assert reply.status == 200
    return reply.json()


async def notes_about(machine, other):
    status = await machine.status()
    assert status["verdict"] == "healthy", status["findings"]
    return [note for note in status["notes"] if other.address in note]


async def lock_out(cluster, machine):
    """Let a machine miss a rotation after it was reaped, and start it again."""
    await trio.sleep(SETTLED_S)
    await machine.lose()
    await trio.sleep(REAP_AFTER_S + 30)
    await rotate(cluster["n1"])
    assert not await notes_about(cluster["n1"], machine)
    await machine.start()
    await trio.sleep(30)


@pytest.mark.parametrize("pause", ["down during the reaping", *long_cases("none", "restart", "crash")])
@simulated(nodes=7, reap_after=REAP_AFTER_S)
async def test_rotation_names_only_the_members_that_were_reaped_as_failed(cluster, pause):
    n1, off, left, forced, revoked, replaced, returned = cluster.machines
    await trio.sleep(SETTLED_S)
    revoked_id = format_ulid(revoked.node.local.id)
    await left.leave()
    for machine in (off, forced, revoked, replaced, returned):
        await machine.lose()
    await trio.sleep(30)
    await n1.force_leave(forced.name)
    await n1.http("/v1/cluster/revocations", "POST", {"id": revoked_id, "revoked": True})
    successor = await cluster.add(name=replaced.name)
    await trio.sleep(10)
    await successor.leave()
    if pause == "down during the reaping":
        await n1.stop()
    await trio.sleep(REAP_AFTER_S + 30)
    if pause == "restart":
        await n1.stop()
    elif pause == "crash":
        await n1.crash()
    if pause != "none":
        await n1.start()
    await returned.start()
    await trio.sleep(REAP_AFTER_S + 30)

    done = await rotate(n1)
    assert (done["reaped"], done["away"]) == ([off.name], [])
    assert sum(line.endswith(off.name) for line in done["summary"]) == 1


@simulated(nodes=2, reap_after=REAP_AFTER_S)
async def test_member_that_returned_after_a_forced_leave_is_named_when_it_fails(cluster):
    n1, n2 = cluster.machines
    await n2.lose()
    await trio.sleep(30)
    await n1.force_leave("n2")
    await n2.start()
    await cluster.converge()
    await n2.lose()
    await trio.sleep(30)
    done = await rotate(n1)
    assert (done["reaped"], done["away"]) == ([], ["n2"])
    await trio.sleep(REAP_AFTER_S)
    assert (await rotate(n1))["reaped"] == ["n2"]

    cluster.key_file.write_text((n1.data_dir / "cluster.key").read_text())
    await cluster.add(name="n2")
    await cluster.converge()
    assert (await rotate(n1))["reaped"] == []


@simulated(nodes=3, reap_after=REAP_AFTER_S)
async def test_status_notes_a_rejected_host_until_it_is_turned_off(cluster):
    n1, n2, n3 = cluster.machines
    await lock_out(cluster, n3)
    for member in (n1, n2):
        (note,) = await notes_about(member, n3)
        assert "n3" in note
        assert "n3" not in member.statuses()
    assert not [note for note in (await n3.status())["notes"] if n1.address in note or n2.address in note]

    await n3.lose()
    await trio.sleep(1_000)
    assert not await notes_about(n1, n3)


@simulated(nodes=3, reap_after=REAP_AFTER_S)
async def test_note_ends_when_the_host_is_back_with_the_current_key(cluster):
    n1, _, n3 = cluster.machines
    await lock_out(cluster, n3)
    assert await notes_about(n1, n3)
    cluster.key_file.write_text((n1.data_dir / "cluster.key").read_text())
    await n3.restart()
    await cluster.converge()
    await trio.sleep(30)
    assert not await notes_about(n1, n3)


async def is_told_to_replace_its_key(machine):
    findings = (await machine.status())["findings"]
    return CAUSE_ADVICE[ProblemCause.WRONG_KEY] in [one["advice"] for one in findings]


@pytest.mark.parametrize("removal", ["reaping", "force-leave"])
@pytest.mark.parametrize(("survivor", "absent"), [("n1", "n2"), ("n2", "n1")])
@simulated(nodes=2, reap_after=REAP_AFTER_S)
async def test_only_the_locked_out_one_of_two_hosts_is_told_to_replace_its_key(cluster, survivor, absent, removal):
    survivor, absent = cluster[survivor], cluster[absent]
    await trio.sleep(SETTLED_S)
    await absent.lose()
    await trio.sleep(30)
    if removal == "reaping":
        await trio.sleep(REAP_AFTER_S)
    else:
        await survivor.force_leave(absent.name)
    await rotate(survivor)
    await absent.start()

    async def check():
        await trio.sleep(60)
        assert await notes_about(survivor, absent)
        assert await survivor.is_ready()
        assert await is_told_to_replace_its_key(absent)

    await check()
    await trio.sleep(REAP_AFTER_S)  # each has now reaped the other
    await survivor.restart()
    await absent.restart()
    await check()


@pytest.mark.parametrize("clock_error_s", [0, -86_400])
@pytest.mark.parametrize("survivor_joined", ["before", "after"])
@simulated(nodes=1, reap_after=REAP_AFTER_S)
async def test_earlier_rotation_does_not_hide_that_a_host_is_locked_out(cluster, survivor_joined, clock_error_s):
    absent = cluster["n1"]
    if survivor_joined == "before":
        await cluster.add()
    await trio.sleep(SETTLED_S)
    await rotate(absent)
    if survivor_joined == "after":
        cluster.key_file.write_text((absent.data_dir / "cluster.key").read_text())
        await trio.sleep(5)
        await cluster.add()
    await trio.sleep(SETTLED_S)
    await absent.lose()
    await trio.sleep(REAP_AFTER_S + 30)
    await rotate(cluster["n2"])
    absent.shift_clock(clock_error_s)
    await absent.start()
    await trio.sleep(REAP_AFTER_S + 30)
    await absent.restart()
    await trio.sleep(60)
    assert await is_told_to_replace_its_key(absent)
    assert await notes_about(cluster["n2"], absent)


@simulated(nodes=3, reap_after=REAP_AFTER_S)
async def test_locked_out_host_that_rotates_its_own_key_is_still_told_to_replace_it(cluster):
    n1, _, n3 = cluster.machines
    await trio.sleep(SETTLED_S)
    await n3.lose()
    await trio.sleep(REAP_AFTER_S + 30)
    await rotate(n1)
    await n3.start()
    await trio.sleep(REAP_AFTER_S + 30)
    await rotate(n3)
    await n3.restart()
    await trio.sleep(60)
    assert await is_told_to_replace_its_key(n3)
    assert not await is_told_to_replace_its_key(n1)
