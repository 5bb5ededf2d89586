"""Consul's routes of the agent itself: self, members, join, force-leave, leave, metrics, reload."""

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
async def test_self_has_the_keys_of_every_age() -> None:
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


async def test_self_names_the_version_that_is_spoken() -> None:
    """/v1/agent/self names the version of Consul that is implemented, which programs depend on, beside Shoal's own."""
    found = (await fetch_consul(MemoryNode(), "GET", "/v1/agent/self")).json
    assert (found["Config"]["Version"], found["Config"]["Revision"]) == ("1.8.7", VERSION)
    assert found["Stats"]["build"] == {"prerelease": "", "revision": VERSION, "version": "1.8.7"}
    assert found["Stats"]["shoal"] == {"version": VERSION}
    for member in (await fetch_consul(MemoryNode(), "GET", "/v1/agent/members")).json:
        assert (member["Tags"]["build"], member["Tags"]["shoal-version"]) == ("1.8.7:", VERSION)


@pytest.mark.parametrize("path", ["/v1/agent/members", "/v1/agent/members?wan=1"])
async def test_member_tags_of_the_dialect_are_its_own(path: str) -> None:
    """A user's tag with a name of Consul's agents does not replace theirs; it is in the node's metadata."""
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


async def test_self_member_is_on_the_list() -> None:
    """/v1/agent/self shows the member as the list does, and the node's id as the catalog does."""
    view = MemoryNode()
    me = (await fetch_consul(view, "GET", "/v1/agent/self")).json
    assert me["Member"] in (await fetch_consul(view, "GET", "/v1/agent/members")).json
    nodes = (await fetch_consul(view, "GET", "/v1/catalog/nodes")).json
    assert me["Config"]["NodeID"] == nodes[0]["ID"] == me["Member"]["Tags"]["id"]


async def test_self_coordinate(monkeypatch: pytest.MonkeyPatch) -> None:
    """A coordinate has eight numbers; without one it is null."""
    view = MemoryNode()
    monkeypatch.setattr(type(view.node.engine), "coordinate", place(0.5, height=0.25, adjustment=-0.125))
    coordinate = (await fetch_consul(view, "GET", "/v1/agent/self")).json["Coord"]
    assert coordinate == {"Vec": [0.5, 0, 0, 0, 0, 0, 0, 0], "Error": 1.5, "Adjustment": -0.125, "Height": 0.25}
    monkeypatch.setattr(type(view.node.engine), "coordinate", None)
    assert (await fetch_consul(view, "GET", "/v1/agent/self")).json["Coord"] is None


async def test_self_has_no_secret() -> None:
    """/v1/agent/self has no key named after a token or an encryption key, and no token's secret."""
    text = (await fetch_consul(MemoryNode(), "GET", "/v1/agent/self", headers=ADMIN)).text
    assert "Token" not in text
    assert "Encrypt" not in text
    assert ADMIN["Authorization"].split()[1] not in text


async def test_members_shape_and_status() -> None:
    """/v1/agent/members is a list whose status is a number, and members that have left are on it."""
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


async def test_members_accused_before_this_node_met_them_are_failed() -> None:
    """A suspect is alive to Consul's clients, unless this node has never found it alive."""
    view = MemoryNode(2)
    view.add_member(3, accused=True)
    assert [member["Status"] for member in (await fetch_consul(view, "GET", "/v1/agent/members")).json] == [1, 1, 4]


async def test_members_leaving(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that has announced its leave and still runs has the status leaving."""
    view = MemoryNode()
    monkeypatch.setattr(MemoryNode, "is_leaving", True)
    assert (await fetch_consul(view, "GET", "/v1/agent/members")).json[0]["Status"] == 2


@pytest.mark.parametrize(
    ("query", "name"), [("?wan=1", "n1.dc1"), ("?wan=false", "n1.dc1"), ("?wan", "n1"), ("?wan=", "n1"), ("", "n1")]
)
async def test_members_of_the_wide_area(query: str, name: str) -> None:
    """With any value of `wan` the names end in the data centre; without a value it is the local area."""
    assert (await fetch_consul(MemoryNode(), "GET", f"/v1/agent/members{query}")).json[0]["Name"] == name


async def test_members_segment() -> None:
    """There are no segments, and a request for all of them lists every member."""
    assert (await fetch_consul(MemoryNode(), "GET", "/v1/agent/members?segment=_all")).status == 200
    assert (await fetch_consul(MemoryNode(), "GET", "/v1/agent/members?segment=alpha")).status == 500


async def test_members_are_encoded_once_per_change() -> None:
    """The same bytes are returned until the list changes."""
    view = MemoryNode()
    app, listings = make_consul_app(view), count_calls(view.members, "all")
    for _ in range(3):
        await fetch_app(app, "GET", "/v1/agent/members")
    assert len(listings) == 1
    view.set_status(2, Status.FAILED)
    assert (await fetch_app(app, "GET", "/v1/agent/members")).json[1]["Status"] == 4
    assert len(listings) == 2


async def test_members_filter() -> None:
    """A filter selects members."""
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/members?filter=Name%20==%20%22n2%22%20and%20Status==1")
    assert [member["Name"] for member in answer.json] == ["n2"]


@pytest.mark.parametrize("method", ["GET", "PUT"])
async def test_join(method: str) -> None:
    """A join is 200 with an empty body; colons and slashes in the address need no escapes."""
    view = MemoryNode()
    answer = await fetch_consul(view, method, "/v1/agent/join/127.0.0.1:4650?wan=1")
    assert (answer.status, answer.body) == (200, b"")
    assert status_of(view, 4) is Status.ALIVE


async def test_join_failure_has_the_reason() -> None:
    """A join that fails is 500 with the reason."""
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
async def test_force_leave_by_the_name_of_the_wide_area(query: str, third: str, evicted: int) -> None:
    """force-leave takes a name with the data centre behind it; without `wan` a member of that very name comes first."""
    view = MemoryNode()
    view.change_member(3, name=third)
    for number in (2, 3):
        view.set_status(number, Status.FAILED)
    await fetch_consul(view, "PUT", f"/v1/agent/force-leave/n2.dc1{query}")
    assert [number for number in (2, 3) if status_of(view, number) is Status.LEFT] == [evicted]


async def test_metrics() -> None:
    """Metrics are JSON with five keys, or Prometheus' text."""
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/metrics")
    assert set(answer.json) == {"Timestamp", "Gauges", "Points", "Counters", "Samples"}
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/metrics?format=prometheus")
    assert answer.headers["content-type"].startswith("text/plain; version=0.0.4")
    assert 'shoal_members{status="alive"} 3.0' in answer.text


async def test_reload() -> None:
    """A reload reads the configuration again; one that is refused is answered 500 with the reason."""
    view = MemoryNode()
    view._reload = reload = AsyncMock(side_effect=[DEFAULT, InvalidRequest("log_level: 'loud' is not debug")])
    answer = await fetch_consul(view, "PUT", "/v1/agent/reload")
    assert (answer.status, answer.body, reload.await_count) == (200, b"", 1)
    answer = await fetch_consul(view, "PUT", "/v1/agent/reload")
    assert (answer.status, answer.text) == (500, "log_level: 'loud' is not debug")


async def test_token_update() -> None:
    """Setting a token is 401 without access control lists; with them it is refused, as an agent needs none."""
    answer = await fetch_consul(MemoryNode(), "PUT", "/v1/agent/token/default", {"Token": "x"})
    assert (answer.status, answer.text) == (401, "ACL support disabled")
    answer = await fetch_consul(MemoryNode(), "PUT", "/v1/agent/token/default", {"Token": "x"}, ADMIN, acl=True)
    assert answer.status == 404
    assert answer.text.startswith('Token "default" is unknown: an agent here asks nobody')


async def test_root_and_unknown_paths() -> None:
    """The root names the dialect; an unknown path is 404 with a sentence and the index that clients read."""
    assert (await fetch_consul(MemoryNode(), "GET", "/")).text == "Consul Agent"
    for path in ("/v1/jobs", "/v1/catalog/nodes/", "/v1/agent", "/x"):
        answer = await fetch_consul(MemoryNode(), "GET", path)
        assert (answer.status, answer.text.startswith(("there is no", "no jobs run here"))) == (404, True)
        assert int(answer.headers["x-consul-index"]) > 0


@pytest.mark.parametrize(
    "path",
    [
        *("/v1/agent/join", "/v1/catalog/service", "/v1/agent/check/pass"),
        *("/v1/agent/service/maintenance", "/v1/agent/service/deregister"),  # no ids of services
    ],
)
async def test_prefix_without_slash_is_redirected(path: str) -> None:
    """A prefix without its slash is redirected (301) to the path with it, the query kept."""
    answer = await fetch_consul(MemoryNode(), "PUT", f"{path}?wan=1&x=%20")
    assert (answer.status, answer.headers["location"]) == (301, f"{path}/?wan=1&x=%20")
    assert ("this is Nomad's API" in answer.text) is (path == "/v1/agent/join")


async def test_methods() -> None:
    """A wrong method is refused with the allowed ones; OPTIONS lists them; only the root answers HEAD."""
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/service/register")
    assert (answer.status, answer.text, answer.headers["allow"]) == (405, "method GET not allowed", "OPTIONS,PUT")
    answer = await fetch_consul(MemoryNode(), "OPTIONS", "/v1/agent/join/x")
    assert (answer.status, answer.body, answer.headers["allow"]) == (200, b"", "OPTIONS,GET,PUT")
    assert (await fetch_consul(MemoryNode(), "HEAD", "/v1/agent/self")).status == 405
    assert (await fetch_consul(MemoryNode(), "HEAD", "/livez")).status == 200


@pytest.mark.parametrize("query", ["?pretty", "?pretty=1", "?pretty=0"])
@pytest.mark.parametrize("path", ["self", "members", "services", "checks", "metrics"])
async def test_pretty(path: str, query: str) -> None:
    """`pretty` indents with any value, and without one; a newline ends the answer."""
    view = MemoryNode()
    plain = await fetch_consul(view, "GET", f"/v1/agent/{path}")
    pretty = await fetch_consul(view, "GET", f"/v1/agent/{path}{query}")
    assert (b"\n    " in pretty.body) == (len(plain.json) > 0)
    assert pretty.body.endswith(b"\n")
    if path in ("members", "services", "checks"):
        assert json.loads(pretty.body) == plain.json


async def test_native_routes_are_served_here_too() -> None:
    """The native routes answer on this listener too, with their own refusals."""
    assert (await fetch_consul(MemoryNode(), "GET", "/v1/cluster/members")).json["members"]
    answer = await fetch_consul(MemoryNode(), "POST", "/v1/cluster/members")
    assert (answer.status, answer.json["code"]) == (405, "INVALID_METHOD")


@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS", "PUT", "POST", "DELETE"])
async def test_root_answers_every_method(method: str) -> None:
    """The root answers every method, as in Consul: load balancers send HEAD."""
    answer = await fetch_consul(MemoryNode(), method, "/")
    assert (answer.status, answer.headers["content-type"]) == (200, "text/plain; charset=utf-8")
    assert answer.text == "Consul Agent"  # the server omits the body of the answer to a HEAD


async def test_self_lets_consul_debug_begin() -> None:
    """/v1/agent/self has the key about profiles that `consul debug` needs."""
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/self")
    assert answer.json["DebugConfig"]["EnableDebug"] is False


@pytest.mark.usefixtures("direct_asgi")
async def test_self_has_the_addresses_of_its_ports() -> None:
    """DebugConfig has the addresses of gossip and HTTP, which Go programs read."""
    view = MemoryNode()
    config = view.config
    debug = (await fetch_consul(view, "GET", "/v1/agent/self")).json["DebugConfig"]
    assert debug["SerfAdvertiseAddrLAN"] == f"tcp://{config.advertise}"
    assert debug["SerfBindAddrLAN"] == f"tcp://{config.bind}"
    assert (debug["AdvertiseAddrLAN"], debug["SerfPortLAN"]) == (config.advertise.host, config.advertise.port)
    assert (debug["HTTPAddrs"], debug["HTTPPort"]) == (["tcp://127.0.0.1:4646"], 4646)
    assert (debug["HTTPSAddrs"], debug["HTTPSPort"]) == ([], -1)


@pytest.mark.usefixtures("direct_asgi")
async def test_self_shows_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    """With a certificate the port is one of HTTPS, and there is none of HTTP."""
    view = MemoryNode()
    view.node.config = replace(view.node.config, http_tls_cert=Path("a.pem"), http_tls_key=Path("a.key"))
    answer = (await fetch_consul(view, "GET", "/v1/agent/self")).json
    config, debug = answer["Config"], answer["DebugConfig"]
    assert (config["Ports"]["HTTP"], config["Ports"]["HTTPS"]) == (debug["HTTPPort"], debug["HTTPSPort"]) == (-1, 4646)
    assert (config["CertFile"], config["KeyFile"], config["CAFile"]) == ("a.pem", "a.key", "")
    assert (debug["HTTPAddrs"], debug["HTTPSAddrs"]) == ([], ["tcp://127.0.0.1:4646"])


@pytest.mark.parametrize("name", ["alloc_bytes", "sys_bytes", "num_goroutines"])
async def test_metrics_have_gauges_of_the_runtime(name: str) -> None:
    """The metrics include gauges of Go's runtime, which dashboards look for by name."""
    gauges = (await fetch_consul(MemoryNode(), "GET", "/v1/agent/metrics")).json["Gauges"]
    (value,) = [gauge["Value"] for gauge in gauges if gauge["Name"] == f"consul.runtime.{name}"]
    assert value > 0


async def test_head_is_a_wrong_method_and_options_names_the_right_ones() -> None:
    """On each of Consul's routes HEAD is 405 and OPTIONS is 200; both list the allowed methods."""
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
