"""One node's catalog with simulated members: what it lists, and which topics a change affects."""

from collections.abc import Callable

import pytest
import trio
import trio.testing

from shoal.node.services.catalog import Catalog
from shoal.node.services.topic_index import ALL_CHECKS, COORDINATES, NODES, SERVICES, Topic
from shoal.protocol.catalog.check import Check, CheckStatus, check_key
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.status import Status
from shoal.protocol.swim.facts.vivaldi import Coordinate
from shoal.protocol.swim.members.fact_digest import COORDINATE_KEY
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import Node, Step, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.node.catalog_feed import feed, instances_of, tags_of

FIRST = 1_000
WEB: Topic = ("service", "web")
WEB_CHECKS: Topic = ("checks", "web")
OTHER: Topic = ("service", "other")


class ThreeMembers:
    """Three members, and the catalog of the first."""

    def __init__(self) -> None:
        self.world = World(5, Settings.local(), transport=ObjectTransport)
        self.catalog: Catalog | None = None
        self.world.watch(self)
        self.nodes = self.world.cluster(3)
        self.held = Catalog(self.nodes[0].engine.membership, FIRST)
        self.catalog = self.held
        self.world.run(5.0)

    def see_step(self, step: Step) -> None:
        """Apply an effect of the first member's engine to the catalog."""
        if self.catalog is None or step.node is not self.nodes[0]:
            return
        for effect in step.effects:
            feed(self.catalog, effect)

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Do nothing: events of the simulated world do not concern the catalog."""

    def publish(self, who: int, key: bytes, value: bytes | None) -> None:
        """Publish a fact of a member, and wait until the first has received it."""
        self.world.put_fact(self.nodes[who], key, value)
        self.world.run(1.0)

    def touched(self, act: Callable[[], object], *topics: Topic) -> list[bool]:
        """Return the answers whose indexes `act` raises."""
        before = [self.held.topics.index(topic) for topic in topics]
        act()
        return [self.held.topics.index(topic) > index for topic, index in zip(topics, before, strict=True)]

    def offer(self, who: int, id: str = "web1", name: str = "web", *tags: str) -> None:
        """Publish a service of a member."""
        self.publish(who, service_key(id), Service(id, name, tags).encode())


def test_service_is_listed_until_its_last_instance_is_removed() -> None:
    place = ThreeMembers()
    place.offer(1, "web1", "web", "a")
    place.offer(2, "web1", "web", "b")
    assert tags_of(place.held) == {"web": frozenset({"a", "b"})}
    assert {id for id, _ in instances_of(place.held, "web")} == {place.nodes[1].id, place.nodes[2].id}
    place.publish(1, service_key("web1"), None)
    assert [id for id, _ in instances_of(place.held, "web")] == [place.nodes[2].id]
    place.offer(2, "web1", "renamed")
    assert tags_of(place.held) == {"renamed": frozenset()}


def test_change_touches_only_the_affected_topics() -> None:
    """A service or its check affects one name; a node check affects all of them."""
    place = ThreeMembers()
    topics = (WEB, WEB_CHECKS, OTHER, SERVICES, ALL_CHECKS, NODES)
    assert place.touched(lambda: place.offer(1), *topics) == [True, True, False, True, False, False]
    check = Check("c", "c", CheckStatus.PASSING, service_id="web1")
    put = place.touched(lambda: place.publish(1, check_key("c"), check.encode()), *topics)
    assert put == [True, True, False, False, True, False]
    whole = Check("disk", "disk", CheckStatus.WARNING)
    of_node = place.touched(lambda: place.publish(1, check_key("disk"), whole.encode()), *topics)
    assert of_node == [True, True, False, False, True, False]


async def test_own_leave_empties_and_wakes_all_topics_until_the_node_returns(
    autojump_clock: trio.testing.MockClock, nursery: trio.Nursery
) -> None:
    place = ThreeMembers()
    place.offer(1)
    place.offer(0)
    world, node = place.world, place.nodes[0]
    woken: list[Topic] = []

    async def wait(topic: Topic) -> None:
        await place.held.topics.wait(topic, place.held.topics.index(topic))
        woken.append(topic)

    topics = (WEB, SERVICES, NODES, ("node", "n1"))
    for topic in topics:
        nursery.start_soon(wait, topic)
    await trio.testing.wait_all_tasks_blocked()
    world.leave(node)
    world.run(5.0)
    await trio.testing.wait_all_tasks_blocked()
    assert sorted(woken) == sorted(topics)
    assert (place.held.shown_ids(), tags_of(place.held)) == ([], {})
    back = place.touched(lambda: (world.join(node, place.nodes[1]), world.run(5.0)), *topics)
    assert back == [True] * len(topics)
    assert len(instances_of(place.held, "web")) == 2


def test_service_names_are_case_insensitive_and_case_preserving() -> None:
    place = ThreeMembers()
    assert place.touched(lambda: place.offer(1, "a", "Web", "x"), WEB, WEB_CHECKS) == [True, True]
    assert place.touched(lambda: place.offer(2, "b", "WEB", "y"), WEB, WEB_CHECKS) == [True, True]
    assert tags_of(place.held) == {"Web": frozenset({"x"}), "WEB": frozenset({"y"})}
    assert {held.value.name for _, held in instances_of(place.held, "wEb")} == {"Web", "WEB"}
    check = Check("c", "c", CheckStatus.PASSING, service_id="a")
    assert place.touched(lambda: place.publish(1, check_key("c"), check.encode()), WEB, WEB_CHECKS) == [True, True]
    assert place.touched(lambda: place.publish(1, service_key("a"), None), WEB, WEB_CHECKS) == [True, True]
    assert [held.value.name for _, held in instances_of(place.held, "web")] == ["WEB"]


def test_check_is_listed_with_its_service_and_changes_with_it() -> None:
    place = ThreeMembers()
    place.offer(1)
    place.publish(1, check_key("c"), Check("c", "c", CheckStatus.PASSING, service_id="web1").encode())
    assert place.touched(lambda: place.offer(1, "web1", "web", "blue"), ALL_CHECKS) == [True]
    assert place.touched(lambda: place.offer(1, "web1", "web", "blue"), ALL_CHECKS) == [False]


def test_new_coordinate_wakes_only_coordinate_waiters() -> None:
    place = ThreeMembers()
    moved = Coordinate((0.5, *(0.0,) * 7), 0.5, 0.0, 0.001).encode()
    topics = (COORDINATES, NODES, SERVICES, ALL_CHECKS, ("node", "n2"))
    touched = place.touched(lambda: place.publish(1, COORDINATE_KEY, moved), *topics)
    assert touched == [True, False, False, False, False]


def test_empty_result_index_is_above_the_initial_one_and_never_decreases() -> None:
    place = ThreeMembers()
    assert place.held.topics.index(OTHER) == FIRST
    place.offer(1, "o", "other")
    there = place.held.topics.index(OTHER)
    place.publish(1, service_key("o"), None)
    assert place.held.topics.index(OTHER) > there > FIRST


def test_failure_wakes_affected_waiters_and_suspicion_wakes_none() -> None:
    place = ThreeMembers()
    place.offer(1)
    victim = place.nodes[1]
    membership = place.nodes[0].engine.membership

    def until(status: Status) -> None:
        def reached() -> bool:
            member = membership.get(victim.id)
            return member is not None and member.status is status

        assert place.world.run_until(reached, 60.0, 0.05) is not None

    topics = (WEB, ALL_CHECKS, NODES, SERVICES)
    place.world.crash(victim)
    assert place.touched(lambda: until(Status.SUSPECT), *topics) == [False, False, False, False]
    assert place.touched(lambda: until(Status.FAILED), *topics) == [True, True, False, False]
    assert [id for id, _ in instances_of(place.held, "web")] == [victim.id]


def test_left_member_and_its_services_are_hidden() -> None:
    place = ThreeMembers()
    place.offer(1)
    topics = (WEB, ALL_CHECKS, NODES, SERVICES)

    def leave() -> None:
        place.world.leave(place.nodes[1])
        place.world.run(2.0)

    assert place.touched(leave, *topics) == [True, True, True, True]
    assert tags_of(place.held) == {}
    assert place.nodes[1].id not in place.held.shown_ids()


async def test_wait_ends_with_a_change_and_leaves_nothing_behind() -> None:
    place = ThreeMembers()
    ended: list[Topic] = []

    async def wait(topic: Topic) -> None:
        await place.held.topics.wait(topic, place.held.topics.index(topic))
        ended.append(topic)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait, WEB)
        nursery.start_soon(wait, OTHER)
        await trio.testing.wait_all_tasks_blocked()
        place.offer(1)
        await trio.testing.wait_all_tasks_blocked()
        assert ended == [WEB]
        nursery.cancel_scope.cancel()
    assert not place.held.topics._waiting
    assert not place.held.topics._waiting_on


@pytest.mark.slow
def test_member_accused_before_first_contact_is_shown_as_failed() -> None:
    place = ThreeMembers()
    place.offer(1, "web1", "web")
    place.world.crash(place.nodes[1])
    place.world.run(60.0)
    newcomer = place.world.add()
    shown: list[Status] = []

    class Watcher:
        """Reads what the newcomer lists after each of its steps."""

        def see_step(self, step: Step) -> None:
            member = step.node.engine.membership.get(place.nodes[1].id)
            if step.node is newcomer and member is not None:
                shown.append(member.serf_status)

        def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
            """Nothing that befalls the world concerns it."""

    place.world.watch(Watcher())
    place.world.join(newcomer, place.nodes[0])
    place.world.run(30.0)
    assert set(shown) == {Status.FAILED}
    member = newcomer.engine.membership.get(place.nodes[1].id)
    assert member is not None
    assert member.status is Status.FAILED
