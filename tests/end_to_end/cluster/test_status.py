"""Each problem is planted on one of three real nodes, and another node finds exactly that problem."""

import time
from contextlib import suppress

import pytest
import trio

from shoal import Config, open_node
from shoal.agent.handler_loader import Handlers
from shoal.api.facade.metrics import measure
from shoal.api.facade.status import self_check, survey
from shoal.node.storage.error import StoreError
from shoal.node.transport import driver
from shoal.protocol.license.signing_key import format_public_key
from shoal.protocol.status import Status
from tests.api.http_client import fetch_app, make_app
from tests.support.chains import LEAF, certify, write_chain
from tests.support.licenses import DAY_S, ISSUER, make_license
from tests.support.polling import until

pytestmark = pytest.mark.end_to_end

TIMEOUT_S = 60


class Nodes(dict):
    """Running nodes by name."""

    def __init__(self, directory, nursery):
        self.directory, self.nursery, self._stops, self._apps = directory, nursery, {}, {}

    async def start(self, name, *, serve_http=False, **settings):
        if name != "n1":
            settings |= {"key_file": self.directory / "n1" / "cluster.key", "join": [str(self["n1"].address)]}
        settings = {"name": name, "data_dir": self.directory / name, "bind": "127.0.0.1:0", **settings}
        stop, stopped = self._stops[name] = trio.Event(), trio.Event()

        async def run(task_status):
            async with open_node(Config.local().replace(**settings), serve_http=serve_http) as node:
                task_status.started(node)
                await stop.wait()
            stopped.set()

        self[name] = await self.nursery.start(run)
        return self[name]

    async def three(self, everywhere=(), **settings):
        """Start n1, n2 and n3, and return n3, which has the given settings."""
        for name in ("n1", "n2", "n3"):
            await self.start(name, **dict(everywhere), **(settings if name == "n3" else {}))
        await until(lambda: all(len(node.members()) == 3 and not node.is_partial for node in self.values()), TIMEOUT_S)
        return self["n3"]

    async def crash(self, name):
        stop, stopped = self._stops[name]
        stop.set()
        await stopped.wait()

    def drop_datagrams(self, name, larger_than=0):
        """Drop the datagrams that are sent to a node."""
        for socket in (node.driver.datagrams for node in self.values()):

            def send(datagram, to, original=socket.send):
                if to != self[name].address or len(datagram) <= larger_than:
                    original(datagram, to)

            socket.send = send

    def repair(self):
        for node in self.values():
            del node.driver.datagrams.send

    async def expect(self, kind=None, members=("n3",), on="n1"):
        """Wait until a node has exactly this finding, or none. Return the response."""
        if on not in self._apps:
            self._apps[on] = make_app(self[on].facade)
        wanted, deadline = [(kind, list(members))] if kind else [], trio.current_time() + TIMEOUT_S
        while True:
            status = (await fetch_app(self._apps[on], "GET", "/v1/cluster/status")).json
            if [(one["kind"], one["members"]) for one in status["findings"]] == wanted:
                return status
            assert trio.current_time() < deadline, status
            await trio.sleep(0.2)


@pytest.fixture
def nodes(tmp_path, nursery, monkeypatch):
    monkeypatch.setattr(survey, "CACHE_S", 0)
    monkeypatch.setattr(driver, "VERY_LATE_S", TIMEOUT_S)  # a busy test machine really has late timers
    return Nodes(tmp_path, nursery)


def own_findings(node):
    (metric,) = (one for one in node.facade.metrics() if one.name == "shoal_finding")
    return [sample.labels["kind"] for sample in metric.samples if sample.value]


async def test_healthy_cluster_has_no_findings_and_sends_no_queries_while_idle(nodes):
    await nodes.three()
    assert [(own_findings(node), node.engine.counters.unicast.queries_started) for node in nodes.values()] == [
        ([], 0)
    ] * 3
    status = await nodes.expect()
    assert (status["verdict"], status["asked"], status["responded"]) == ("healthy", 3, 3)


async def test_failed_member_and_then_a_crash_loop(nodes):
    n3 = await nodes.three({"restart_grace": 0})
    for kind in ("member-failed", "member-failed", "member-flapping"):
        await nodes.crash("n3")
        await until(lambda: nodes["n1"].members(Status.FAILED), TIMEOUT_S)
        await nodes.expect(kind)
        await nodes.start("n3", bind=n3.address, restart_grace=0)
        await until(lambda: len(nodes["n1"].members(Status.ALIVE)) == 3, TIMEOUT_S)
    await nodes.expect("member-flapping")
    assert own_findings(nodes["n1"]) == ["member-flapping"]


@pytest.mark.parametrize(("kind", "larger_than"), [("udp-blocked", 0), ("small-mtu", 1_372)])
async def test_faulty_path_is_blamed_on_its_common_end(nodes, kind, larger_than):
    n3 = await nodes.three()
    nodes.drop_datagrams("n3", larger_than)
    await nodes.expect(kind, on="n3")
    await nodes.expect(kind)
    assert own_findings(n3) == [kind]
    nodes.repair()
    await nodes.expect(on="n2")


async def test_wrong_advertise_address(nodes, closed_address):
    await nodes.three(advertise=str(closed_address))
    status = await nodes.expect("address-unreachable")
    assert str(closed_address) in status["findings"][0]["summary"]
    await nodes.expect("address-unreachable", on="n3")


@pytest.mark.parametrize(
    ("kind", "settings"),
    [
        ("profiles-differ", {"profile": "lan"}),
        ("grace-periods-differ", {"restart_grace": 30}),
        ("grace-periods-differ", {"host_timeout": 30}),
        ("grace-periods-differ", {"link_timeout": 30}),
        ("operator-keys-differ", {"revocation_operator_key": format_public_key(ISSUER.public_key)}),
    ],
)
async def test_differing_setting(nodes, kind, settings):
    await nodes.three(**settings)
    await nodes.expect(kind)
    await nodes.expect(kind, on="n3")


async def test_differing_version(nodes, monkeypatch):
    await nodes.three()
    monkeypatch.setattr("shoal.node.startup.VERSION", "0.0.9")
    await nodes.start("n4")
    await nodes.expect("versions-differ", ["n4"])


async def test_clock_skew(nodes, monkeypatch):
    surveyor = (await nodes.three()).facade.status.survey

    def respond(original=surveyor._report):
        with monkeypatch.context() as patch:
            patch.setattr(self_check, "wall_time", lambda: time.time() - 600)
            return original()

    surveyor._report = respond
    assert "10 min behind" in (await nodes.expect("clock-skew"))["findings"][0]["summary"]


async def test_unfinished_key_rotation(nodes):
    n3 = await nodes.three()
    key_id = await n3.keyring.add()
    await nodes.expect("rotation-unfinished", ["n1", "n2", "n3"])
    await n3.keyring.retire(key_id, force=True)
    await nodes.expect()


async def test_late_timers(nodes, monkeypatch):
    n3 = await nodes.three()
    for _ in range(driver.VERY_LATE_COUNT):
        assert not own_findings(n3)
        with monkeypatch.context() as patch:
            patch.setattr(driver.Driver, "next_deadline", n3.driver.now - driver.VERY_LATE_S - 1)
            n3.driver.serve_timers()
    await nodes.expect("timers-late")


async def test_failing_disk(nodes):
    n3 = await nodes.three()
    n3.config.data_dir.rename(nodes.directory / "moved")
    with suppress(StoreError):
        await n3.set_tags({"rack": "r1"})
    assert (await nodes.expect("disk-failing"))["verdict"] == "critical"
    assert own_findings(n3) == ["disk-failing"]


async def test_webhook_backlog(nodes, closed_address):
    n3 = await nodes.three()
    handlers = Handlers(n3.facade, nodes.nursery)
    handlers.start(n3.config.replace(event_handlers=[f"user=http://{closed_address}/secret"]))
    handlers.is_listening.set()
    await n3.fire("deploy")
    assert "secret" not in str(await nodes.expect("webhook-backlog"))


async def test_expiring_certificate(nodes):
    certificate, key = write_chain(nodes.directory, certify(LEAF, "ca", first_day=-80, last_day=10))
    await nodes.three(serve_http=True, http="127.0.0.1:0", http_tls_cert=certificate, http_tls_key=key)
    await nodes.expect("certificate-expiring")


async def test_expiring_token(nodes, monkeypatch):
    n3 = await nodes.three()
    await n3.tokens.create("temporary", ["node:read"], 60)
    await n3.tokens.create("new", ["node:read"], 7 * DAY_S)
    assert not own_findings(n3)
    monkeypatch.setattr(n3.tokens, "_now", lambda: time.time() - 80 * DAY_S)
    _, token = await n3.tokens.create("monitoring", ["node:read"], 90 * DAY_S)
    assert "monitoring" in (await nodes.expect("token-expiring"))["findings"][0]["summary"]
    await n3.tokens.revoke(token.id)
    await nodes.expect()


async def test_expiring_license(nodes):
    file = nodes.directory / "license"
    file.write_text(make_license(expires_at_ms=int(time.time() + 5 * DAY_S) * 1000).text)
    await nodes.three({"license": file, "license_issuers": [format_public_key(ISSUER.public_key)]})
    await nodes.expect("license-expiring", ["n1", "n2", "n3"])


async def test_node_that_left_is_a_problem_only_to_itself(nodes):
    await nodes.three()
    await nodes["n3"].leave(stay=True)
    await nodes.expect("not-joined", on="n3")
    await nodes.expect()


async def test_contained_error(nodes, monkeypatch, contained_errors):
    node = await nodes.three()
    for _ in range(2):
        with node.supervisor.contain("shoal.node.journal.recorder"):
            raise KeyError("secret")
    finding = str(await nodes.expect("internal-error"))
    assert "KeyError in journal.recorder" in finding
    assert "secret" not in finding
    (counter,) = (metric for metric in measure(node) if metric.name == "shoal_internal_errors_total")
    assert [(sample.labels, sample.value) for sample in counter.samples] == [({"part": "journal.recorder"}, 2)]

    monkeypatch.setattr(self_check, "ERROR_NOTICE_S", 0)
    assert not (await node.status())["findings"]
