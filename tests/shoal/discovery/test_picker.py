"""A name means what it does in DNS, and its endpoints come in an order that respects weights and failures."""

import gc
import threading
from collections import Counter
from contextlib import closing

import pytest
import trio

import shoal
from shoal import blocking
from shoal.discovery import Endpoint, NoInstance, Picker, balancer, per_name
from tests.shoal.embedding.forking import child
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.slow

WEB = "web.service.consul"


def ports(picker, name=WEB):
    try:
        return {endpoint.port for endpoint in picker.pick(name)}
    except NoInstance:
        return set()


def with_status(status):
    return {"ttl": "1h", "status": status}


def test_names_mean_what_they_do_in_dns(cluster, source, config, stack, tmp_path):
    remote = config.replace(name="b", datacenter="dc2", data_dir=tmp_path / "b", key_file=tmp_path / "a/cluster.key")
    other = stack.enter_context(closing(blocking.Cluster(remote.replace(join=[cluster.local.address])).start()))
    cluster.register("web", 1, id="1", tags=["v1.2"])
    cluster.register("Web", 2, id="2", checks=with_status("warning"))
    cluster.register("web", 3, id="3", checks=with_status("critical"))
    other.register("web", 4)
    other.register("db", 5, tags=["primary"])
    cluster.wait(service="db")
    expected = {
        WEB: {1, 2},
        "WEB.service.shoal.": {1, 2},
        "v1.2.web.service.consul": {1},
        "_web._tcp.service.consul": {1, 2},
        "web.service.dc2.consul": {4},
        "web.service.dc2.dc.consul": {4},
        "web.service.dc3.consul": set(),
        "web.query.consul": {1, 2},
        "web.query.dc2.consul": {4},
        "db.service.consul": set(),
        "db.query.consul": {5},
        "_db._primary.query.consul": {5},
        "_db._replica.query.consul": set(),
    }
    with Picker(source) as picker:
        assert {name: ports(picker, name) for name in expected} == expected


def test_only_service_names_in_the_domains_are_handled(cluster):
    hosts = ["web.service.corp.test", WEB, "a.node.corp.test", "service.corp.test", "corp.test", "127.0.0.1", ""]
    picker = Picker(cluster, domains="Corp.test.")
    assert list(filter(picker.handles, hosts)) == ["web.service.corp.test"]
    with pytest.raises(ValueError, match=r"not a name such as web\.service\.corp\.test"):
        picker.pick("web")
    with pytest.raises(TypeError, match="expected a Cluster"):
        Picker("http://127.0.0.1:4646")


def test_dns_only_passing_applies(config):
    with blocking.Cluster(config.replace(dns_only_passing=True), serve_http=True) as cluster:
        cluster.register("web", 1, checks=with_status("warning"))
        assert ports(Picker(cluster)) == ports(Picker(shoal.Client(cluster.http_url))) == set()


def test_shares_follow_the_weights(cluster, source):
    cluster.register("web", 1, id="1", weights={"passing": 3, "warning": 1})
    cluster.register("web", 2, id="2", weights={"passing": 9, "warning": 1}, checks=with_status("warning"))
    cluster.register("web", 3, id="3", weights={"passing": 9, "warning": 0}, checks=with_status("warning"))
    with Picker(source) as picker:
        firsts = Counter(next(picker.pick(WEB)).port for _ in range(4_000))
        assert firsts.keys() == {1, 2}
        assert firsts[1] == pytest.approx(3_000, abs=250)  # nine standard deviations
        assert [endpoint.port for endpoint in picker.pick(WEB)][-1] == 3


def test_avoided_endpoint_comes_last_until_it_returns_or_its_time_is_up(cluster, source, monkeypatch):
    for port in (1, 2):
        cluster.register("web", port, id=str(port))
    with Picker(source) as picker:

        def firsts():
            return {next(picker.pick(WEB)).port for _ in range(100)}

        assert firsts() == {1, 2}
        picker.avoid(Endpoint("127.0.0.1", 1))
        assert firsts() == {2}
        assert ports(picker) == {1, 2}
        cluster.deregister("1")
        wait_until("it is gone", lambda: ports(picker) == {2})
        cluster.register("web", 1, id="1")
        wait_until("it has its share again", lambda: firsts() == {1, 2}, balancer.AVOID_S / 2)
        monkeypatch.setattr(balancer, "AVOID_S", 0.1)
        picker.avoid(Endpoint("127.0.0.1", 2))
        wait_until("it is tried again", lambda: firsts() == {1, 2})


def test_last_list_is_kept_while_the_agent_restarts(cluster, config):
    cluster.register("web", 1)
    with Picker(shoal.Client(cluster.http_url)) as picker:
        assert ports(picker) == {1}
        cluster.close()
        hold_for(0.3, "the list is kept", lambda: ports(picker) == {1})
        with pytest.raises(NoInstance, match=r"instances of db\.service\.consul are unknown: .*127\.0\.0\.1"):
            picker.pick("db.service.consul", timeout=1)
        with blocking.Cluster(config, serve_http=True) as restarted:
            restarted.register("web", 2)
            wait_until("the list is current", lambda: ports(picker) == {2})


def test_picker_can_be_created_before_its_cluster_starts(config):
    cluster = blocking.Cluster(config)
    with Picker(cluster) as picker:
        with pytest.raises(NoInstance, match="the cluster is not started"):
            picker.pick(WEB, timeout=1)
        with cluster:
            cluster.register("web", 1)
            wait_until("the list arrives", lambda: ports(picker) == {1})


async def test_trio_node_is_a_source(config):
    async with shoal.open_node(config) as node:
        await node.register("web", 1)
        with Picker(node) as picker:
            assert list(await picker.apick(WEB)) == [Endpoint("127.0.0.1", 1)]
            await node.register("web", 2)
            await trio.to_thread.run_sync(wait_until, "the list is current", lambda: ports(picker) == {2})


def test_threads_end_with_their_names_and_their_picker(cluster, monkeypatch):
    def names():
        return {thread.name for thread in threading.enumerate() if thread.name.endswith(".many.service.consul")}

    monkeypatch.setattr(per_name, "NAMES_MAX", 2)
    picker = Picker(shoal.Client(cluster.http_url))
    for tag in "abac":
        ports(picker, f"{tag}.many.service.consul")
    wait_until("b is dropped", lambda: names() == {"shoal a.many.service.consul", "shoal c.many.service.consul"})
    del picker
    gc.collect()
    wait_until("all have ended", lambda: not names())


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_child_follows_the_name_itself(cluster):
    client = shoal.Client(cluster.http_url)
    cluster.register("web", 1)
    with Picker(client) as picker:
        assert ports(picker) == {1}

        def work():
            client.register("web", 2)
            wait_until("the child's list is current", lambda: ports(picker) == {2})
            picker.close()

        with child(work):
            pass
        wait_until("the parent's list is current", lambda: ports(picker) == {2})
