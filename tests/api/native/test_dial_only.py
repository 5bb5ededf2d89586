"""How the member list, `explain` and the status show dial-only members."""

from unittest import mock

import pytest
import trio

from shoal.api.facade.status.dial_only import LINK_NOTICE_INTERVALS
from shoal.api.facade.tokens import Scope
from shoal.embedding.view import MembersView
from shoal.protocol.address import Address, PrivateAddress
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.wire.statement import CAN_FORWARD, CAPABILITIES, COUNTS_FACTS
from tests.api.http_client import fetch, fetch_app, make_app
from tests.api.memory_node import CREATED_AT, MemoryNode, identity, member_id, token_of
from tests.api.native.status_reports import PATH, findings, reporting
from tests.node.cut_off import lose, regain

LAN = Address("192.168.1.20", 7946)
GATEWAY = CAPABILITIES | CAN_FORWARD


def private(number, *gateways, local=LAN):
    return PrivateAddress.of(identity(number).id, local, tuple(identity(one).id for one in gateways))


def make_cluster(capabilities=GATEWAY, **config):
    """n2 and n3 are servers, and n4 and n5 are devices. n3 and both devices have the same address."""
    view = MemoryNode(1, **config)
    view.add_member(2, capabilities=capabilities)
    view.add_member(3, capabilities=capabilities, address=LAN)
    for number in (4, 5):
        view.add_member(number, address=private(number, 3, 2))
    view.remote_responders = dict.fromkeys(range(2, 6), reporting())
    return view


@pytest.fixture
async def view():
    return make_cluster()


@pytest.fixture
async def expiring(view, autojump_clock, nursery):
    """End the survey although some members do not respond."""

    async def expire():
        await trio.sleep(1)
        view.expire_queries()

    nursery.start_soon(expire)


async def status(view):
    return (await fetch(view, "GET", PATH)).json


async def explain(view, name):
    return (await fetch(view, "GET", f"/v1/cluster/explain/{name}")).json


def wait_for_notice(view):
    view._tick(LINK_NOTICE_INTERVALS * view.node.engine.context.settings.probe_interval_s + 1)


async def test_only_dial_only_members_have_gateways(view):
    view.change_member(5, address=private(5))
    members = (await fetch(view, "GET", "/v1/cluster/members")).json["members"]
    explained = [await explain(view, member["name"]) for member in members]
    for answers in (members, explained):
        shown = {one["name"]: (one["is_dial_only"], one["gateways"]) for one in answers if "gateways" in one}
        assert shown == {"n4": (True, ["n2", "n3"]), "n5": (True, [])}


async def test_python_member_follows_the_names_of_its_gateways(view):
    view.change_member(4, address=private(4, 2, 6))
    copy = MembersView()
    copy.start(view)
    assert copy.get(member_id(4)).gateways == (member_id(6), "n2")
    view.add_member(6)
    view.change_member(2, name="renamed")
    copy.catch_up(view)
    assert copy.get(member_id(4)).gateways == ("n6", "renamed")
    assert [one.name for one in copy.members() if one.is_dial_only] == ["n4", "n5"]


async def test_exit_of_a_device_is_not_blamed_on_its_port(view):
    lose(view, 4, has_exited=True)
    text = (await explain(view, "n4"))["entries"][-1]["text"]
    (finding,) = (await status(view))["findings"]
    assert "its gateways saw it exit" in text
    assert "gateways" in finding["advice"]
    assert "port" not in text + finding["advice"]


async def test_evidence_from_before_a_member_was_dial_only_keeps_its_wording(view):
    lose(view, 2, has_exited=True)
    view.change_member(2, address=private(2, 1))
    texts = [entry["text"] for entry in (await explain(view, "n2"))["entries"]]
    assert any("its port refused" in text for text in texts)


async def test_device_is_not_blamed_for_another_host_with_its_address(view):
    view.change_member(3, address=Address("10.0.0.3", 7946))
    view.change_member(5, address=private(5, 2, local=Address("192.168.1.21", 7946)))
    view.set_status(4, Status.FAILED)
    view.node.streams.rejected_hosts.record(view._tick(), LAN.host)
    assert "key-mismatch" not in [entry["change"] for entry in (await explain(view, "n4"))["entries"]]
    view.reap(4)
    view.add_member(6, address=private(6, 2))
    view.remote_responders[6] = reporting()
    (note,) = (await status(view))["notes"]
    assert LAN.host in note
    assert "n4" not in note


async def test_healthy_cluster_with_shared_addresses_has_a_clean_status(view):
    answer = await status(view)
    assert (answer["findings"], answer["notes"]) == ([], [])


async def test_namesakes_at_one_address_are_told_apart(view):
    view.change_member(5, name="n4")
    (finding,) = (await status(view))["findings"]
    assert member_id(4) in finding["summary"]
    assert member_id(5) in finding["summary"]


@pytest.mark.parametrize(
    ("gateways", "responds", "expected"),
    [
        ((), False, ["no-gateway"]),
        ((3,), False, ["no-gateway"]),
        ((3, 2), False, ["member-unresponsive"]),
        ((), True, []),
    ],
)
async def test_silent_device_without_a_live_gateway(view, expiring, autojump_clock, gateways, responds, expected):
    view.set_status(3, Status.LEFT)
    view.change_member(4, address=private(4, *gateways))
    view.remote_responders[4] = reporting() if responds else None
    assert await findings(view) == [(kind, "warning", "n4") for kind in expected]


@pytest.mark.parametrize(("number", "kind"), [(2, "address-unreachable"), (4, "member-unresponsive")])
async def test_only_a_dialable_address_is_called_unreachable(view, expiring, autojump_clock, number, kind):
    for _ in range(3):
        view.set_status(number, Status.SUSPECT)
        regain(view, number)
    view.remote_responders[number] = None
    finding, *others = (await status(view))["findings"]
    assert (finding["kind"], others) == (kind, [])
    assert ("--dial-only" in finding["advice"]) == (number == 2)


async def test_device_reports_a_missing_link_only_after_a_while():
    view = MemoryNode(1, dial_only=True)
    wait_for_notice(view)
    assert await findings(view) == []
    view.add_member(2, capabilities=GATEWAY)
    assert await findings(view) == []
    wait_for_notice(view)
    assert await findings(view) == [("no-gateway", "critical", "n1")]
    view.node.uplinks.lost_at = view._tick()
    assert await findings(view) == []


async def test_device_whose_servers_are_down_blames_no_other_device():
    view = make_cluster(dial_only=True)
    lose(view, 2, 3, 4, 5)
    (finding,) = (await status(view))["findings"]
    assert (finding["kind"], finding["members"]) == ("no-gateway", ["n1"])
    assert "down or unreachable (n2 and n3)" in finding["summary"]
    assert "cannot tell" in finding["summary"]


async def test_device_says_that_no_server_offers_to_be_a_gateway():
    view = make_cluster(CAPABILITIES, dial_only=True)
    wait_for_notice(view)
    assert await findings(view) == [("no-gateway", "critical", "n1")]
    assert "n2 and n3" in (await status(view))["findings"][0]["summary"]


@pytest.mark.parametrize(
    ("reporter", "peer", "expected"), [(2, 4, []), (4, 2, [("tcp-blocked", "warning", "n2", "n4")])]
)
async def test_only_connections_from_a_device_test_its_path(view, reporter, peer, expected):
    view.remote_responders[reporter] = reporting(reach={member_id(peer): "udp_only"})
    assert await findings(view) == expected


@pytest.mark.parametrize(
    ("address", "port", "has_advertise", "is_reported"),
    [
        ("", 80, False, True),
        (LAN.host, 80, False, True),
        ("0.0.0.0", 80, False, True),
        ("127.0.0.1", 80, True, True),
        ("localhost", 80, False, True),
        ("", 80, True, False),
        ("", 0, False, False),
        ("10.8.0.4", 80, False, False),
        ("203.0.113.4", 80, False, False),
        ("camera.example", 80, False, False),
    ],
)
async def test_service_at_an_address_of_a_device(view, address, port, has_advertise, is_reported):
    view.remote_responders[4] = reporting(has_advertise=has_advertise)
    for name in ("n3", "n4"):
        view.add_remote(name, Service("camera", "camera", address=address, port=port))
    assert await findings(view) == [("service-unreachable", "warning", "n4", "camera")] * is_reported


async def test_datacenter_for_a_site_ends_the_warning_about_its_services(view):
    view.add_remote("n4", Service("camera", "camera", port=80))
    assert len(await findings(view)) == 1
    for number in (4, 5):
        view.change_member(number, datacenter="shop")
    assert await findings(view) == []


async def test_service_of_a_device_is_reachable_in_a_cluster_on_one_machine(view):
    view.change_member(4, address=private(4, 2, local=Address("127.0.0.1", 7000)))
    view.add_remote("n4", Service("camera", "camera", port=80))
    assert await findings(view) == []


async def test_unreachable_service_is_not_named_without_its_scope(view):
    view.add_remote("n4", Service("camera", "camera", port=80))
    headers = {"Authorization": f"Bearer {token_of(Scope.NODE_READ)}"}
    assert (await fetch_app(make_app(view, acl=True), "GET", PATH, headers=headers)).json["findings"] == []


@pytest.mark.parametrize("has_first_record", [True, False])
async def test_record_that_names_gateways_may_overtake_the_facts_of_a_new_device(has_first_record):
    view = MemoryNode(3)
    with mock.patch.object(view, "receive", view.receive if has_first_record else mock.Mock()):
        view.add_member(4, address=private(4), capabilities=CAPABILITIES | COUNTS_FACTS)
    view._records[4]["fact_version"] = CREATED_AT + 10
    view.change_member(4, address=private(4, 2))
    assert not view.node.is_partial
    view.set_status(4, Status.SUSPECT)  # its facts may never come
    assert view.node.is_partial
