"""A reader gets an owner's facts late, out of order or not at all, and still never overrates an instance."""

from dataclasses import replace
from itertools import count, permutations
from random import Random

import pytest
import trio

from shoal.node.config.config import Definitions
from shoal.node.services.checks.alias import Aliases
from shoal.protocol.catalog.bounds import FACT_SIZE_MAX
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.external import ExternalKey, ExternalNode, Part, external_id
from shoal.protocol.catalog.manifest import worst
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.swim.effects import FactMerged
from shoal.protocol.swim.facts import publisher
from shoal.protocol.wire.fact import WATERMARK_KEY
from tests.node.catalog_feed import FedNode
from tests.node.service_fixture import ServiceFixture, ttl
from tests.node.services.external_harness import open_registry
from tests.protocol.swim.bench import ACCUSER, FIRST, SUBJECT, started
from tests.shoal.agent.catalog_harness import CatalogHarness
from tests.support.effort import examples

PASSING, WARNING, CRITICAL = CheckStatus
WEB = Service("web", "web", port=1)
EXTERNAL = external_id("db")


def good(id):
    """Return a check that passes from the start."""
    return ttl(id, 1e6, status=PASSING)


def bad(id):
    """Return a check that is critical from the start."""
    return ttl(id, 1e6)


class Owner(FedNode):
    """A member whose engine signs what its registries publish."""

    def __init__(self, who, fixture):
        super().__init__()
        self.engine = started(who, None, *(other.record(FIRST) for other in (SUBJECT, ACCUSER) if other != who))
        self.catalog = type(self.catalog)(self.engine.membership, 1)
        self.id, self.fixture, self.outbox = who.id, fixture, []

    async def start(self):
        """Start the registries, or restart them from the disk."""
        self.registry = await self.fixture.start()
        self.registry._publisher.publish = self.publish
        self.registry.publish_all()
        self.external = open_registry(self.fixture.store, self.catalog.external, self.engine, self.publish)
        return self

    def publish(self, key, value, *metadata):
        """Sign a fact."""
        self.perform(self.engine.put_fact(self.now, 1, key, value, *metadata))

    def perform(self, effects):
        """Collect the member's own facts."""
        super().perform(effects)
        self.outbox += [one.fact for one in effects if isinstance(one, FactMerged) and one.owner == self.id]

    def take(self):
        """Return the facts published since the last call."""
        facts, self.outbox = self.outbox, []
        return facts


@pytest.fixture
async def owner(tmp_path, monkeypatch, nursery, autojump_clock):
    """Return a member without services."""
    fixture = ServiceFixture(tmp_path / "a", nursery, monkeypatch)
    yield await Owner(SUBJECT, fixture).start()
    fixture.stop()


def reader_with(facts):
    """Return a node that has received some facts."""
    reader = FedNode()
    reader.receive(SUBJECT.record(FIRST), ACCUSER.record(FIRST), *facts)
    return reader


def shown(reader, node=SUBJECT.id, id="web"):
    """Return the port and the status of an instance; None if it is not listed."""
    facts = reader.catalog.of(node)
    if id not in facts.services:
        return None
    statuses = (held.value.status for held in facts.checks.values() if held.value.service_id in ("", id))
    return facts.services[id].value.port, worst(statuses)


def check_ids(reader, node=SUBJECT.id):
    """Return the IDs of the checks that are listed for a node."""
    return set(reader.catalog.of(node).checks)


def sightings(owner, before, facts, node=SUBJECT.id):
    """Return all that a reader shows while facts arrive in every order. In the end it agrees with the owner."""
    seen = set()
    latest = {(fact.owner, fact.key): fact for fact in facts}
    for order in permutations(facts if len(facts) <= 4 else latest.values()):
        reader = reader_with(before)
        for fact in order:
            reader.receive(fact)
            seen.add(shown(reader, node))
        assert (shown(reader, node), check_ids(reader, node)) == (shown(owner, node), check_ids(owner, node))
    return seen - {None}


async def test_new_instance_is_critical_until_all_checks_arrive(owner):
    """Even passing checks count as critical while they are missing, and the last one wakes blocking queries."""
    await owner.registry.register_service(WEB, [good("a"), good("b")])
    a, b, service = owner.take()
    reader = reader_with([service, a])
    assert shown(reader) == (1, CRITICAL)
    aliased = Aliases(reader.catalog, reader.engine.membership).checks(SUBJECT.record().name, "web")
    assert worst(check.status for check in aliased) is CRITICAL
    topic = ("service", "web")
    with trio.fail_after(1):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(reader.catalog.topics.wait, topic, reader.catalog.topics.index(topic))
            await trio.testing.wait_all_tasks_blocked()
            reader.receive(b)
    assert (shown(reader), check_ids(reader)) == ((1, PASSING), {"a", "b"})


@pytest.mark.slow
@pytest.mark.parametrize("status", [WARNING, CRITICAL])
async def test_failing_instance_never_passes_as_it_comes_and_goes(owner, status):
    """The service and its check may be registered and removed in any order."""
    await owner.registry.register_service(WEB, [ttl("a", status=status)])
    await owner.registry.deregister_service("web")
    assert (1, PASSING) not in sightings(owner, [], owner.take())


@pytest.mark.slow
async def test_old_passing_check_does_not_vouch_for_a_new_registration(owner):
    """The reader still holds the passing check of an earlier instance with the same IDs."""
    await owner.registry.register_service(WEB, [bad("a")])
    await owner.registry.update_ttl("a", PASSING, "")
    before = owner.take()
    await owner.registry.deregister_service("web")
    await owner.registry.register_service(replace(WEB, port=2), [bad("a")])
    assert (2, PASSING) not in sightings(owner, before, owner.take())


async def test_recovery_at_a_new_port_does_not_revive_the_old_one(owner):
    """The check keeps its ID when its service is replaced."""
    await owner.registry.register_service(WEB, [bad("a")])
    before = owner.take()
    await owner.registry.register_service(replace(WEB, port=2), [bad("a")])
    await owner.registry.update_ttl("a", PASSING, "")
    assert (1, PASSING) not in sightings(owner, before, owner.take())


async def test_every_dialect_withholds_an_incomplete_instance(owner):
    """Consul's API lists it as critical. Nomad's has no health status and leaves it out."""
    await owner.registry.register_service(WEB, [good("a")])
    check, service = owner.take()
    harness = CatalogHarness()
    harness.put_member(2, "n3")
    consul, main = (app.test_client() for app in harness.apps())
    for fact, expected in ((service, 0), (check, 1)):
        harness.catalog.apply_fact(owner.id, fact)
        assert len(await (await consul.get("/v1/health/service/web")).get_json()) == 1
        assert len(await (await consul.get("/v1/health/service/web?passing")).get_json()) == expected
        assert len(await (await main.get("/v1/service/web")).get_json()) == expected
        assert (b"web" in await (await main.get("/v1/services")).get_data()) == bool(expected)


NODE_FAILURES = {
    "maintenance": lambda registry: registry.set_maintenance(None, enabled=True, reason=""),
    "new check": lambda registry: registry.register_check(bad("disk")),
    "new status": lambda registry: registry.update_ttl("load", CRITICAL, ""),
}


@pytest.mark.parametrize("fail", NODE_FAILURES.values(), ids=NODE_FAILURES.keys())
async def test_node_checks_count_for_a_later_instance(owner, fail):
    """An instance without checks of its own does not pass on a failing node."""
    await owner.registry.register_check(good("load"))
    before = owner.take()
    await fail(owner.registry)
    await owner.registry.register_service(WEB)
    assert sightings(owner, before, owner.take()) == {(1, CRITICAL)}


async def test_node_checks_and_statuses_republish_no_service(owner):
    """Their cost does not grow with the number or the size of the services."""
    await owner.registry.register_service(WEB, [good("a")])
    owner.take()
    for status in (CRITICAL, PASSING):
        await owner.registry.update_ttl("a", status, "")
    await owner.registry.register_check(good("load"))
    for fail in NODE_FAILURES.values():
        await fail(owner.registry)
    await owner.registry.deregister_check("disk")
    assert service_key("web") not in {fact.key for fact in owner.take()}


@pytest.mark.slow
async def test_check_that_passes_during_maintenance_does_not_end_it(owner):
    """The reader may get the new status and miss the maintenance."""
    await owner.registry.register_service(WEB, [bad("a")])
    before = owner.take()
    await owner.registry.set_maintenance("web", enabled=True, reason="")
    await owner.registry.update_ttl("a", PASSING, "")
    assert sightings(owner, before, owner.take()) == {(1, CRITICAL)}


@pytest.mark.slow
@pytest.mark.parametrize("is_removed", [False, True])
async def test_node_recovery_does_not_hide_a_missed_service_failure(owner, is_removed):
    await owner.registry.register_service(WEB, [good("a")])
    await owner.registry.register_check(bad("load"))
    before = owner.take()
    await owner.registry.update_ttl("a", CRITICAL, "")
    await (owner.registry.deregister_check("load") if is_removed else owner.registry.update_ttl("load", PASSING, ""))
    assert sightings(owner, before, owner.take()) == {(1, CRITICAL)}


HARMLESS = {
    "add": lambda owner: owner.registry.register_check(replace(good("b"), service_id="web")),
    "remove": lambda owner: owner.registry.deregister_check("a"),
    "replace": lambda owner: owner.registry.register_service(WEB, [good("b")], replace_checks=True),
    "add to node": lambda owner: owner.registry.register_check(good("disk")),
    "remove from node": lambda owner: owner.registry.deregister_check("load"),
    "reload": lambda owner: owner.registry.configure(Definitions((WEB,), (replace(good("b"), service_id="web"),))),
    "restart": lambda owner: owner.start(),
}


@pytest.mark.parametrize("change", HARMLESS.values(), ids=HARMLESS.keys())
async def test_healthy_instance_does_not_flap(owner, change):
    """An instance that passes before and after a change passes throughout."""
    await owner.registry.register_check(bad("load"))
    await owner.registry.register_service(WEB, [bad("a")])
    for id in ("load", "a"):
        await owner.registry.update_ttl(id, PASSING, "")
    before = owner.take()
    await change(owner)
    assert sightings(owner, before, owner.take()) == {(1, PASSING)}


@pytest.mark.parametrize("scope", ["web", None])
async def test_end_of_maintenance_is_final(owner, scope):
    """Once the instance passes again, no fact that is still on its way makes it critical."""
    await owner.registry.register_service(WEB, [good("a")])
    await owner.registry.set_maintenance(scope, enabled=True, reason="")
    before = owner.take()
    await owner.registry.set_maintenance(scope, enabled=False, reason="")
    for order in permutations(owner.take()):
        statuses = [shown(reader_with([*before, *order[:end]]))[1] for end in range(len(order) + 1)]
        assert statuses[-1] is PASSING
        assert CRITICAL not in statuses[statuses.index(PASSING) :]


async def test_largest_service_keeps_its_value_and_has_a_manifest(owner):
    """Members reject a longer value, so the manifest has to travel outside it."""
    service = replace(WEB, tags=("t" * 1_000,) * 3 + ("t" * 300,))
    spare = FACT_SIZE_MAX - len(service_key("web") + service.encode())
    service = replace(service, tags=(*service.tags[:3], "t" * (300 + spare)))
    await owner.registry.register_service(service, [bad("a")])
    fact = owner.take()[-1]
    assert (fact.value, len(fact.key + fact.value)) == (service.encode(), FACT_SIZE_MAX)
    assert shown(reader_with([fact])) == (1, CRITICAL)


async def test_service_without_a_manifest_is_complete(owner):
    """The protocol allows a member to publish none."""
    owner.publish(service_key("web"), WEB.encode())
    assert shown(reader_with(owner.take())) == (1, PASSING)


async def test_check_lost_to_a_watermark_is_missing(owner, monkeypatch):
    """Republished facts keep their manifests, and a reader that gets the watermark first knows what it lacks."""
    monkeypatch.setattr(publisher, "TOMBSTONES_MIN", 0)
    await owner.registry.register_service(WEB, [good("a")])
    before = owner.take()
    for id in "xyz":
        await owner.registry.register_service(Service(id, id))
        await owner.registry.deregister_service(id)
    owner.wait(40.0)
    latest = {fact.key: fact for fact in owner.take()}
    reader = reader_with([*before, latest[b"sweb"], latest[WATERMARK_KEY]])
    assert shown(reader) == (1, CRITICAL)
    reader.receive(latest[b"ca"])
    assert shown(reader) == (1, PASSING)


# --- external nodes ---------------------------------------------------------------------------------

SERVICE_KEY = ExternalKey("db", Part.SERVICE, "web")


def entries(*checks, port=0):
    """Return the entries that register checks of the external node, and with a port its service."""
    bodies = {ExternalKey("db", Part.CHECK, check.id): check.encode() for check in checks}
    return bodies | ({SERVICE_KEY: replace(WEB, port=port).encode()} if port else {})


@pytest.mark.slow
@pytest.mark.parametrize("scope", ["web", ""])
async def test_external_instance_never_passes_for_lack_of_a_check(owner, scope):
    """That holds for its own checks and its node's, at registration and deregistration."""
    await owner.external.save({ExternalKey("db", Part.NODE): ExternalNode("db", "host").encode()})
    before, bodies = owner.take(), entries(Check("a", "a", service_id=scope), port=1)
    await owner.external.save(bodies)
    await owner.external.save(dict.fromkeys(reversed(bodies), b""))
    assert sightings(owner, before, owner.take(), EXTERNAL) == {(1, CRITICAL)}


@pytest.mark.slow
async def test_external_node_recovery_does_not_hide_a_missed_service_failure(owner):
    await owner.external.save(entries(Check("a", "a", PASSING, service_id="web"), Check("n", "n"), port=1))
    before = owner.take()
    await owner.external.save(entries(Check("a", "a", service_id="web")))
    await owner.external.save(entries(Check("n", "n", PASSING)))
    assert sightings(owner, before, owner.take(), EXTERNAL) == {(1, CRITICAL)}


@pytest.mark.slow
async def test_external_checks_may_change_at_another_member(owner, tmp_path, monkeypatch, nursery):
    """The holder of the service follows with its manifest, and a healthy instance does not flap meanwhile."""
    other = await Owner(ACCUSER, ServiceFixture(tmp_path / "b", nursery, monkeypatch)).start()
    await owner.external.save(entries(Check("a", "a", PASSING, service_id="web"), port=1))
    before = owner.take()
    other.receive(*before)
    await other.external.save(entries(Check("b", "b", PASSING, service_id="web")))
    await other.external.save({ExternalKey("db", Part.CHECK, "a"): b""})
    changes = other.take()
    other.fixture.stop()
    owner.receive(*changes)
    owner.external._publish(SERVICE_KEY)  # as `Carriers` does
    changes += owner.take()
    assert sightings(owner, before, changes, EXTERNAL) == {(1, PASSING)}
    assert check_ids(owner, EXTERNAL) == {"b"}
    assert shown(reader_with(reversed(before + changes)), EXTERNAL) == (1, PASSING)


# --- a model ----------------------------------------------------------------------------------------

IDS = ("web", "api")


async def change_at_random(owner, rng, ports, statuses):
    """Make one change. Each registration has a new port, which identifies it."""
    registry, id = owner.registry, rng.choice(IDS)
    checks = [ttl(id + name, 1e6, status=rng.choice(statuses)) for name in rng.sample("abc", rng.randrange(3))]
    defined = [check.id for check in registry.checks().values() if not check.is_maintenance]
    scope = id if id in registry.services() and rng.random() < 0.7 else None
    is_healthy = statuses == [PASSING]
    match rng.randrange(8):
        case 0 | 1:
            await registry.register_service(
                Service(id, id, port=next(ports)), checks, replace_checks=rng.random() < 0.5
            )
        case 2 if not is_healthy:
            await registry.deregister_service(id)
        case 3 if defined:
            await registry.deregister_check(rng.choice(defined))
        case 4:
            check = ttl(f"{scope}{rng.randrange(2)}", 1e6, status=rng.choice(statuses), service_id=scope or "")
            await registry.register_check(check)
        case 5 if not is_healthy:
            await registry.set_maintenance(scope, enabled=rng.random() < 0.4, reason="")
        case 6 | 7 if defined:
            await registry.update_ttl(rng.choice(defined), rng.choice(statuses), "")


def deliver_some(rng, reader, in_flight):
    """Deliver or lose some of the facts in flight, in any order; yield after each."""
    rng.shuffle(in_flight)
    for _ in range(rng.randint(0, len(in_flight))):
        fact = in_flight.pop()
        if rng.random() < 0.7:
            reader.receive(fact)
            yield


def assert_converges(owner, reader):
    """After a sync, the reader lists exactly the owner's services and checks."""
    reader.receive(*owner.engine.membership.facts.of(owner.id).values())
    reader.settle()
    facts = reader.catalog.of(owner.id)
    assert {id: held.value for id, held in facts.services.items()} == owner.registry.services()
    assert {id: held.value for id, held in facts.checks.items()} == owner.registry.checks()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(10)))
async def test_instance_that_never_passed_is_never_shown_passing(owner, monkeypatch, seed):
    """An instance may pass once its own checks have all passed and, then or later, those of its node."""
    monkeypatch.setattr(publisher, "TOMBSTONES_MIN", 2)
    rng, ports, reader = Random(seed), count(1), reader_with([])
    in_flight, own_passed, passed = [], set(), set()
    for _ in range(80):
        if rng.random() < 0.03:
            await owner.start()
        else:
            await change_at_random(owner, rng, ports, [PASSING, PASSING, WARNING, CRITICAL])
        owner.wait(rng.choice((0.0, 0.0, 10.0)))
        reader.now += 10.0
        failing = {check.service_id for check in owner.registry.checks().values() if check.status is not PASSING}
        own_passed |= {service.port for service in owner.registry.services().values() if service.id not in failing}
        passed |= set() if "" in failing else own_passed
        in_flight += owner.take()
        for _ in deliver_some(rng, reader, in_flight):
            for port, status in filter(None, (shown(reader, id=id) for id in IDS)):
                assert status is not PASSING or port in passed
    assert_converges(owner, reader)


@pytest.mark.parametrize("seed", range(examples(5)))
async def test_instance_that_always_passes_never_flaps(owner, seed):
    """Once a reader has seen it pass, no change of passing checks makes it critical."""
    rng, ports, reader = Random(seed), count(1), reader_with([])
    in_flight, seen_passing = [], set()
    for _ in range(80):
        await change_at_random(owner, rng, ports, [PASSING])
        in_flight += owner.take()
        for _ in deliver_some(rng, reader, in_flight):
            passing = {id for id in IDS if (instance := shown(reader, id=id)) and instance[1] is PASSING}
            assert seen_passing <= passing
            seen_passing = passing
    assert_converges(owner, reader)
