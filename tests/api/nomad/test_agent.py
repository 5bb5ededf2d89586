"""Nomad's agent API, route by route."""

from dataclasses import replace
from math import inf
from pathlib import Path
from typing import Any

import pytest

from shoal.api.facade.cluster import JoinReport
from shoal.api.facade.facade import Health
from shoal.api.facade.metric_types import Histogram, Metric, Sample
from shoal.api.facade.tokens import Scope
from shoal.api.http.responses import INTERNAL_ERROR
from shoal.node.version import VERSION
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from tests.api.http_client import fetch, fetch_app, make_app
from tests.api.memory_node import (
    MemoryNode,
    token_of,
    token_without,
)
from tests.api.observe import count_calls, snapshot, status_of

TEXT = "text/plain; charset=utf-8"

SAMPLE_CONFIG_KEYS = {
    *("Addresses", "AdvertiseAddrs", "BindAddr", "Client", "Consul", "DataDir", "Datacenter", "DevMode"),
    *("DisableAnonymousSignature", "DisableUpdateCheck", "EnableDebug", "EnableSyslog", "Files"),
    *("HTTPAPIResponseHeaders", "LeaveOnInt", "LeaveOnTerm", "LogLevel", "NodeName", "Ports", "Region", "Revision"),
    *("Server", "SyslogFacility", "TLSConfig", "Telemetry", "Vault", "Version", "VersionPrerelease"),
}


async def test_self_shape() -> None:
    """/v1/agent/self has the configuration, the member with eleven keys, and groups of text."""
    answer = (await fetch(MemoryNode(), "GET", "/v1/agent/self")).json
    assert set(answer) == {"config", "member", "stats"}
    assert set(answer["config"]) >= SAMPLE_CONFIG_KEYS
    assert len(answer["member"]) == 11
    assert set(answer["stats"]) >= {"runtime", "nomad", "raft", "client", "serf", "keyring"}
    assert all(isinstance(value, str) for group in answer["stats"].values() for value in group.values())


async def test_self_reports_the_actual_configuration() -> None:
    answer = (await fetch(MemoryNode(join=("127.0.0.1:4648",)), "GET", "/v1/agent/self")).json
    config: dict[str, Any] = answer["config"]
    assert config["NodeName"] == "n1"
    assert config["Ports"] == {"HTTP": 4646, "RPC": 4647, "Serf": 4647}
    assert config["Client"]["Servers"] == ["127.0.0.1:4647"]
    assert config["Server"]["StartJoin"] == ["127.0.0.1:4648"]
    assert config["LogLevel"] == "INFO"
    assert (config["Version"], config["VersionPrerelease"], config["Revision"]) == ("1.0.18", "", VERSION)
    assert config["Client"]["Meta"] == {"shoal-version": VERSION}
    assert answer["member"]["Tags"]["build"] == "1.0.18"
    assert answer["stats"]["shoal"] == {"version": VERSION}
    assert config["Vault"]["Token"] == config["Consul"]["Token"] == ""
    assert answer["stats"]["serf"]["members"] == "3"
    assert answer["stats"]["nomad"]["leader"] == "true"


async def test_self_uses_nomad_naming(monkeypatch: pytest.MonkeyPatch) -> None:
    """The node's ID is the NodeID of its services, and the architecture has its Go name."""
    view = MemoryNode()
    await view.services.register_service(Service("web", "web"), (), replace_checks=False, token_id="")
    own_id = (await fetch(view, "GET", "/v1/service/web")).json[0]["NodeID"]
    for machine, name in (("x86_64", "amd64"), ("aarch64", "arm64"), ("riscv64", "riscv64")):
        monkeypatch.setattr("platform.machine", lambda machine=machine: machine)
        stats = (await fetch(view, "GET", "/v1/agent/self")).json["stats"]
        assert (stats["client"]["node_id"], stats["runtime"]["arch"]) == (own_id, name)


async def test_self_shows_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    """The configuration has the paths of the certificates, and whether HTTP is encrypted."""
    view = MemoryNode()
    tls = (await fetch(view, "GET", "/v1/agent/self")).json["config"]["TLSConfig"]
    assert (tls["EnableHTTP"], tls["CertFile"], tls["KeyFile"], tls["CAFile"]) == (False, "", "", "")
    view.node.config = replace(
        view.node.config, http_tls_cert=Path("a.pem"), http_tls_key=Path("a.key"), http_tls_client_ca=Path("ca.pem")
    )
    tls = (await fetch(view, "GET", "/v1/agent/self")).json["config"]["TLSConfig"]
    assert (tls["EnableHTTP"], tls["CertFile"], tls["KeyFile"], tls["CAFile"]) == (True, "a.pem", "a.key", "ca.pem")


async def test_members_shape() -> None:
    """The members are in an object whose ServerName is the node's name without its region."""
    answer = await fetch(MemoryNode(), "GET", "/v1/agent/members")
    assert answer.headers["content-type"] == "application/json"
    assert set(answer.json) == {"ServerName", "ServerRegion", "ServerDC", "Members"}
    assert answer.json["ServerName"] == "n1"
    assert [member["Name"] for member in answer.json["Members"]] == ["n1.global", "n2.global", "n3.global"]


async def test_members_are_encoded_once_per_change() -> None:
    view = MemoryNode()
    app, listings = make_app(view), count_calls(view.members, "all")
    for target in ("/v1/agent/members", "/v1/agent/members?pretty") * 3:
        await fetch_app(app, "GET", target)
    assert len(listings) == 2  # plain and pretty
    view.set_status(2, Status.FAILED)
    changed = await fetch_app(app, "GET", "/v1/agent/members")
    assert changed.json["Members"][1]["Status"] == "failed"
    assert len(listings) == 3
    pretty = await fetch_app(app, "GET", "/v1/agent/members?pretty")
    assert pretty.json == changed.json
    assert len(listings) == 4


@pytest.mark.parametrize(
    ("query", "indented"), [("", False), ("?pretty", True), ("?pretty=yes", True), ("?pretty=0", False)]
)
@pytest.mark.parametrize("path", ["self", "members", "servers", "health"])
async def test_pretty(path: str, query: str, indented: bool) -> None:
    """Any value of `pretty` but 0 indents by four, and ends the response with a newline."""
    answer = await fetch(MemoryNode(), "GET", f"/v1/agent/{path}{query}")
    assert (b"\n    " in answer.body) is answer.body.endswith(b"\n") is indented


@pytest.mark.parametrize("path", ["members", "health"])
@pytest.mark.parametrize(
    ("query", "sentence"),
    [
        ("stale=perhaps", "Expect `true` or `false` for `stale`, got 'perhaps'"),
        ("wait=15", "Invalid wait time"),
        ("index=x", "Invalid index"),
        ("index=%ff", "invalid UTF-8 in query parameter index"),
    ],
)
async def test_malformed_query_options_return_a_plain_text_400(path: str, query: str, sentence: str) -> None:
    answer = await fetch(MemoryNode(), "GET", f"/v1/agent/{path}?{query}")
    assert (answer.status, answer.text, answer.headers["content-type"]) == (400, sentence, TEXT)


@pytest.mark.slow
@pytest.mark.parametrize("method", ["PUT", "POST"])
async def test_servers_replaced(method: str) -> None:
    """The given addresses replace the servers, which are listed in order; the response is empty."""
    view = MemoryNode()
    answer = await fetch(view, method, "/v1/agent/servers?address=127.0.0.1%3A4649&address=127.0.0.1:4648")
    assert (answer.status, answer.body) == (200, b"")
    assert (await fetch(view, "GET", "/v1/agent/servers")).json == ["127.0.0.1:4648", "127.0.0.1:4649"]


@pytest.mark.parametrize(
    ("query", "sentence"),
    [("", "missing server address"), ("?address=gone.example", "gone.example cannot be resolved")],
)
async def test_servers_are_kept_without_a_reachable_address(query: str, sentence: str) -> None:
    view = MemoryNode()
    answer = await fetch(view, "PUT", f"/v1/agent/servers{query}")
    assert answer.status == 400
    assert answer.text.startswith(sentence)
    assert (await fetch(view, "GET", "/v1/agent/servers")).json == ["127.0.0.1:4647"]


@pytest.mark.parametrize(
    ("query", "joined", "error"),
    [
        ("address=127.0.0.1:4650", 1, ""),
        ("address=127.0.0.1:4650&address=127.0.0.1:4650", 2, ""),
        ("address=127.0.0.1:4650&address=nope", 1, ""),
        ("address=127.0.0.1:1", 0, "127.0.0.1:1: connection refused"),
        ("address=", 0, "'' has no host"),
        ("address=a%20b", 0, "'a b' is not host:port"),
        ("address=a&address=b", 0, "2 errors occurred: * a cannot be resolved"),
    ],
)
async def test_join_counts(query: str, joined: int, error: str) -> None:
    """A join is always 200 with the number of joined addresses, and an error only when that is 0."""
    answer = await fetch(MemoryNode(), "POST", f"/v1/agent/join?{query}")
    assert answer.status == 200
    assert set(answer.json) == {"num_joined", "error"}
    assert answer.json["num_joined"] == joined
    assert error in answer.json["error"]
    assert bool(answer.json["error"]) is (joined == 0)


@pytest.mark.parametrize(
    ("other", "answer"),
    [
        ("127.0.0.1:4650", {"num_joined": 2, "error": "", "num_self": 1}),
        (
            "127.0.0.1:1",
            {
                "num_joined": 1,
                "error": "",
                "num_self": 1,
                "warning": "127.0.0.1:4647 is this node itself, and no other node was joined; "
                "127.0.0.1:1: connection refused",
            },
        ),
    ],
)
async def test_join_of_the_node_itself_counts(other: str, answer: dict[str, object]) -> None:
    """As in Nomad a join of the node itself counts; `num_self` is the number of these."""
    assert (await fetch(MemoryNode(), "POST", f"/v1/agent/join?address=127.0.0.1:4647&address={other}")).json == answer


async def test_join_without_an_address_returns_400() -> None:
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "PUT", "/v1/agent/join?addres=127.0.0.1")
    assert (answer.status, answer.text) == (400, "missing address to join")
    assert snapshot(view) == before


async def test_join_rejects_too_many_addresses() -> None:
    answer = await fetch(MemoryNode(), "POST", "/v1/agent/join?" + "&".join(["address=a"] * 65))
    assert (answer.status, answer.text) == (400, "too many addresses: 65 (the limit is 64)")


@pytest.mark.parametrize(
    ("is_leaving", "acl", "token", "status"),
    [
        (False, True, "", 200),
        (True, False, "", 200),
        (True, True, "", 403),
        (True, True, token_without(Scope.AGENT_WRITE), 403),
        (True, True, token_of(Scope.AGENT_WRITE), 200),
    ],
)
async def test_join_after_a_leave_requires_agent_write(is_leaving: bool, acl: bool, token: str, status: int) -> None:
    """This applies only under ACLs. Other joins need no scope."""
    view = MemoryNode()
    if is_leaving:
        view.set_status(1, Status.LEFT)
    headers = {"X-Nomad-Token": token} if token else {}
    answer = await fetch(view, "PUT", "/v1/agent/join?address=127.0.0.1:4648", headers, acl=acl)
    assert answer.status == status
    assert bool(view.dialed) == (status == 200)


async def test_hanging_join_responds_before_python_nomad_times_out(autojump_clock: object) -> None:
    view = MemoryNode()
    view.join_blocks = True
    answer = await fetch(view, "POST", "/v1/agent/join?address=127.0.0.1:4648")
    assert answer.json == {"num_joined": 0, "error": "no response within 4.5 s"}


async def test_failed_join_always_reports_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    view = MemoryNode()

    async def silent(addresses: object, timeout_s: float) -> JoinReport:
        return JoinReport(0)

    monkeypatch.setattr(view.cluster, "join", silent)
    answer = await fetch(view, "POST", "/v1/agent/join?address=127.0.0.1:4648")
    assert answer.json == {"num_joined": 0, "error": "no address responded"}


@pytest.mark.parametrize(
    ("query", "status"),
    [
        ("node=n2", Status.LEFT),
        ("node=n2.global&prune=true", None),
        ("node=nobody&prune=F", Status.FAILED),
        ("node=n2&prune=1&prune=0", None),
        ("node=n2&prune=", Status.LEFT),
        ("node=n2&prune", Status.LEFT),
    ],
)
async def test_force_leave(query: str, status: Status | None) -> None:
    """force-leave is 200 with an empty body, for an unknown node too."""
    view = MemoryNode()
    view.set_status(2, Status.FAILED)
    answer = await fetch(view, "POST", f"/v1/agent/force-leave?{query}")
    assert (answer.status, answer.body) == (200, b"")
    assert status_of(view, 2) is status


@pytest.mark.parametrize(
    ("query", "sentence"),
    [
        ("", "missing node to force leave"),
        ("node=", "missing node to force leave"),
        ("node=n2&prune=maybe", "invalid prune value"),
    ],
)
async def test_force_leave_rejects_malformed_arguments(query: str, sentence: str) -> None:
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "PUT", f"/v1/agent/force-leave?{query}")
    assert (answer.status, answer.text, snapshot(view)) == (400, sentence, before)


async def test_health_of_a_ready_node() -> None:
    """Client and server are healthy; an unknown type is an empty object."""
    view = MemoryNode()
    both = {"client": {"ok": True, "message": "ok"}, "server": {"ok": True, "message": "ok"}}
    assert (await fetch(view, "GET", "/v1/agent/health")).json == both
    assert (await fetch(view, "GET", "/v1/agent/health?type=client&type=server")).json == both
    assert (await fetch(view, "GET", "/v1/agent/health?type=server")).json == {"server": both["server"]}
    assert (await fetch(view, "GET", "/v1/agent/health?type=other")).json == {}


async def test_health_of_an_unready_node() -> None:
    """A node that is not ready is 500 with the reason in JSON; its client half is still healthy."""
    view = MemoryNode()
    view.health = lambda: Health(False, "no leader")
    answer = await fetch(view, "GET", "/v1/agent/health")
    assert answer.status == 500
    assert answer.json == {"client": {"ok": True, "message": "ok"}, "server": {"ok": False, "message": "no leader"}}
    assert (await fetch(view, "GET", "/v1/agent/health?type=client")).status == 200


async def test_health_with_warnings_is_ok() -> None:
    """Warnings are the message of a healthy server; the reason of an unhealthy one comes before them."""
    view = MemoryNode()
    view.health = lambda: Health(True, "", ("it expires", "it is full"))
    answer = await fetch(view, "GET", "/v1/agent/health?type=server")
    assert (answer.status, answer.json) == (200, {"server": {"ok": True, "message": "it expires; it is full"}})
    view.health = lambda: Health(False, "leaving", ("it expires",))
    assert (await fetch(view, "GET", "/v1/agent/health?type=server")).json["server"]["message"] == "leaving"


async def test_status_and_regions() -> None:
    """Leader and peers are gossip addresses of alive members, regions those of all members."""
    view = MemoryNode()
    view.set_status(3, Status.FAILED)
    assert (await fetch(view, "GET", "/v1/status/leader")).json == "127.0.0.1:4647"
    assert (await fetch(view, "GET", "/v1/status/peers")).json == ["127.0.0.1:4647", "127.0.0.1:4648"]
    assert (await fetch(view, "GET", "/v1/regions")).json == ["global"]


METRICS = (
    Metric("shoal_members", "", "gauge", (Sample(3.0, {"status": "alive"}),)),
    Metric("shoal_syncs_total", "", "counter", (Sample(5.0),)),
    Metric("shoal_probe_rtt_seconds", "", "histogram", (Histogram(((0.001, 2), (0.01, 3), (inf, 3)), 3, 0.007),)),
)


async def test_metrics_json() -> None:
    """Metrics in JSON have go-metrics' five keys, each metric in the list of its kind."""
    view = MemoryNode()
    view.metrics = lambda: METRICS
    answer = (await fetch(view, "GET", "/v1/metrics")).json
    assert set(answer) == {"Counters", "Gauges", "Points", "Samples", "Timestamp"}
    assert answer["Gauges"][0] == {"Labels": {"status": "alive"}, "Name": "shoal_members", "Value": 3.0}
    assert answer["Counters"][0]["Sum"] == 5.0
    sample = answer["Samples"][0]
    assert (sample["Count"], sample["Min"], sample["Max"]) == (3, 0.0, 0.01)


async def test_metrics_prometheus() -> None:
    """`format=prometheus` selects Prometheus' text, any other format is JSON."""
    view = MemoryNode()
    view.metrics = lambda: METRICS
    answer = await fetch(view, "GET", "/v1/metrics?format=prometheus")
    assert answer.headers["content-type"].startswith("text/plain; version=0.0.4")
    assert 'shoal_probe_rtt_seconds_bucket{le="0.01"} 3.0' in answer.text
    assert (await fetch(MemoryNode(), "GET", "/v1/metrics?format=other")).headers["content-type"] == "application/json"


@pytest.mark.parametrize("path", ["/v1", "/v1/agent", "/v1/agent/", "/v1/agent/self/", "/v1/agents", "/v1/jobs"])
async def test_unknown_path_returns_a_plain_text_404(path: str) -> None:
    answer = await fetch(MemoryNode(), "GET", path)
    assert (answer.status, answer.headers["content-type"]) == (404, TEXT)


GETS = ("agent/self", "agent/members", "agent/health", "agent/servers", "status/leader", "status/peers", "regions",
        "metrics", "services", "service/web", "service/")  # fmt: skip
PUTS = ("agent/join?address=127.0.0.1:4648", "agent/force-leave?node=n2", "agent/servers?address=127.0.0.1:4648")


@pytest.mark.slow
@pytest.mark.parametrize("path", GETS)
@pytest.mark.parametrize("method", ["HEAD", "OPTIONS", "DELETE", "PATCH"])
async def test_wrong_method_returns_405(method: str, path: str) -> None:
    """This includes HEAD and OPTIONS. The response lists the allowed methods."""
    answer = await fetch(MemoryNode(), method, f"/v1/{path}")
    assert (answer.status, answer.text) == (405, "Invalid method")
    assert set(answer.headers["allow"].split(", ")) <= {"GET", "POST", "PUT"}


@pytest.mark.parametrize(("method", "path"), [*(("GET", path) for path in GETS[:8]), *(("PUT", path) for path in PUTS)])
async def test_region_without_members_is_rejected(method: str, path: str) -> None:
    """A region without members is rejected; an empty one, and those of members, are answered."""
    view = MemoryNode()
    view.change_member(3, region="south")
    mark = "&" if "?" in path else "?"
    for region in ("global", "south", ""):
        assert (await fetch(view, method, f"/v1/{path}{mark}region={region}")).status == 200
    before = snapshot(view)
    answer = await fetch(view, method, f"/v1/{path}{mark}region=north")
    assert (answer.status, answer.text, snapshot(view)) == (500, "No path to region", before)


async def test_internal_error_exposes_no_code_or_paths(monkeypatch, contained_errors):
    view = MemoryNode()

    def broken(_: object) -> None:
        raise RuntimeError("secret detail")

    monkeypatch.setattr(view.node.seeds.__class__, "seeds", property(broken), raising=False)
    answer = await fetch(view, "GET", "/v1/agent/servers")
    assert answer.status == 500
    assert answer.text == INTERNAL_ERROR
    assert str(Path.cwd()) not in answer.text


@pytest.mark.parametrize("path", ["/v1/agent/servers", "/v1/agent/self"])
async def test_stored_seed_with_a_numeric_host_fails_no_read(path: str) -> None:
    view = MemoryNode(1)
    view._node.seeds.replace(["127.1:7946", "127.0.0.1:4648"])
    response = await fetch(view, "GET", path)
    assert response.status == 200
    assert "127.0.0.1:4648" in response.text
