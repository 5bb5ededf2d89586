"""GET /v1/cluster/status: services, isolation, missing reports and the cache."""

import json
from contextlib import suppress
from random import Random

import pytest
import trio

from shoal.api.facade.status.report import Problem, decode_report
from shoal.api.facade.status.survey import CACHE_S, QUERY_NAME
from shoal.api.facade.tokens import Scope
from shoal.protocol.catalog.check import Check, CheckStatus, maintenance_check
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import MalformedMessage
from shoal.protocol.status import Status
from shoal.protocol.swim.peer_table import FirstSync
from tests.api.http_client import fetch, fetch_app, fetch_consul, make_app
from tests.api.memory_node import MemoryNode, identity, member_address, member_id, remote_service, token_of
from tests.api.native.status_reports import PATH, findings, reporting
from tests.node.cut_off import lose, regain


@pytest.fixture
async def view():
    view = MemoryNode(5)
    view.remote_responders = dict.fromkeys(range(2, 6), reporting())
    return view


def offer(view, node, status, name="web"):
    view.add_remote(node, remote_service(name), Check(name, name, CheckStatus(status), service_id=name))


@pytest.mark.parametrize(
    ("statuses", "expected"),
    [
        (("passing", "passing"), []),
        (("passing", "critical"), [("service-degraded", "warning", "n3", "web")]),
        (("warning", "passing"), [("service-degraded", "warning", "n2", "web")]),
        (("critical", "critical"), [("service-down", "critical", "n2", "n3", "web")]),
    ],
)
async def test_service_health(view, statuses, expected):
    for node, status in zip(("n2", "n3"), statuses, strict=True):
        offer(view, node, status)
    assert await findings(view) == expected


@pytest.mark.parametrize("service_id", [None, "web"])
async def test_maintenance_is_a_note(view, service_id):
    offer(view, "n2", "critical")
    view.add_remote("n2", None, maintenance_check(service_id, "upgrade"))
    status = (await fetch(view, "GET", PATH)).json
    assert (status["verdict"], status["services"]["maintenance"]) == ("healthy", 1)
    assert "n2" in status["notes"][0]
    offer(view, "n3", "critical")
    assert await findings(view) == [("service-down", "critical", "n3", "web")]


@pytest.mark.parametrize("cause", ["failure", "failure before a restart", "node check"])
async def test_metrics_service_is_not_a_consequence(view, cause):
    metrics = Service(METRICS_ID, AGENT_SERVICE)
    view.add_remote("n3", metrics)
    if cause == "failure before a restart":
        view.node.history.earlier_services = {"n2": [AGENT_SERVICE]}
    else:
        view.add_remote("n2", metrics)
    if cause == "node check":
        view.add_remote("n2", None, Check("disk", "disk", CheckStatus.CRITICAL))
    else:
        view.set_status(2, Status.FAILED)
    status = (await fetch(view, "GET", PATH)).json
    assert [(one["members"], one["services"]) for one in status["findings"]] == [(["n2"], [])]
    assert (status["services"]["passing"], status["services"]["degraded"]) == (1, 0)


@pytest.mark.slow
async def test_dead_rack_is_one_finding_with_its_services(view):
    offer(view, "n2", "passing")
    offer(view, "n3", "passing")
    view.set_status(2, Status.FAILED)
    assert await findings(view) == [("member-failed", "warning", "n2", "web")]
    view.set_status(3, Status.FAILED)
    assert await findings(view) == [("member-failed", "critical", "n2", "n3", "web")]


async def test_node_check_is_one_finding_with_its_services(view):
    offer(view, "n2", "passing")
    offer(view, "n2", "passing", "db")
    view.add_remote("n2", None, Check("disk", "disk"))
    assert await findings(view) == [("node-check-failing", "critical", "n2", "db", "web")]


async def test_many_problems_of_one_kind_are_merged(view):
    names = [f"service-{number:02}" for number in range(40)]
    for name in names:
        offer(view, "n2", "critical", name)
    assert await findings(view) == [("service-down", "critical", "n2", *names)]


async def test_isolated_node_blames_nobody_else(view):
    offer(view, "n2", "passing")
    lose(view, 2, 3, 4, 5)
    assert await findings(view) == [("isolated", "critical", "n1")]


async def test_node_that_hears_nobody_doubts_itself(view, autojump_clock):
    view.remote_responders = dict.fromkeys(range(2, 6))
    assert await findings(view) == [("isolated", "critical", "n1")]


async def test_own_outages_do_not_make_other_members_flap(view):
    for _ in range(3):
        lose(view, 2, 3, 4, 5)
        for number in range(2, 6):
            regain(view, number)
    assert await findings(view) == []


async def test_crash_after_refuted_suspicions_is_an_ordinary_failure(view):
    view.node.engine.gossip.proofs.prove(identity(2).id, member_address(2))
    for status in (Status.SUSPECT, Status.ALIVE) * 3:
        view.set_status(2, status)
    lose(view, 2, has_exited=True)
    assert await findings(view) == [("member-failed", "warning", "n2")]


@pytest.mark.parametrize(("exited", "silent"), [((2,), ()), ((2, 3), ()), ((), (2,)), ((2,), (3,))])
async def test_host_is_not_blamed_for_a_process_that_exited(view, exited, silent):
    lose(view, *exited, has_exited=True)
    for number in silent:
        view.set_status(number, Status.FAILED)
    (finding,) = (await fetch(view, "GET", PATH)).json["findings"]
    assert finding["kind"] == "member-failed"
    assert ("network" in finding["advice"]) == bool(silent)
    assert ("exited" in finding["advice"]) == (not silent)


async def test_earlier_exit_does_not_explain_a_later_failure(view):
    view.node.engine.gossip.proofs.prove(identity(2).id, member_address(2))
    lose(view, 2, has_exited=True)
    regain(view, 2)
    view.set_status(2, Status.FAILED)
    (finding,) = (await fetch(view, "GET", PATH)).json["findings"]
    assert "network" in finding["advice"]


async def test_node_that_has_not_synced_does_not_vouch_for_the_cluster():
    view = MemoryNode(1)
    view.node.peer_feed.start(FirstSync.JOINING)
    assert await findings(view) == [("not-synced", "warning", "n1")]


@pytest.mark.slow
async def test_incomplete_view_of_another_member_is_reported(view):
    other = MemoryNode(1)
    other.node.peer_feed.start(FirstSync.JOINING)
    other.add_member(2)
    other.ask(2, QUERY_NAME)
    view.remote_responders[2] = reporting(problems=decode_report(other.responses[0][1]).problems)
    assert await findings(view) == [("not-synced", "warning", "n2")]


async def test_members_without_a_report_are_named(view, autojump_clock, nursery):
    async def expire():
        await trio.sleep(1)
        view.expire_queries()

    view.remote_responders |= {2: None, 3: lambda *_: None, 4: lambda *_: b"junk", 5: None}
    view.change_member(5, stop_grace_s=60)
    nursery.start_soon(expire)
    status = (await fetch(view, "GET", PATH)).json
    assert (status["unresponsive"], status["outdated"]) == (["n2", "n4"], ["n3"])
    assert await findings(view) == [
        ("member-unresponsive", "warning", "n2", "n4"),
        ("versions-differ", "warning", "n3"),
    ]


@pytest.mark.parametrize(
    ("others", "is_noted"),
    [((True, True), True), ((True, None), True), ((False, False), False), ((None, None), False)],
)
async def test_members_that_differ_on_acls_are_only_a_note(others, is_noted):
    """A member reports None if it serves no HTTP."""
    view = MemoryNode(3)
    view.remote_responders = {number: reporting(has_acl=has_acl) for number, has_acl in enumerate(others, 2)}
    status = (await fetch(view, "GET", PATH)).json
    assert status["verdict"] == "healthy"
    assert any("ACL" in note and "n1" in note for note in status["notes"]) == is_noted
    assert any("n3" in note for note in status["notes"]) == bool(others[1])


async def test_a_node_without_http_has_no_acls_to_compare():
    view = MemoryNode(2, http="off")
    view.remote_responders[2] = reporting(has_acl=True)
    assert (await fetch(view, "GET", PATH)).json["notes"] == []


async def test_own_clock_can_be_the_wrong_one(view):
    view.remote_responders = dict.fromkeys(range(2, 6), reporting(skew_s=300))
    assert await findings(view) == [("clock-skew", "warning", "n1")]


async def test_single_faulty_path_concerns_both_ends(view):
    view.remote_responders[2] = reporting(paths={member_id(3): "tcp_only", member_id(77): "tcp_only"})
    assert await findings(view) == [("udp-blocked", "warning", "n2", "n3")]


async def test_problem_of_a_newer_version_is_shown(view):
    view.remote_responders[2] = reporting(problems=(Problem("new-kind", "something else"),))
    assert await findings(view) == [("new-kind", "warning", "n2")]


@pytest.mark.slow
async def test_polling_clients_share_one_query(view, autojump_clock):
    app, counters = make_app(view), view.node.engine.counters.unicast
    for count in (1, 2):
        async with trio.open_nursery() as nursery:
            for _ in range(10):
                nursery.start_soon(fetch_app, app, "GET", PATH)
        await fetch_app(app, "GET", PATH)
        assert counters.queries_started == count
        await trio.sleep(CACHE_S)


async def test_query_is_hidden_from_the_applications_responders(view):
    with view.messaging.respond() as queries:
        view.ask(2, QUERY_NAME, b"")
        assert not queries.pending
    assert decode_report(view.responses[0][1]).profile == "lan"


async def test_services_need_their_scope(view):
    offer(view, "n2", "critical")
    headers = {"Authorization": f"Bearer {token_of(Scope.NODE_READ)}"}
    response = await fetch_app(make_app(view, acl=True), "GET", PATH, headers=headers)
    assert "web" not in response.text
    assert "service:read" in response.json["notes"][0]


def test_damaged_report_raises_only_malformed_message():
    valid, rng = reporting(paths={"a": "tcp_only"}, problems=(Problem("kind", "text"),))(), Random(1)
    for size in range(len(valid)):
        with pytest.raises(MalformedMessage):
            decode_report(valid[:size])
    for _ in range(3_000):
        damaged = bytearray(valid)
        damaged[rng.randrange(len(valid))] = rng.randrange(256)
        with suppress(MalformedMessage):
            assert decode_report(bytes(damaged)).time >= 0


@pytest.mark.parametrize("kind", ["service-down", "member-failed"])
async def test_service_that_is_down_in_one_datacenter_is_critical(view, kind):
    view.change_member(3, datacenter="dc2")
    offer(view, "n2", "critical")
    offer(view, "n3", "passing")
    if kind == "member-failed":
        view.set_status(2, Status.FAILED)
    assert await findings(view) == [(kind, "critical", "n2", "web")]
    status = (await fetch(view, "GET", PATH)).json
    assert "web in dc1" in status["findings"][0]["summary"]
    assert status["services"] == {"passing": 0, "degraded": 0, "down": 1, "maintenance": 0}


@pytest.mark.parametrize(("status", "is_noted"), [(Status.ALIVE, False), (Status.FAILED, False), (Status.LEFT, True)])
async def test_failover_datacenter_without_members_is_noted(status, is_noted):
    view = MemoryNode(3, failover_datacenters=["dc1,DC2,mistyped"])
    view.remote_responders = dict.fromkeys((2, 3), reporting())
    view.change_member(3, datacenter="dc2")
    if status is not Status.ALIVE:
        view.set_status(3, status)
    *datacenters, note = (await fetch(view, "GET", PATH)).json["notes"]
    assert len(datacenters) == (0 if status is Status.LEFT else 1)
    assert "mistyped" in note
    assert "dc1" not in note
    assert ("DC2" in note) is is_noted


def spread(*datacenters):
    """Return the view of n1 in a cluster whose members are in these datacenters."""
    view = MemoryNode(len(datacenters), datacenter=datacenters[0])
    for number, datacenter in enumerate(datacenters[1:], 2):
        view.remote_responders[number] = reporting()
        view.change_member(number, datacenter=datacenter)
    return view


async def test_datacenters_are_a_note_that_names_the_members_of_a_small_one():
    status = (await fetch(spread("east", "east", "EAST", "east", "dc1"), "GET", PATH)).json
    assert (status["verdict"], status["findings"]) == ("healthy", [])
    [note] = status["notes"]
    assert "1 in dc1 (n5)" in note
    assert "4 in east" in note
    assert "n1" not in note


@pytest.mark.parametrize("datacenters", [("dc1", "dc1"), ("east", "East")])
async def test_a_single_datacenter_has_no_note(datacenters):
    assert (await fetch(spread(*datacenters), "GET", PATH)).json["notes"] == []


async def test_datacenter_note_counts_failed_members_but_not_those_that_left():
    view = spread("east", "west", "west", "west", "north")
    view.set_status(3, Status.FAILED)
    view.set_status(4, Status.LEFT)
    view.set_status(5, Status.LEFT)
    [note] = (await fetch(view, "GET", PATH)).json["notes"]
    assert "2 in west (n2 and n3)" in note
    assert "north" not in note


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 3])
async def test_note_on_many_datacenters_is_short_and_shows_the_hosts_in_the_default_one(size):
    sites = [f"branch{number}" for number in range(30)]
    [note] = (await fetch(spread("dc1", "dc1", *sites * size), "GET", PATH)).json["notes"]
    assert "2 in dc1 (n1 and n2)" in note
    assert f"{27 * size} in 27 others" in note
    assert len(note) < 150
    assert "\n" not in note


async def counts(view):
    return {state: count for state, count in (await fetch(view, "GET", PATH)).json["services"].items() if count}


async def problems(view):
    found = (await fetch(view, "GET", "/v1/cluster/services")).json["problems"]
    return [(one["name"], one["datacenter"], one["state"]) for one in found]


async def test_names_that_differ_in_case_are_one_service(view):
    offer(view, "n2", "critical", "Web")
    offer(view, "n3", "passing", "WEB")
    assert await findings(view) == [("service-degraded", "warning", "n2", "web")]
    assert (await counts(view), await problems(view)) == ({"degraded": 1}, [("web", "dc1", "degraded")])


async def test_dead_datacenter_is_one_finding(view):
    for number, datacenter in ((4, "dc2"), (5, "DC2")):
        view.change_member(number, datacenter=datacenter)
        offer(view, f"n{number}", "passing", f"app{number}")
    view.set_status(4, Status.FAILED)
    assert await findings(view) == [("member-failed", "critical", "n4", "app4")]
    view.set_status(5, Status.FAILED)
    assert await findings(view) == [("datacenter-down", "critical", "n4", "n5", "app4", "app5")]
    assert (await fetch(view, "GET", PATH)).json["findings"][0]["summary"].startswith("Datacenter dc2 is down")
    for number in (4, 5):
        view.set_status(number, Status.LEFT)
    assert await findings(view) == []


async def test_service_on_hosts_that_this_node_cannot_reach_is_unknown(view):
    offer(view, "n2", "passing")
    lose(view, 2, 3, 4, 5)
    assert (await counts(view), await problems(view)) == ({"unknown": 1}, [("web", "dc1", "unknown")])


def offer_roles(view, node, master, replica, required=("master", "replica")):
    for tag, status in (("master", master), ("replica", replica)):
        if status:
            service = Service(f"pg-{tag}", "pg", (tag,), required_tags=required)
            view.add_remote(node, service, Check(tag, tag, CheckStatus(status), service_id=service.id))


PRIMARY, STANDBY, DEAD = ("passing", "critical"), ("critical", "passing"), ("critical", "critical")


@pytest.mark.parametrize(
    ("hosts", "expected"),
    [
        ((PRIMARY, STANDBY, STANDBY), []),
        ((DEAD, STANDBY, STANDBY), [("service-down", "critical", "n2", "pg")]),
        ((STANDBY, STANDBY, STANDBY), [("service-down", "critical", "pg")]),
        ((PRIMARY, STANDBY, DEAD), [("service-degraded", "warning", "n4", "pg")]),
        ((("warning", "critical"), STANDBY, STANDBY), [("service-degraded", "warning", "n2", "pg")]),
        ((("passing", ""), ("critical", ""), ("", "passing")), []),
    ],
)
async def test_service_with_required_tags_is_judged_by_its_roles(view, hosts, expected):
    for number, statuses in enumerate(hosts, 2):
        offer_roles(view, f"n{number}", *statuses)
    assert await findings(view) == expected
    is_down = any(kind == "service-down" for kind, *_ in expected)
    metrics = (await fetch(view, "GET", "/metrics")).text
    assert f'shoal_service_missing_tags{{datacenter="dc1",service="pg"}} {int(is_down)}.0' in metrics


async def test_host_that_cannot_take_a_required_role_is_not_on_standby(view):
    offer_roles(view, "n2", "passing", "", required=("master",))
    offer_roles(view, "n3", "", "critical", required=("master",))
    assert await findings(view) == [("service-degraded", "warning", "n3", "pg")]


async def test_required_tags_ignore_case_as_lookups_do(view):
    view.add_remote("n2", Service("pg", "pg", ("Master", "a"), required_tags=("master", "A")))
    assert await counts(view) == {"passing": 1}


async def test_failed_primary_is_one_finding_even_if_only_its_definition_requires_tags(view):
    offer_roles(view, "n2", *PRIMARY)
    offer_roles(view, "n3", *STANDBY, required=())
    assert await counts(view) == {"passing": 1}
    view.set_status(2, Status.FAILED)
    assert await findings(view) == [("member-failed", "critical", "n2", "pg")]


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/v1/cluster/registrations", {"name": "pg", "tags": ["replica"], "required_tags": ["master"]}),
        ("/v1/agent/service/register", {"Name": "pg", "Tags": ["replica"], "RequiredTags": ["master"]}),
    ],
)
async def test_registration_can_require_tags(view, path, body):
    send = fetch_consul if "agent" in path else fetch
    assert (await send(view, "PUT", path, body=json.dumps(body).encode())).status == 200
    assert await findings(view) == [("service-down", "critical", "pg")]
    assert (await fetch(view, "GET", "/v1/cluster/services")).json["services"][0]["required_tags"] == ["master"]
