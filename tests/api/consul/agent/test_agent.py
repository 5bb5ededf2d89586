"""Consul's agent routes: self, members, join, force-leave, leave, metrics, reload."""

import json
import re
from collections import defaultdict
from dataclasses import replace
from pathlib import Path
from unittest.mock import DEFAULT, AsyncMock

import pytest

from shoal.api.consul.agent.member import RESERVED_TAGS
from shoal.node.version import VERSION
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from tests.api.http_client import ADMIN, fetch_app, fetch_consul, make_consul_app
from tests.api.memory_node import (
    MemoryNode,
    place,
)
from tests.api.observe import count_calls, status_of

PAGE_CONFIG_KEYS = {
    *("Bootstrap", "Server", "Datacenter", "DataDir", "DNSRecursor", "DNSRecursors", "Domain", "LogLevel", "NodeName"),
    *("ClientAddr", "BindAddr", "AdvertiseAddr", "Ports", "LeaveOnTerm", "SkipLeaveOnInt", "StatsiteAddr", "Protocol"),
    *("EnableDebug", "VerifyIncoming", "VerifyOutgoing", "CAFile", "CertFile", "KeyFile", "StartJoin", "UiDir"),
    *("PidFile", "EnableSyslog", "RejoinAfterLeave"),
}
LATER_CONFIG_KEYS = {"Datacenter", "NodeName", "NodeID", "Revision", "Server", "Version"}
MEMBER_KEYS = {
    *("Name", "Addr", "Port", "Tags", "Status"),
    *("ProtocolMin", "ProtocolMax", "ProtocolCur", "DelegateMin", "DelegateMax", "DelegateCur"),
}


@pytest.mark.usefixtures("direct_asgi")
async def test_self_has_the_keys_of_every_consul_version() -> None:
    """/v1/agent/self has the whole configuration of 0.7, the six keys of later versions, and what clients compare."""
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/self")
    assert set(answer.json) == {"Config", "Coord", "DebugConfig", "Member", "Meta", "Stats"}
    config = answer.json["Config"]
    assert set(config) >= PAGE_CONFIG_KEYS | LATER_CONFIG_KEYS
    assert set(config["Ports"]) >= {"DNS", "HTTP", "RPC", "SerfLan", "SerfWan", "Server"}
    assert config["Datacenter"] == "dc1"
    assert (config["NodeName"], config["ClientAddr"], config["Ports"]["HTTP"]) == ("n1", "127.0.0.1", 4646)
    assert answer.json["Meta"] == {"rack": "r1", "shoal-version": VERSION}
    assert answer.json["Stats"]["consul"]["leader_addr"] == "127.0.0.1:4647"
    assert answer.json["Stats"]["consul"]["leader"] == "true"
    assert all(isinstance(value, str) for group in answer.json["Stats"].values() for value in group.values())


async def test_self_reports_the_emulated_consul_version() -> None:
    """Clients depend on the Consul version, so Shoal's own is reported separately."""
    found = (await fetch_consul(MemoryNode(), "GET", "/v1/agent/self")).json
    assert (found["Config"]["Version"], found["Config"]["Revision"]) == ("1.8.7", VERSION)
    assert found["Stats"]["build"] == {"prerelease": "", "revision": VERSION, "version": "1.8.7"}
    assert found["Stats"]["shoal"] == {"version": VERSION}
    for member in (await fetch_consul(MemoryNode(), "GET", "/v1/agent/members")).json:
        assert (member["Tags"]["build"], member["Tags"]["shoal-version"]) == ("1.8.7:", VERSION)


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/v1/agent/members", "/v1/agent/members?wan=1"])
async def test_user_tags_do_not_override_consul_tags(path: str) -> None:
    """The user's value appears in the node's metadata instead."""
    forged = dict.fromkeys((*RESERVED_TAGS, "sl_alpha", "ft_fs"), "forged")
    del forged["dc"]  # the node itself rejects it
    plain, tagged = MemoryNode(), MemoryNode(tags={**forged, "rack": "r1"})
    tagged.change_member(2, tags={**forged, "rack": "r2"})
    wanted = (await fetch_consul(plain, "GET", path)).json
    assert (await fetch_consul(tagged, "GET", path)).json == wanted
    assert set(wanted[0]["Tags"]) - {"rack"} <= RESERVED_TAGS
    meta = (await fetch_consul(tagged, "GET", "/v1/catalog/node/n2")).json["Node"]["Meta"]
    assert meta == {"consul-network-segment": "", **forged, "rack": "r2"}
    found = (await fetch_consul(tagged, "GET", "/v1/agent/self")).json["Meta"]
    assert found == {**forged, "rack": "r1", "shoal-version": VERSION}


async def test_self_agrees_with_the_member_list_and_the_catalog() -> None:
    view = MemoryNode()
    me = (await fetch_consul(view, "GET", "/v1/agent/self")).json
    assert me["Member"] in (await fetch_consul(view, "GET", "/v1/agent/members")).json
    nodes = (await fetch_consul(view, "GET", "/v1/catalog/nodes")).json
    assert me["Config"]["NodeID"] == nodes[0]["ID"] == me["Member"]["Tags"]["id"]


async def test_self_coordinate_has_eight_dimensions_or_is_null(monkeypatch: pytest.MonkeyPatch) -> None:
    view = MemoryNode()
    monkeypatch.setattr(type(view.node.engine), "coordinate", place(0.5, height=0.25, adjustment=-0.125))
    coordinate = (await fetch_consul(view, "GET", "/v1/agent/self")).json["Coord"]
    assert coordinate == {"Vec": [0.5, 0, 0, 0, 0, 0, 0, 0], "Error": 1.5, "Adjustment": -0.125, "Height": 0.25}
    monkeypatch.setattr(type(view.node.engine), "coordinate", None)
    assert (await fetch_consul(view, "GET", "/v1/agent/self")).json["Coord"] is None


async def test_self_exposes_no_secrets() -> None:
    text = (await fetch_consul(MemoryNode(), "GET", "/v1/agent/self", headers=ADMIN)).text
    assert "Token" not in text
    assert "Encrypt" not in text
    assert ADMIN["Authorization"].split()[1] not in text


async def test_members_have_a_numeric_status_and_include_left_members() -> None:
    view = MemoryNode(5)
    view.set_status(2, Status.SUSPECT)
    view.set_status(3, Status.FAILED)
    view.set_status(4, Status.LEFT)
    members = (await fetch_consul(view, "GET", "/v1/agent/members")).json
    assert [member["Status"] for member in members] == [1, 1, 4, 3, 1]
    assert all(set(member) == MEMBER_KEYS for member in members)
    assert [member["Name"] for member in members] == ["n1", "n2", "n3", "n4", "n5"]
    tags = members[0]["Tags"]
    assert {"role": "consul", "dc": "dc1", "vsn": "1", "port": "4647", "bootstrap": "1", "rack": "r1"}.items() <= (
        tags.items()
    )
    assert "bootstrap" not in members[1]["Tags"]


async def test_suspect_is_alive_unless_it_was_never_seen_alive() -> None:
    view = MemoryNode(2)
    view.add_member(3, accused=True)
    assert [member["Status"] for member in (await fetch_consul(view, "GET", "/v1/agent/members")).json] == [1, 1, 4]


async def test_node_is_leaving_between_its_announcement_and_its_exit(monkeypatch: pytest.MonkeyPatch) -> None:
    view = MemoryNode()
    monkeypatch.setattr(MemoryNode, "is_leaving", True)
    assert (await fetch_consul(view, "GET", "/v1/agent/members")).json[0]["Status"] == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "name"), [("?wan=1", "n1.dc1"), ("?wan=false", "n1.dc1"), ("?wan", "n1"), ("?wan=", "n1"), ("", "n1")]
)
async def test_wan_members_have_a_datacenter_suffix(query: str, name: str) -> None:
    """Any nonempty value of `wan` selects the WAN form."""
    assert (await fetch_consul(MemoryNode(), "GET", f"/v1/agent/members{query}")).json[0]["Name"] == name


@pytest.mark.slow
async def test_members_segment() -> None:
    """There are no segments, and a request for all of them lists every member."""
    assert (await fetch_consul(MemoryNode(), "GET", "/v1/agent/members?segment=_all")).status == 200
    assert (await fetch_consul(MemoryNode(), "GET", "/v1/agent/members?segment=alpha")).status == 500


async def test_members_are_encoded_once_per_change() -> None:
    view = MemoryNode()
    app, listings = make_consul_app(view), count_calls(view.members, "all")
    for _ in range(3):
        await fetch_app(app, "GET", "/v1/agent/members")
    assert len(listings) == 1
    view.set_status(2, Status.FAILED)
    assert (await fetch_app(app, "GET", "/v1/agent/members")).json[1]["Status"] == 4
    assert len(listings) == 2


async def test_members_filter() -> None:
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/members?filter=Name%20==%20%22n2%22%20and%20Status==1")
    assert [member["Name"] for member in answer.json] == ["n2"]


@pytest.mark.parametrize("method", ["GET", "PUT"])
async def test_join(method: str) -> None:
    """A join is 200 with an empty body; colons and slashes in the address need no escapes."""
    view = MemoryNode()
    answer = await fetch_consul(view, method, "/v1/agent/join/127.0.0.1:4650?wan=1")
    assert (answer.status, answer.body) == (200, b"")
    assert status_of(view, 4) is Status.ALIVE


async def test_failed_join_returns_500_with_the_reason() -> None:
    answer = await fetch_consul(MemoryNode(), "PUT", "/v1/agent/join/10.9.9.9")
    assert answer.status == 500
    assert answer.text.startswith("1 error occurred: * Failed to join 10.9.9.9: ")
    assert answer.headers["content-type"].startswith("text/plain")


@pytest.mark.parametrize("method", ["GET", "PUT"])
@pytest.mark.parametrize("node", ["n2", "n2.global", "nobody"])
async def test_force_leave(method: str, node: str) -> None:
    """force-leave is always 200, also for an unknown node; `prune` needs no value."""
    view = MemoryNode()
    view.set_status(2, Status.FAILED)
    answer = await fetch_consul(view, method, f"/v1/agent/force-leave/{node}?prune")
    assert (answer.status, answer.body) == (200, b"")
    assert status_of(view, 2) is (Status.FAILED if node == "nobody" else None)


@pytest.mark.parametrize(
    ("query", "is_pruned"),
    [
        ("", False),
        ("?prune", True),
        ("?prune&x=1", True),
        ("?prune=1", True),
        ("?prune=x", True),
        ("?prune=", False),
        ("?x&prune=&y", False),
        ("?prune=false", False),
        ("?prune=0", False),
        ("?pruned", False),
    ],
)
async def test_force_leave_prunes_on_demand(query: str, is_pruned: bool) -> None:
    """`prune` needs no value; `prune=` and false values do not prune."""
    view = MemoryNode()
    view.set_status(2, Status.FAILED)
    assert (await fetch_consul(view, "PUT", f"/v1/agent/force-leave/n2{query}")).status == 200
    assert status_of(view, 2) is (None if is_pruned else Status.LEFT)


@pytest.mark.parametrize(
    ("query", "third", "evicted"), [("?wan=1", "n3", 2), ("", "n3", 2), ("?wan=1", "n2.dc1", 2), ("", "n2.dc1", 3)]
)
async def test_force_leave_accepts_a_wan_name(query: str, third: str, evicted: int) -> None:
    """Without `wan`, an exact match takes precedence over name.datacenter."""
    view = MemoryNode()
    view.change_member(3, name=third)
    for number in (2, 3):
        view.set_status(number, Status.FAILED)
    await fetch_consul(view, "PUT", f"/v1/agent/force-leave/n2.dc1{query}")
    assert [number for number in (2, 3) if status_of(view, number) is Status.LEFT] == [evicted]


async def test_metrics_in_json_and_prometheus_format() -> None:
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/metrics")
    assert set(answer.json) == {"Timestamp", "Gauges", "Points", "Counters", "Samples"}
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/metrics?format=prometheus")
    assert answer.headers["content-type"].startswith("text/plain; version=0.0.4")
    assert 'shoal_members{status="alive"} 3.0' in answer.text


async def test_reload_succeeds_or_returns_500_with_the_reason() -> None:
    view = MemoryNode()
    view._reload = reload = AsyncMock(side_effect=[DEFAULT, InvalidRequest("log_level: 'loud' is not debug")])
    answer = await fetch_consul(view, "PUT", "/v1/agent/reload")
    assert (answer.status, answer.body, reload.await_count) == (200, b"", 1)
    answer = await fetch_consul(view, "PUT", "/v1/agent/reload")
    assert (answer.status, answer.text) == (500, "log_level: 'loud' is not debug")


async def test_agent_token_update_is_rejected() -> None:
    """It is 401 without ACLs, and unsupported with them because an agent needs no token."""
    answer = await fetch_consul(MemoryNode(), "PUT", "/v1/agent/token/default", {"Token": "x"})
    assert (answer.status, answer.text) == (401, "ACL support disabled")
    answer = await fetch_consul(MemoryNode(), "PUT", "/v1/agent/token/default", {"Token": "x"}, ADMIN, acl=True)
    assert answer.status == 404
    assert answer.text.startswith('Token "default" is unknown: Shoal agents do not call servers')


@pytest.mark.slow
async def test_root_and_unknown_paths() -> None:
    """The root identifies the API. An unknown path is 404 with a message and the index header that clients read."""
    assert (await fetch_consul(MemoryNode(), "GET", "/")).text == "Consul Agent"
    for path in ("/v1/jobs", "/v1/catalog/nodes/", "/v1/agent", "/x"):
        answer = await fetch_consul(MemoryNode(), "GET", path)
        assert (answer.status, answer.text.startswith(("no such path", "Shoal runs no jobs"))) == (404, True)
        assert int(answer.headers["x-consul-index"]) > 0


@pytest.mark.parametrize(
    "path",
    [
        *("/v1/agent/join", "/v1/catalog/service", "/v1/agent/check/pass"),
        *("/v1/agent/service/maintenance", "/v1/agent/service/deregister"),  # no IDs of services
    ],
)
async def test_prefix_without_slash_is_redirected_with_its_query(path: str) -> None:
    answer = await fetch_consul(MemoryNode(), "PUT", f"{path}?wan=1&x=%20")
    assert (answer.status, answer.headers["location"]) == (301, f"{path}/?wan=1&x=%20")
    assert ("Nomad's API is not served" in answer.text) is (path == "/v1/agent/join")


async def test_wrong_method_is_rejected_with_the_allowed_methods() -> None:
    """OPTIONS lists them too, and only the root accepts HEAD."""
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/service/register")
    assert (answer.status, answer.text, answer.headers["allow"]) == (405, "method GET not allowed", "OPTIONS,PUT")
    answer = await fetch_consul(MemoryNode(), "OPTIONS", "/v1/agent/join/x")
    assert (answer.status, answer.body, answer.headers["allow"]) == (200, b"", "OPTIONS,GET,PUT")
    assert (await fetch_consul(MemoryNode(), "HEAD", "/v1/agent/self")).status == 405
    assert (await fetch_consul(MemoryNode(), "HEAD", "/livez")).status == 200


@pytest.mark.parametrize("query", ["?pretty", "?pretty=1", "?pretty=0"])
@pytest.mark.parametrize("path", ["self", "members", "services", "checks", "metrics"])
async def test_pretty_indents_with_or_without_a_value(path: str, query: str) -> None:
    view = MemoryNode()
    plain = await fetch_consul(view, "GET", f"/v1/agent/{path}")
    pretty = await fetch_consul(view, "GET", f"/v1/agent/{path}{query}")
    assert (b"\n    " in pretty.body) == (len(plain.json) > 0)
    assert pretty.body.endswith(b"\n")
    if path in ("members", "services", "checks"):
        assert json.loads(pretty.body) == plain.json


async def test_native_routes_are_served_with_their_own_errors() -> None:
    assert (await fetch_consul(MemoryNode(), "GET", "/v1/cluster/members")).json["members"]
    answer = await fetch_consul(MemoryNode(), "POST", "/v1/cluster/members")
    assert (answer.status, answer.json["code"]) == (405, "INVALID_METHOD")


@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS", "PUT", "POST", "DELETE"])
async def test_root_accepts_every_method(method: str) -> None:
    """Consul does too, and load balancers send HEAD."""
    answer = await fetch_consul(MemoryNode(), method, "/")
    assert (answer.status, answer.headers["content-type"]) == (200, "text/plain; charset=utf-8")
    assert answer.text == "Consul Agent"  # the server omits the body of the response to a HEAD


async def test_self_has_the_profiling_key_that_consul_debug_needs() -> None:
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/self")
    assert answer.json["DebugConfig"]["EnableDebug"] is False


@pytest.mark.usefixtures("direct_asgi")
async def test_self_reports_its_listen_addresses() -> None:
    """DebugConfig has the addresses of gossip and HTTP, which Go programs read."""
    view = MemoryNode()
    config = view.config
    debug = (await fetch_consul(view, "GET", "/v1/agent/self")).json["DebugConfig"]
    assert debug["SerfAdvertiseAddrLAN"] == f"tcp://{config.advertise}"
    assert debug["SerfBindAddrLAN"] == f"tcp://{config.bind}"
    assert (debug["AdvertiseAddrLAN"], debug["SerfPortLAN"]) == (config.advertise.host, config.advertise.port)
    assert (debug["HTTPAddrs"], debug["HTTPPort"]) == (["tcp://127.0.0.1:4646"], 4646)
    assert (debug["HTTPSAddrs"], debug["HTTPSPort"]) == ([], -1)


@pytest.mark.parametrize(
    ("dns", "port", "urls"),
    [
        ("off", -1, []),
        (
            "10.0.0.1:53,[::1]:8600",
            53,
            ["tcp://10.0.0.1:53", "tcp://[::1]:8600", "udp://10.0.0.1:53", "udp://[::1]:8600"],
        ),
    ],
)
async def test_self_has_the_keys_that_nomad_fingerprints(dns: str, port: int, urls: list[str]) -> None:
    view = MemoryNode()
    view.dns = view.config.replace(dns=dns).dns
    debug = (await fetch_consul(view, "GET", "/v1/agent/self")).json["DebugConfig"]
    assert (debug["DNSPort"], debug["DNSAddrs"]) == (port, urls)
    assert (debug["GRPCPort"], debug["ConnectEnabled"]) == (-1, False)


@pytest.mark.usefixtures("direct_asgi")
async def test_self_reports_only_an_https_port_under_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    view = MemoryNode()
    view.node.config = replace(view.node.config, http_tls_cert=Path("a.pem"), http_tls_key=Path("a.key"))
    answer = (await fetch_consul(view, "GET", "/v1/agent/self")).json
    config, debug = answer["Config"], answer["DebugConfig"]
    assert (config["Ports"]["HTTP"], config["Ports"]["HTTPS"]) == (debug["HTTPPort"], debug["HTTPSPort"]) == (-1, 4646)
    assert (config["CertFile"], config["KeyFile"], config["CAFile"]) == ("a.pem", "a.key", "")
    assert (debug["HTTPAddrs"], debug["HTTPSAddrs"]) == ([], ["tcp://127.0.0.1:4646"])


@pytest.mark.parametrize("name", ["alloc_bytes", "sys_bytes", "num_goroutines"])
async def test_metrics_include_go_runtime_gauges(name: str) -> None:
    """Dashboards look for them by name."""
    gauges = (await fetch_consul(MemoryNode(), "GET", "/v1/agent/metrics")).json["Gauges"]
    (value,) = [gauge["Value"] for gauge in gauges if gauge["Name"] == f"consul.runtime.{name}"]
    assert value > 0


@pytest.mark.slow
async def test_head_is_405_and_options_lists_the_allowed_methods() -> None:
    app = make_consul_app(MemoryNode())
    methods = defaultdict[str, set[str]](set)
    for rule in app.url_map.iter_rules():
        if app.view_functions[rule.endpoint].__module__.startswith("shoal.api.consul.") and rule.rule != "/":
            methods[re.sub("<[^>]+>", "x", rule.rule)] |= rule.methods or set()
    assert len(methods) > 30
    for path, allowed in methods.items():
        head = await fetch_app(app, "HEAD", path)
        assert (head.status, head.text) == (405, "method HEAD not allowed"), path
        options = await fetch_app(app, "OPTIONS", path)
        assert (options.status, options.body) == (200, b""), path
        assert options.headers["allow"] == head.headers["allow"] == ",".join(["OPTIONS", *sorted(allowed)])
