"""Advice and journal entries follow from values, whatever their texts say."""

import msgspec
import pytest
import trio

from shoal.api.facade.status import status
from shoal.api.facade.status.causes import CAUSE_ADVICE, ProblemCause
from shoal.api.facade.status.finding import ADVICE, OTHER_KEY_ADVICE, Kind
from shoal.node.cluster.obstacle import Cause
from shoal.node.journal.entry import MEMBER, ROUTINE, Entry, Observation
from shoal.protocol.address import Address
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


async def advice(machine, kind):
    return [one["advice"] for one in (await machine.status())["findings"] if one["kind"] == kind]


async def member_causes(machine):
    entries = reversed(await machine.journal("kind=member&name=n2"))
    return [(one["event"], one.get("cause")) for one in entries if one["event"] in ("member-failed", "member-join")]


@pytest.mark.parametrize("is_running", [True, False])
@simulated(nodes=3)
async def test_revoked_node_is_told_what_readmits_it(cluster, is_running):
    n1, _, n3 = cluster.machines
    id = n3.node.local.id
    await trio.sleep(5)
    if not is_running:
        await n3.stop()
    await n1.node.revoker.revoke(id, revoked=True)
    await trio.sleep(5)
    if not is_running:
        await n3.start()
    await trio.sleep(20)
    assert not await n3.is_ready()
    (found,) = await advice(n3, "not-joined")
    assert "`shoal peers add" in found
    assert "shoal join" not in found


@simulated(nodes=2)
async def test_node_that_has_left_is_told_to_join(cluster):
    _, n2 = cluster.machines
    await n2.node.presence.announce_leave(stay=True, why="a test")
    assert [one.cause for one in n2.node.obstacles] == [Cause.LEFT]
    assert await advice(n2, "not-joined") == [ADVICE[Kind.NOT_JOINED]]


@pytest.mark.parametrize(
    ("neighbor_port", "is_dialed", "is_blamed"), [(None, False, True), (9000, False, False), (9000, True, True)]
)
@simulated(nodes=3)
async def test_another_key_is_blamed_only_on_an_address_that_it_singles_out(
    cluster, neighbor_port, is_dialed, is_blamed
):
    n1, _, n3 = cluster.machines
    address = n3.node.address
    if neighbor_port:
        neighbor = await cluster.add([n1], advertise=f"{address.host}:{neighbor_port}")
        await cluster.until(lambda: "n4" in n1.statuses())
        await neighbor.lose()
        await cluster.until(lambda: n1.statuses()["n4"] == "failed")
        await n1.force_leave("n4")
    await n3.crash()
    await cluster.until(lambda: n1.statuses()["n3"] == "failed")
    await trio.sleep(30)
    streams = n1.node.streams
    streams.rejected_hosts.record(n1.node.driver.now, address.host)
    streams.rejecting_addresses.record(n1.node.driver.now, address if is_dialed else Address(address.host, 9000))
    assert (await advice(n1, "member-failed") == [OTHER_KEY_ADVICE.format(member="n3")]) is is_blamed


def test_problems_with_one_cause_merge_and_get_its_advice():
    text = "n1 does not have this node's cluster key, which was retired or belongs to another cluster"
    problem = {"kind": "not-joined", "text": text, "is_critical": True}
    settings = dict.fromkeys(("time", "restart_grace_s", "host_timeout_s", "stop_grace_s"), 0)
    settings |= {"profile": "lan", "operator_key": ""}
    causes = {"a": "wrong-key", "b": "wrong-key", "c": "", "d": "newer"}
    problems = {name: problem | {"cause": cause} for name, cause in causes.items()}
    reports = {name: msgspec.convert({**settings, "problems": [one]}, status.Report) for name, one in problems.items()}
    assert [(one.members, one.advice) for one in status._merge_problems(reports, set())] == [
        (("a", "b"), CAUSE_ADVICE[ProblemCause.WRONG_KEY]),
        (("c",), ADVICE[Kind.NOT_JOINED]),
        (("d",), ADVICE[Kind.NOT_JOINED]),
    ]


@simulated(nodes=3)
async def test_failures_seen_while_cut_off_are_unconfirmed(cluster):
    n1, n2, n3 = cluster.machines
    await trio.sleep(5)
    cluster.links.unplug("n3")
    await trio.sleep(120)
    cluster.links.heal()
    await trio.sleep(30)
    await n2.crash()
    await trio.sleep(30)
    await n3.crash()  # the entries come back from the spool
    await n3.start()
    assert await member_causes(n1) == [("member-join", None), ("member-failed", None)]
    assert (await member_causes(n3))[:4] == [
        ("member-join", None),
        ("member-failed", "unconfirmed"),
        ("member-join", "unconfirmed"),
        ("member-failed", None),
    ]


@simulated(nodes=1)
async def test_entries_of_older_releases_get_their_values(cluster):
    (n1,) = cluster.machines
    for budget, event, text in (
        (MEMBER, "member-failed", "became unreachable (this node may be cut off)"),
        (MEMBER, "member-join", "is reachable again"),
        (MEMBER, "member-failed", "failed"),
        (ROUTINE, "register-external", "was registered as an external node of east"),
    ):
        n1.node.history.record(Observation(Entry(budget, n1.host.wall_time(), event, "n2", text)))
        await trio.sleep(1)
    assert [cause for _, cause in await member_causes(n1)] == ["unconfirmed", "unconfirmed", None]
    assert [one["datacenter"] for one in await n1.journal("kind=admin&name=n2")] == ["east"]


@simulated(nodes=2)
async def test_each_note_has_a_kind(cluster):
    n1, n2 = cluster.machines
    await n2.consul("/v1/agent/maintenance?enable=true", "PUT")
    await trio.sleep(5)
    answer = await n1.status()
    assert "n2" in dict(zip(answer["note_kinds"], answer["notes"], strict=True))["maintenance"]
