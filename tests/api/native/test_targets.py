"""Prometheus HTTP service discovery, and the registration that it lists."""

import pytest

from shoal.agent.offering import offer_metrics
from shoal.api.facade.tokens import Scope
from shoal.node.tls.authority import Authority
from shoal.protocol.address import Address
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.swim.keys.key_file import Requirements
from shoal.protocol.swim.peer_table import GIVE_UP_S, FirstSync
from shoal.protocol.wire.statement import CAPABILITIES, SIGNS_CERTIFICATES
from tests.api.http_client import fetch, fetch_app, make_app
from tests.api.memory_node import MemoryNode, identity, member_id, remote_service, token_of, token_without
from tests.node.cut_off import wait

PATH = "/v1/cluster/targets"
OLD_META = (("metrics_path", "/metrics"),)


def offer(view, number, address="", port=0, meta=OLD_META):
    view.add_remote(f"n{number}", Service(METRICS_ID, AGENT_SERVICE, (), address, port or 80 + number, meta))


def offering_cluster():
    view = MemoryNode()
    offer(view, 2)
    offer(view, 3)
    return view


def routable_node(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("tests.api.memory_node.member_address", lambda number: Address(f"10.0.0.{number}", 7946))
        return MemoryNode(offer_metrics=True)


async def addresses(view, query="", client="127.0.0.1"):
    app = make_app(view)

    async def from_client(scope, receive, send):
        await app(scope | {"client": (client, 1)}, receive, send)

    response = await fetch_app(app if client == "127.0.0.1" else from_client, "GET", PATH + query)
    assert response.status == 200, response.text
    return [address for group in response.json for address in group["targets"]]


async def test_failed_members_stay_and_members_that_left_go():
    view = offering_cluster()
    view.set_status(2, Status.FAILED)
    assert await addresses(view) == ["127.0.0.1:82", "127.0.0.1:83"]
    view.set_status(3, Status.LEFT)
    assert await addresses(view) == ["127.0.0.1:82"]
    view.add_member(4)
    offer(view, 4, port=82)
    assert [group["labels"]["__meta_shoal_node"] for group in (await fetch(view, "GET", PATH)).json] == ["n4"]


async def test_agent_labels():
    view = offering_cluster()
    view.change_member(2, address=Address("fd00::2", 7946), tags={"k8s.io/zoné": "a"})
    offer(view, 2, meta=(*OLD_META, ("scheme", "https")))
    view.add_remote("n3", remote_service("a-seed", AGENT_SERVICE))
    new, old = (await fetch(view, "GET", PATH)).json
    assert new["targets"] == ["[fd00::2]:82"]
    assert new["labels"] == {
        "__scheme__": "https",
        "__metrics_path__": "/metrics",
        "__meta_shoal_node": "n2",
        "__meta_shoal_node_id": member_id(2),
        "__meta_shoal_node_address": "fd00::2",
        "__meta_shoal_node_status": "alive",
        "__meta_shoal_node_maintenance": "false",
        "__meta_shoal_node_tag_k8s_io_zon_": "a",
        "__meta_shoal_datacenter": "dc1",
        "__meta_shoal_region": "global",
        "__meta_shoal_version": view.version,
    }
    assert "__scheme__" not in old["labels"]


@pytest.mark.parametrize(
    ("query", "parameters"),
    [
        ("format=prometheus", {"format": "prometheus"}),
        ("a=x%20y&b_2=/?&a=second", {"a": "x y", "b_2": "/?"}),
        ("match[]=up&not-a-label=1&=1&empty=&kept=1", {"kept": "1"}),
        ("", {}),
    ],
)
async def test_query_of_the_metrics_path_becomes_parameter_labels(query, parameters):
    view = MemoryNode()
    offer(view, 2, meta=(("metrics_path", f"/v1/metrics?{query}"),))
    (group,) = (await fetch(view, "GET", PATH)).json
    labels = {name: value for name, value in group["labels"].items() if not name.startswith("__meta_")}
    assert labels.pop("__metrics_path__") == "/v1/metrics"
    assert labels == {f"__param_{name}": value for name, value in parameters.items()}


async def test_service_instances():
    view = MemoryNode()
    view.add_remote("n2", Service("w2", "web", ("v2", "blue"), "web.internal", 80, (("a-b", "c"), ("scheme", "ftp"))))
    view.add_remote("n3", Service("w3", "web", (), "0.0.0.0", 81))
    view.add_remote("n3", Service("no-port", "web"))
    view.add_remote("n3", remote_service("db"))
    view.set_status(2, Status.FAILED)
    assert await addresses(view, "?service=web&service=db") == ["web.internal:80", "127.0.0.1:81", "127.0.0.1:9000"]
    assert await addresses(view, "?service=unknown") == []
    (group,) = (await fetch(view, "GET", f"{PATH}?service=WEB&tag=v2")).json
    assert "__scheme__" not in group["labels"]
    assert group["labels"].items() >= {
        ("__meta_shoal_service", "web"),
        ("__meta_shoal_service_id", "w2"),
        ("__meta_shoal_service_tags", ",v2,blue,"),
        ("__meta_shoal_service_health", "critical"),
        ("__meta_shoal_service_meta_a_b", "c"),
        ("__meta_shoal_node_status", "failed"),
    }


@pytest.mark.usefixtures("direct_asgi")
@pytest.mark.parametrize("host", ["127.0.0.2", "::1", "[::1]", "::ffff:127.0.0.1", "LocalHost."])
async def test_loopback_is_listed_only_for_its_own_host(host, monkeypatch):
    view = routable_node(monkeypatch)
    offer(view, 2, host)
    offer(view, 3)
    for query in ("", "?service=shoal"):
        assert await addresses(view, query) == await addresses(view, query, "10.0.0.9") == ["10.0.0.3:83"]
        assert len(await addresses(view, query, "::ffff:10.0.0.2")) == 2
    assert await addresses(offering_cluster(), "?service=shoal", "10.0.0.9") == []


async def test_members_that_offer_nothing_are_reported(caplog):
    view = MemoryNode()
    app = make_app(view)
    response = await fetch_app(app, "GET", PATH)
    assert (response.status, response.json["code"]) == (409, "METRICS_NOT_OFFERED")
    assert "--offer-metrics" in response.json["error"]
    offer(view, 2)
    assert (await fetch_app(app, "GET", PATH)).headers["x-shoal-omitted-members"] == "2"
    assert caplog.text.count("n1, n2, n3") == caplog.text.count("--offer-metrics") == 1


@pytest.mark.parametrize(("query", "scope"), [("", Scope.NODE_READ), ("?service=shoal", Scope.SERVICE_READ)])
async def test_scopes(query, scope):
    view = offering_cluster()
    for token, status in ((token_of(scope), 200), (token_without(scope), 403)):
        assert (await fetch(view, "GET", PATH + query, {"Authorization": f"Bearer {token}"}, acl=True)).status == status


@pytest.mark.parametrize("query", ["service=", "tag=v1", "&".join(["service=a"] * 300)], ids=["empty", "tag", "many"])
async def test_bad_requests(query):
    assert (await fetch(offering_cluster(), "GET", f"{PATH}?{query}")).status == 400


async def test_an_unsynced_node_returns_an_error(autojump_clock):
    view = offering_cluster()
    view.node.peer_feed.start(FirstSync.JOINING)
    for _ in ("waiting", "serving its local view"):
        for query in ("", "?service=shoal"):
            assert (await fetch(view, "GET", PATH + query)).status == 503
        wait(view, GIVE_UP_S)
    view.node.peer_feed.handle_synced(identity(2).id)
    wait(view, GIVE_UP_S)
    assert len(await addresses(view)) == 2


async def test_a_node_that_left_returns_an_error():
    view = offering_cluster()
    view.set_status(1, Status.LEFT)
    for query in ("", "?service=shoal"):
        assert (await fetch(view, "GET", PATH + query)).status == 503


async def test_an_isolated_node_lists_its_lost_members_and_then_fails_rather_than_drop_them():
    view = offering_cluster()
    engine = view.node.engine
    for number in (2, 3):
        view.set_status(number, Status.SUSPECT)
        engine.suspicions.declare_failed(view._tick(), identity(number).id)
        view.node.driver.perform(engine.context.drain())
    assert view.catalog.completeness.has_lost_cluster
    assert await addresses(view) == ["127.0.0.1:82", "127.0.0.1:83"]
    assert (await fetch(view, "GET", f"{PATH}?service=unknown")).status == 503
    engine.reaper.handle_timer(view._tick(2 * view.config.reap_after), identity(2).id)
    view.node.driver.perform(engine.context.drain())
    assert (await fetch(view, "GET", PATH)).status == 503


async def test_a_loopback_listener_is_not_offered_to_other_hosts(caplog, tmp_path, monkeypatch):
    view = routable_node(monkeypatch)
    loopback = Address("127.0.0.1", 4646)
    await view.services.register_service(Service(METRICS_ID, AGENT_SERVICE, ("nomad",), *loopback, OLD_META))
    await offer_metrics(view, view.config, loopback, None)
    assert not view.services.services()
    assert "loopback" in caplog.text
    secure = view.config.replace(http_tls_cert=tmp_path / "cert", http_tls_key=tmp_path / "key")
    for config, scheme in ((view.config, "http"), (secure, "https")):
        await offer_metrics(view, config, loopback, Address("0.0.0.0", 8500))
        (group,) = (await fetch(view, "GET", PATH)).json
        assert (group["targets"], group["labels"]["__scheme__"]) == (["10.0.0.1:8500"], scheme)


@pytest.mark.parametrize("evidence", ["certificate", "key file", "signer"])
async def test_agents_without_tls_are_no_targets_in_a_cluster_with_a_ca(evidence, caplog):
    view = offering_cluster()
    offer(view, 2, meta=(*OLD_META, ("scheme", "https")))
    offer(view, 3, meta=(*OLD_META, ("scheme", "http")))
    view.add_remote("n3", Service("web", "web", (), "", 9000, (("scheme", "http"),)))
    if evidence == "certificate":
        view.node._components.authority = Authority("CA")
    elif evidence == "key file":
        view.node._state.files.requirements = Requirements(has_ca=True)
    else:
        view.change_member(2, capabilities=CAPABILITIES | SIGNS_CERTIFICATES)
    for query in ("", "?service=shoal"):
        assert await addresses(view, query) == ["127.0.0.1:82"]
    assert "n3" in caplog.text
    assert await addresses(view, "?service=web") == ["127.0.0.1:9000"]

    await offer_metrics(view, view.config.replace(offer_metrics=True), Address("0.0.0.0", 4646), None)
    assert not view.services.services()  # other agents may run a release that would list it
