"""A node is ready whenever its member list contains a live member of a running cluster that it has synced with."""

from collections.abc import AsyncIterator, Callable
from pathlib import Path
from random import Random

import pytest
import trio

from shoal.api.facade import Facade
from shoal.node.cluster.attempt import Attempt
from shoal.node.config.config import Config
from shoal.node.node import Node
from shoal.node.startup import bring_up
from shoal.protocol.address import Address
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.wire.message import Claim, Packet
from tests.node.node_harness import NodeHarness

SEED = "127.0.0.1:9"
ORDERS = 200
LENGTH = 12
"""Number of events in one order."""


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    """Run a node with a seed."""
    config = Config.local(name="a", data_dir=tmp_path, bind="127.0.0.1:0", join=[SEED])
    async with bring_up(config) as node:
        yield node


class SeedAndMember:
    """A node, the seed that it joins, and a member that comes and goes."""

    def __init__(self, node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
        """Each handshake of the node waits for the test."""
        self.node = node
        self.view = Facade(node)
        self._other = NodeHarness("b", 9, node.driver.keyring)
        self._answers, self._waiting = trio.open_memory_channel[Attempt](64)
        monkeypatch.setattr(node.dialer, "join", self._join)
        node.seeds.answered = False
        for member in node.members():
            if member.id != node.local.id:
                node.membership.drop(member)
        node._components.change_count += 1

    async def _join(self, address: Address) -> Attempt:
        return await self._waiting.receive()

    def events(self) -> list[Callable[[], object]]:
        """Return all possible events."""
        return [self.arrive, self.fail, self.go, self.be_pruned, self.answer, self.refuse, self.replace_seeds]

    def arrive(self) -> None:
        """Add the other member to the engine's list, and end the sync with it, before any task has run."""
        local, driver = self._other.engine.local, self.node.driver
        if self._other.engine.standing.has_left:
            self._other.driver.perform(self._other.engine.join(driver.now, Address("127.0.0.1", 1))[1])
        member = self.node.membership.get(local.profile.id)
        if member is not None and not member.is_live:
            self._other.driver.perform(self._other.engine.set_tags(driver.now, {"n": str(local.incarnation)}, ()))
        packet = Packet((), (Claim(local.record),))
        driver.perform(self.node.engine.handle_packet(driver.now, local.profile.id, packet))
        self.node.peer_feed.handle_synced(local.profile.id)

    def fail(self) -> None:
        """Mark the other member failed."""
        member = self.node.membership.get(self._other.identity.id)
        if member is not None:
            self.node.membership.mark_failed(self.node.driver.now, member)
            self.node._components.change_count += 1

    def go(self) -> None:
        """Apply the other member's leave."""
        driver = self.node.driver
        self._other.driver.perform(self._other.engine.leave(driver.now))
        packet = Packet((), (Claim(self._other.engine.local.record),))
        driver.perform(self.node.engine.handle_packet(driver.now, self._other.identity.id, packet))

    def be_pruned(self) -> None:
        """Prune the other member, if it has failed."""
        driver, id = self.node.driver, self._other.identity.id
        driver.perform(self.node.engine.force_leave(driver.now, id, prune=True))

    def answer(self) -> None:
        """Have the seed accept; the task that waits for it runs later."""
        self._answers.send_nowait(Attempt(peer=self._other.identity.id, met=self._other.identity.id))

    def refuse(self) -> None:
        """Have the seed reject the join temporarily."""
        self._answers.send_nowait(Attempt(refusal=Refusal.BUSY, reason="busy"))

    def replace_seeds(self) -> None:
        """Replace the seeds."""
        self.node.seeds.replace([SEED, "127.0.0.1:10"])

    def check(self) -> None:
        """Compare the list with the readiness."""
        shown = [(row.name, row.status) for row in self.view.members.all() if not row.is_local]
        if any(status in (Status.ALIVE, Status.SUSPECT) for _, status in shown):
            assert self.view.health().ok, (shown, self.view.health().reason)


@pytest.mark.slow
async def test_node_is_ready_while_its_list_has_a_live_member(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in range(ORDERS):
        rng = Random(number)
        peers = SeedAndMember(node, monkeypatch)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(node.run_seeds)
            for _ in range(LENGTH):
                rng.choice(peers.events())()
                peers.check()
                for _ in range(rng.randrange(4)):
                    await trio.lowlevel.checkpoint()
                    peers.check()
            nursery.cancel_scope.cancel()
        peers.arrive()
        peers.check()


async def test_node_with_unreachable_seeds_is_not_ready_until_a_member_joins(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    peers = SeedAndMember(node, monkeypatch)
    node.seeds.replace([SEED])
    assert peers.view.health().reason == f"not joined yet: no response from {SEED}"
    peers.arrive()
    assert peers.view.health().ok
