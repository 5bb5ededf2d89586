"""Cached responses equal fresh ones on a real node, whatever happens to its members and its catalog."""

import re
from collections.abc import AsyncIterator
from contextlib import suppress
from itertools import count
from math import ceil
from random import Random

import pytest
import trio

from shoal.api.app import build_consul_app, build_http_app
from shoal.api.facade import Facade
from shoal.embedding.member import convert_member
from shoal.embedding.view import MembersView
from shoal.node.config.config import Config
from shoal.node.services.catalog import Catalog
from shoal.node.startup import bring_up
from shoal.protocol.address import Address
from shoal.protocol.catalog.check import Check, CheckStatus, check_key
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.detector.suspicion import configured_timeout_s
from shoal.protocol.swim.facts.vivaldi import Coordinate
from shoal.protocol.swim.members.fact_digest import COORDINATE_KEY
from shoal.protocol.swim.members.merge import record_rank
from shoal.protocol.ulid import format_ulid
from shoal.protocol.wire.message import Claim, Packet
from tests.api.http_client import fetch_app
from tests.api.read_routes import SLOW, target_of
from tests.api.route_table import concrete
from tests.protocol.wire.fact_sample import sign_fact, sign_watermark
from tests.protocol.wire.sample import author
from tests.support.effort import examples, long_cases

MEMBERS = [author(number) for number in range(10, 15)]
ACCUSER = author(9)
NAMES = ("a", "a", "A", "b", "x", "me")
"""Few, so that members compete for them. `x` is also an external node, and `me` is the node under test."""
IDS = ("s1", "s2")
ADDRESS = Address("127.0.0.1", 1)
REAP_AFTER_S = 60

STATIC = re.compile(r"/ui|/docs|/openapi")
SURVEYS = {"/v1/cluster/status"}
"""Its response is never cached. It waits for other members, which would take forever on this test's clock."""
PARAMETERS = {
    "node": ("a", "b", "x", "me", "a.north", f"a~{format_ulid(MEMBERS[1].id)[-4:]}", format_ulid(MEMBERS[0].id)),
    "state": ("any", "critical"),
    "peers": (format_ulid(MEMBERS[0].id),),
    "service": ("web", "consul", "s1"),
    "checks": ("web",),
}
"""Values for the parameter of a rule, by a word in the rule."""
QUERIES = (
    "dc=dc2",
    "region=north",
    "node-meta=rack:r1",
    "passing",
    "near=a",
    "wan=1",
    "status=left",
    "filter=Meta.rack==r1",
)
TAKES_QUERIES = re.compile(r"/v1/(catalog|health|coordinate|service|status|agent/members|cluster/members)")
MEASUREMENTS = re.compile(rb'"(view_hash|goroutines|syncs|\w+_queue)":"\w*"|"coordinate":(null|{[^}]*})')
"""They change all the time, so /v1/agent/self may show them 0.1 s late, and /v1/cluster/members 1 s late."""
STATE_METRICS = re.compile(r"^shoal[._](members|services|checks|revocations)\b")


class Rig:
    """A running node that hears only what the test tells it, on a clock that only the test advances."""

    def __init__(self, node, clock):
        self.node, self.clock = node, clock
        self.apps = self.new_apps()

    def new_apps(self):
        """Return the app of each listener, with empty caches."""
        view = Facade(self.node)
        return {"http": build_http_app(view), "consul": build_consul_app(view)}

    def receive(self, *statements):
        """Deliver statements in one datagram."""
        driver = self.node.driver
        driver.perform(driver.engine.handle_packet(driver.now, ACCUSER.id, Packet((), tuple(map(Claim, statements)))))

    def receive_failed(self, *statements):
        """Deliver statements whose last is an accusation that has just outlived the suspicion timeout."""
        *others, accusation = statements
        driver = self.node.driver
        age_s = ceil(configured_timeout_s(driver.engine.context.settings, 1, is_host_silent=False))
        packet = Packet((), (*map(Claim, others), Claim(accusation, age_s)))
        driver.perform(driver.engine.handle_packet(driver.now, ACCUSER.id, packet))

    def wait(self, duration_s):
        """Serve the engine's timers. Nobody answers probes, so members become suspect, fail and are reaped."""
        driver = self.node.driver
        until = driver.now + duration_s
        while driver.next_deadline <= until:
            self.clock.jump(max(0.0, driver.next_deadline - driver.now) + 1e-6)  # past it, despite rounding
            driver.serve_timers()
        self.clock.jump(max(0.0, until - driver.now))

    def fail(self, who):
        """Let a member fail."""
        self.receive(ACCUSER.accuse(who.id, self.node.membership.get(who.id).record.incarnation))
        while self.node.membership.is_live(who.id):
            self.wait(1.0)


@pytest.fixture
async def rig(tmp_path, mock_clock, monkeypatch) -> AsyncIterator[Rig]:
    """Run a node that sends nothing."""
    monkeypatch.setattr("shoal.node.transport.driver.Driver._send", lambda *_: None)
    for handler in ("_dial", "_on_verdict", "_on_send", "_on_close"):
        monkeypatch.setattr(f"shoal.node.transport.tcp.StreamServer.{handler}", lambda *_: None)
    monkeypatch.setattr("shoal.node.view.completeness.Completeness.hold_s", 0.0)  # the clock stands still
    monkeypatch.setattr("shoal.protocol.swim.peer_table.RETURN_WAIT_S", 0.0)
    monkeypatch.setattr("shoal.node.node.Node.unix_time", lambda _, at: 1_700_000_000 + at)
    config = Config.lan(name="me", bind="127.0.0.1:0", data_dir=tmp_path, reap_after=REAP_AFTER_S)
    async with bring_up(config) as node:
        yield Rig(node, mock_clock)


def record(who, incarnation, name, *, has_left=False, **tags):
    return who.record(incarnation, name=name, has_left=has_left, address=ADDRESS, tags=tags)


class History:
    """Random changes: those of other members travel through a network that loses, duplicates and reorders."""

    def __init__(self, rig, rng):
        self.rig, self.rng = rig, rng
        self.versions = count(1)
        self.incarnations = dict.fromkeys(MEMBERS, 1)
        self.in_flight = []

    async def step(self):
        roll = self.rng.random()
        if roll < 0.15:
            self.rig.wait(self.rng.choice((1.0, 12.0, REAP_AFTER_S)))
        elif roll < 0.35:
            with suppress(InvalidRequest):
                await self._change_locally()
        else:
            for _ in range(self.rng.randint(1, 4)):
                self.in_flight += [self._remote_change()] * self.rng.choice((0, 1, 1, 1, 2))
            self.rng.shuffle(self.in_flight)
            arriving, self.in_flight = self.in_flight[2:], self.in_flight[:2]
            self.rig.receive(*(statement for message in arriving for statement in message))

    def _remote_change(self):
        rng = self.rng
        who = rng.choice(MEMBERS)
        incarnation = self.incarnations[who]
        return rng.choice(
            (
                lambda: [self._record(who)],
                lambda: [self._record(who), self._fact(who), self._fact(who)],
                lambda: [self._record(who, has_left=True)],
                lambda: [self._record(who), ACCUSER.accuse(who.id, self.incarnations[who])],
                lambda: [self._record(who, incarnation)],
                lambda: [self._fact(who), self._fact(who)],
                lambda: [self._fact(who)] if rng.random() < 0.7 else [sign_watermark(who, next(self.versions))],
                lambda: [ACCUSER.accuse(who.id, incarnation)],
                lambda: [ACCUSER.evict(who.id, incarnation, prune=rng.random() < 0.5)],
                lambda: [ACCUSER.revoke(who.id, next(self.versions), revoked=rng.random() < 0.3)],
            )
        )()

    def _record(self, who, incarnation=None, *, has_left=False):
        rng = self.rng
        self.incarnations[who] = incarnation or self.incarnations[who] + 1
        tags = {"dc": rng.choice(("dc1", "dc1", "dc2")), "region": rng.choice(("global", "north"))}
        tags["rack"] = rng.choice(("r1", "r2"))
        held = self.rig.node.membership.get(who.id)
        if held is not None and rng.random() < 0.6:  # most records change one thing at most
            tags = dict(held.record.tags) | dict(rng.sample(sorted(tags.items()), rng.randint(0, 1)))
            return record(who, self.incarnations[who], held.record.name, has_left=has_left, **tags)
        return record(who, self.incarnations[who], rng.choice(NAMES), has_left=has_left, **tags)

    def _fact(self, who):
        rng, version = self.rng, next(self.versions)
        id = rng.choice(IDS)
        service = Service(id, rng.choice(("web", "web", "db")), (f"v{version}",)).encode()
        check = Check(id, id, rng.choice(list(CheckStatus)), service_id=rng.choice(("", id))).encode()
        key, value = rng.choice(
            (
                (service_key(id), service),
                (service_key(id), service),
                (check_key(id), check),
                (COORDINATE_KEY, Coordinate(height=version / 1000).encode()),
                (
                    ExternalKey("x", Part.NODE).encode(),
                    ExternalEntry(version, ExternalNode("x", "h").encode()).encode(),
                ),
                (ExternalKey("x", Part.SERVICE, id).encode(), ExternalEntry(version, service).encode()),
            )
        )
        return sign_fact(who, key, version, value if rng.random() < 0.85 else b"")

    async def _change_locally(self):
        rng, node = self.rng, self.rig.node
        driver, services, who = node.driver, node.services, rng.choice(MEMBERS)
        if node.is_leaving:
            driver.perform(node.engine.join(driver.now, ADDRESS)[1])
            return
        if services.service("s1") is None:
            await services.register_service(Service("s1", "web"), [CheckDefinition("c", "c", ttl_s=600)])
            return
        match rng.randrange(9):
            case 0:
                await node.set_tags({"rack": rng.choice(("r1", "r2"))})
            case 1:
                await node.force_leave(format_ulid(who.id), prune=rng.random() < 0.5)
            case 2:
                await node.peer_names.change(rng.choice((who.id, node.local.id)), f"name {next(self.versions)}")
            case 3:
                driver.perform(node.engine.leave(driver.now))
            case 4:
                await services.set_maintenance(rng.choice((None, "s1")), enabled=rng.random() < 0.5, reason="")
            case 5:
                await services.deregister_service("s1")
            case 6:
                self.rig.receive(ACCUSER.accuse(node.local.id, node.engine.local.incarnation))
            case _:
                await services.update_ttl("c", rng.choice(list(CheckStatus)), f"output {next(self.versions)}")


def find_targets(apps, rng):
    """Return a request for every read route of both listeners, and further ones with a sample of the queries."""
    targets = []
    for name, app in apps.items():
        rules = {rule.rule for rule in app.url_map.iter_rules() if "GET" in rule.methods}
        for rule in sorted(rules - SLOW[name].keys() - SURVEYS):
            if not STATIC.match(rule):
                values = next((values for word, values in PARAMETERS.items() if word in rule and "<" in rule), ())
                paths = [concrete(rule, value) for value in values] or [target_of(rule)]
                targets += [(name, path) for path in paths]
                if TAKES_QUERIES.match(rule):
                    targets += [(name, f"{path}?{query}") for path in paths for query in rng.sample(QUERIES, 2)]
    return targets


def content(target, response):
    """Return what must be equal. Of the metrics, that is those that describe members and services."""
    if target.endswith("/execute") and response.status == 200:  # shuffled for each request
        return {**response.json, "Nodes": sorted(response.json["Nodes"], key=str)}
    if "metrics" not in target:
        return response.status, {**response.headers, "content-length": ""}, MEASUREMENTS.sub(b"", response.body)
    if response.headers["content-type"].startswith("text/"):
        return [line for line in response.text.splitlines() if STATE_METRICS.search(line)]
    return [gauge for gauge in response.json["Gauges"] if STATE_METRICS.search(gauge["Name"])]


def index_of(response):
    return int(response.headers.get("x-consul-index") or response.headers.get("x-nomad-index") or 0)


def indexed_body(response):
    """Return the body without check output, which is published, and so indexed, at most every 10 s."""
    return re.sub(rb'"Output":"[^"]*"', b"", response.body)


def picture(catalog, membership):
    """Return what a catalog has copied from the member list."""
    members = [id for id in catalog.shown_ids() if membership.get(id) is not None]
    return members, {name: set(catalog.alive_in(name)) for name in catalog.datacenters()}


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "steps"), [(0, 8), *long_cases(*((seed, 60) for seed in range(1, 1 + examples(3))))])
async def test_every_cached_response_equals_a_fresh_one(rig, mock_clock, seed, steps):
    """A response that has an index also gets a larger one when it changes, which is what wakes blocking queries."""
    rng = Random(seed)
    history, targets = History(rig, rng), find_targets(rig.apps, rng)
    previous, membership = {}, rig.node.membership
    for step in range(steps):
        await history.step()
        await trio.testing.wait_all_tasks_blocked()
        assert picture(rig.node.catalog, membership) == picture(Catalog(membership, 1), membership), step
        fresh_apps = rig.new_apps()
        for name, target in targets:
            cached = await fetch_app(rig.apps[name], "GET", target)
            fresh = await fetch_app(fresh_apps[name], "GET", target)
            assert content(target, cached) == content(target, fresh), (step, name, target)
            before = previous.get((name, target), fresh)
            is_indexed = index_of(before) and index_of(fresh) and "near=" not in target  # distances wake nobody
            may_block = not target.startswith("/v1/query/")  # its index is always 1, as in Consul
            if is_indexed and may_block and indexed_body(before) != indexed_body(fresh):
                assert index_of(fresh) > index_of(before), (step, name, target)
            previous[name, target] = fresh


A, B = MEMBERS[:2]


def first_seen_as_left(rig):
    return lambda: rig.receive(record(A, 1, "a", has_left=True))


def second_record_of_a_failed_member(rig):
    low, high = sorted((record(A, 1, "a", dc=dc) for dc in ("dc1", "dc2")), key=record_rank)
    rig.receive(low)
    rig.fail(A)
    return lambda: rig.receive(high)


def name_freed_by_reaping(rig):
    rig.receive(record(B, 1, "a", has_left=True))
    rig.wait(REAP_AFTER_S - 0.5)
    rig.receive_failed(record(A, 1, "a"), ACCUSER.accuse(A.id, 1))
    return lambda: rig.wait(1.0)


def name_freed_by_a_left_member(rig):
    rig.receive_failed(record(B, 1, "a", has_left=True), record(A, 1, "a"), ACCUSER.accuse(A.id, 1))
    return lambda: rig.receive(record(B, 2, "b", has_left=True))


def name_taken_by_a_left_member(rig):
    rig.receive_failed(record(A, 1, "a"), ACCUSER.accuse(A.id, 1))
    return lambda: rig.receive(record(B, 1, "a", has_left=True))


def eviction_of_a_member_first_seen_as_accused(rig):
    rig.receive_failed(record(A, 1, "a"), ACCUSER.accuse(A.id))
    return lambda: rig.receive(ACCUSER.evict(A.id))


SILENT_CHANGES = (
    second_record_of_a_failed_member,
    name_freed_by_reaping,
    name_freed_by_a_left_member,
    name_taken_by_a_left_member,
    eviction_of_a_member_first_seen_as_accused,
)
"""Each prepares a node, and returns a change of a member that raises no event for that member."""


@pytest.mark.slow
@pytest.mark.parametrize("prepare", [first_seen_as_left, *SILENT_CHANGES])
@pytest.mark.parametrize("listener", ["http", "consul"])
async def test_member_list_shows_a_change_without_an_event(rig, mock_clock, prepare, listener):
    change = prepare(rig)
    before = await fetch_app(rig.apps[listener], "GET", "/v1/agent/members?wan=1")
    change()
    cached = await fetch_app(rig.apps[listener], "GET", "/v1/agent/members?wan=1")
    assert (
        before.body != cached.body == (await fetch_app(rig.new_apps()[listener], "GET", "/v1/agent/members?wan=1")).body
    )


@pytest.mark.parametrize("prepare", SILENT_CHANGES)
async def test_blocking_query_wakes_on_a_change_without_an_event(rig, mock_clock, prepare):
    change, app, responses = prepare(rig), rig.apps["consul"], []
    index = index_of(await fetch_app(app, "GET", "/v1/catalog/nodes"))

    async def block():
        responses.append(await fetch_app(app, "GET", f"/v1/catalog/nodes?index={index}"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(block)
        await trio.testing.wait_all_tasks_blocked()
        assert not responses
        change()
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert [index_of(response) > index for response in responses] == [True]


async def test_left_member_hides_no_node_whose_name_differs_in_case(rig, mock_clock):
    rig.receive(record(B, 1, "A"))
    rig.fail(B)
    rig.receive(record(A, 1, "a", has_left=True))
    assert (await fetch_app(rig.apps["consul"], "GET", "/v1/catalog/node/a")).json["Node"]["Node"] == "A"


@pytest.mark.parametrize("name", ["a", "a.north"])
async def test_member_hides_no_node_of_another_datacenter_whose_name_differs_in_case(rig, mock_clock, name):
    rig.receive(record(A, 1, "a", dc="dc1", region="north"), record(B, 1, "A", dc="dc2", region="north"))
    target = f"/v1/catalog/node/{name}?dc=dc2"
    before = await fetch_app(rig.apps["consul"], "GET", target)
    rig.receive(record(A, 2, "a", has_left=True, dc="dc1"))
    fresh = await fetch_app(rig.new_apps()["consul"], "GET", target)
    assert fresh.json["Node"]["Node"] == "A"
    assert before.body == fresh.body, "a change in one datacenter moves no index of another"


@pytest.mark.slow
@pytest.mark.parametrize("path", ["node/me", "checks/web", "service/web", "state/any"])
async def test_health_shows_the_latest_output_of_a_local_check(rig, mock_clock, path):
    await rig.node.services.register_service(Service("s1", "web"), [CheckDefinition("c", "c", ttl_s=600)])
    for output in ("first", "second"):
        await rig.node.services.update_ttl("c", CheckStatus.PASSING, output)
        assert output in (await fetch_app(rig.apps["consul"], "GET", f"/v1/health/{path}")).text


async def test_health_of_the_consul_service_shows_a_failed_node(rig, mock_clock):
    rig.receive(record(A, 1, "a"))
    assert len((await fetch_app(rig.apps["consul"], "GET", "/v1/health/service/consul?passing")).json) == 2
    rig.fail(A)
    assert len((await fetch_app(rig.apps["consul"], "GET", "/v1/health/service/consul?passing")).json) == 1


@pytest.mark.parametrize("prepare", [first_seen_as_left, *SILENT_CHANGES])
async def test_embedded_member_list_follows_a_change_without_an_event(rig, mock_clock, prepare):
    change, view, facade = prepare(rig), MembersView(), Facade(rig.node)
    view.start(facade)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(view.follow_members, facade)
        await trio.testing.wait_all_tasks_blocked()
        change()
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert view.members() == list(map(convert_member, facade.members.all()))
