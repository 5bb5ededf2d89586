"""The history has the states that an agent reported at the time, and nothing that it could not know."""

import re
from datetime import UTC, datetime

import pytest
import trio

from shoal.node.journal import journal as journal_module
from shoal.simulations.operations import simulated
from shoal.simulations.operations.host import EPOCH
from tests.simulations.operations.service_story import add_host, register_checked, run_story, set_check

pytestmark = pytest.mark.slow


def time_of(entry, field="time"):
    return datetime.fromisoformat(entry[field]).timestamp()


async def state_entries(machine, name=""):
    """Return the entries about states and about this node's view, oldest first."""
    entries = await machine.journal(f"kind=service&limit=1000&name={name}")
    return [one for one in entries[::-1] if one["event"] in ("service-state", "service-view")]


async def statuses(machine, name):
    return [one.get("status", "") for one in await state_entries(machine, name) if one["name"] == name]


def replay(entries, at):
    """Return what a reader of the history concludes about a time, or None if it says that states are unknown."""
    states = {}
    for one in entries:
        if time_of(one) <= at:
            states[one["name"], one["datacenter"]] = one.get("status")
    if "unknown" in states.values():
        return None
    return {name: state for (name, _), state in states.items() if state and not name.startswith(("consul", "shoal"))}


async def opening_states(machine, at):
    since = datetime.fromtimestamp(at, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    states = (await machine.http(f"/v1/cluster/journal?states=true&since={since}")).json()["states"]
    return {one["name"]: one["status"] for one in states if not one["name"].startswith(("consul", "shoal"))}


@simulated()
async def test_live_states_are_found_again_after_everything_has_ended(cluster):
    viewer, samples = await run_story(cluster)
    entries = await state_entries(viewer)
    for at, states in samples:
        assert replay(entries, at) == states
        assert await opening_states(viewer, at) == states

    lines = [one["summary"] for one in entries]
    for pattern in (
        "pg is down in dc1: an instance on n2 is critical; .* tag primary",
        r"pg is passing in dc1 after it was down for 1[12]s",
        "pay is down in dc1: .*it is expected",
        "job is down in dc1: .* n5",
        "db is down in dc1: the node db1 is critical",
        "db is gone in dc1.*: db1 is gone",
        "web is down in dc1: n4 has failed",
        "web is gone in dc1: n4 is gone",
    ):
        assert any(re.match(pattern, line) for line in lines), pattern
    assert await statuses(viewer, "web") == ["passing", "down", "passing", ""]

    [downtime] = [one for one in await viewer.journal("kind=agent") if one["event"] == "agent-down"]
    assert replay(entries, time_of(downtime) + 1) is None
    first_known = next(
        time_of(one) for one in entries if one.get("previous") == "unknown" and one["time"] > downtime["time"]
    )
    assert "pay" not in replay(entries, first_known)
    assert await state_entries(viewer, "n2") == []


@simulated()
async def test_a_minority_records_no_guess_and_then_calls_the_others_unreachable(cluster):
    machines = [await add_host(cluster) for _ in range(5)]
    viewer = machines[0]
    await machines[4].node.register("web")
    await viewer.node.register("api")
    await machines[3].node.register("api")
    await trio.sleep(5)
    cluster.links.split("n1", "n2")
    await cluster.until(lambda: viewer.node.is_partial)
    await trio.sleep(20)
    assert await statuses(viewer, "web") == ["passing"]
    await cluster.until(lambda: not viewer.node.is_partial)
    await trio.sleep(5)
    for name, status, node in (("web", "down", "n5"), ("api", "degraded", "n4")):
        last = (await state_entries(viewer, name))[-1]
        assert (last["status"], last["reason"]) == (status, f"{node} is unreachable")


@simulated()
async def test_a_suspended_node_does_not_claim_to_know_how_long_an_outage_lasted(cluster):
    viewer, host = await add_host(cluster), await add_host(cluster)
    await register_checked(host, "web")
    await trio.sleep(5)
    await set_check(host, "web", "fail")
    await trio.sleep(5)
    await viewer.pause()
    await set_check(host, "web", "pass")
    await trio.sleep(120)
    viewer.resume()
    resumed_at = viewer.host.wall_time()
    await trio.sleep(15)
    entries = await state_entries(viewer, "web")
    assert [replay(entries, resumed_at + offset_s) for offset_s in (-60, 14)] == [None, {"web": "passing"}]
    assert not any("was down for" in one["text"] for one in entries)


@simulated()
async def test_a_registration_leaves_no_blip_but_a_brief_outage_is_kept(cluster):
    viewer, host = await add_host(cluster), await add_host(cluster)
    await trio.sleep(3)
    await host.node.register("web", id="web", checks=[{"ttl": "1h"}])
    for status, wait_s in (("pass", 5), ("fail", 0.5), ("pass", 5)):
        await set_check(host, "web", status)
        await trio.sleep(wait_s)
    assert await statuses(viewer, "web") == ["passing", "down", "passing"]


@pytest.mark.parametrize("period_s", [0.2, 3])
@simulated()
async def test_flapping_is_one_entry_until_a_state_holds(cluster, period_s):
    host = await add_host(cluster)
    await register_checked(host, "web")
    await trio.sleep(5)
    for status in ("fail", "pass") * 30:
        await set_check(host, "web", status)
        await trio.sleep(period_s)
    ended_at = host.host.wall_time() - period_s
    await trio.sleep(65)
    *earlier, unstable, last = await state_entries(host, "web")
    assert len(earlier) < 8
    assert (unstable["status"], last["status"]) == ("unstable", "passing")
    assert time_of(last) == pytest.approx(ended_at, abs=0.1)


@pytest.mark.parametrize("restarts", [3, 6])
@simulated()
async def test_an_outage_after_a_rolling_deploy_is_not_taken_for_flapping(cluster, restarts):
    host = await add_host(cluster)
    await register_checked(host, "web")
    await trio.sleep(5)
    for status in (*("warn", "pass") * restarts, "fail"):
        await set_check(host, "web", status)
        await trio.sleep(3)
    assert (await statuses(host, "web"))[-1] == "down"


@pytest.mark.parametrize("fault", ["damaged", "deleted", "overflow"])
@simulated()
async def test_all_states_are_recorded_again_after_a_loss(cluster, monkeypatch, fault):
    host = await add_host(cluster)
    for name in ("web", "pay", "pg"):
        await register_checked(host, name)
    await trio.sleep(5)
    await host.journal()
    file = host.data_dir / "journal.db"
    with monkeypatch.context() as patch:
        if fault == "damaged":
            file.write_bytes(b"?" * 8_192)
        elif fault == "deleted":
            file.unlink()
        else:
            patch.setattr(journal_module, "QUEUE_MAX", 0)
            patch.setattr(journal_module, "QUEUE_DUE", 0)
            await set_check(host, "pay", "fail")
        await host.journal()
    await set_check(host, "pay", "fail")
    await trio.sleep(10)
    expected = {"web": "passing", "pay": "down", "pg": "passing"}
    assert replay(await state_entries(host), host.host.wall_time()) == expected
    assert await opening_states(host, host.host.wall_time()) == expected


@pytest.mark.parametrize("behind_s", [EPOCH, 3_600], ids=["1970", "an hour"])
@pytest.mark.parametrize("wait_s", [0, 15])
@simulated()
async def test_a_host_that_gets_the_time_late_keeps_its_history(cluster, behind_s, wait_s):
    host = await add_host(cluster)
    await register_checked(host, "web")
    await trio.sleep(15)
    before = await host.journal()
    cut_at = host.host.wall_time()
    await host.lose()
    await trio.sleep(100)
    host.shift_clock(-behind_s)
    await host.start()
    started_at = host.host.wall_time() + behind_s
    await set_check(host, "web", "pass")
    await trio.sleep(20)
    await set_check(host, "web", "fail")
    await trio.sleep(40)
    host.shift_clock(behind_s)
    await trio.sleep(wait_s)

    after = await host.journal()
    assert after[-len(before) :] == before
    [downtime] = [one for one in after if one["event"] == "agent-down"]
    assert "lost power" in downtime["text"]
    assert time_of(downtime) == pytest.approx(cut_at, abs=10)
    assert time_of(downtime, "until") == pytest.approx(started_at, abs=1)
    entries = await state_entries(host)
    past = [replay(entries, at) for at in (cut_at + 50, started_at + 19, started_at + 21)]
    assert past == [None, {"web": "passing"}, {"web": "down"}]


@simulated()
async def test_a_clock_that_jumps_by_mistake_moves_no_entry(cluster):
    host = await add_host(cluster)
    await host.restart()
    await trio.sleep(15)
    before = await host.journal()
    host.shift_clock(3_600)
    await trio.sleep(15)
    assert (await host.journal())[-len(before) :] == before
