"""`send` and `broadcast`. With KINSHIP_PACKAGE=kinship, these tests run against the original."""

import asyncio

import pytest

from tests.shoal.kinship.harness import SOON_S, Cluster, kinship, local
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


def next_message(events):
    """Return the sender's name, the data and the broadcast flag of the next message."""
    found = next(event for event in events if event is None or isinstance(event, kinship.UserMessage))
    return found.sender.name, found.data, found.broadcast


@pytest.fixture(scope="module")
def pair():
    """Run two nodes that know each other."""
    with Cluster(local("a")) as a, Cluster(local("b", seeds=[a.local.addr])) as b:
        wait_until("a and b have met", lambda: a.member("b") and b.member("a"), SOON_S)
        yield a, b


def test_messages_reach_the_other_member_only(pair):
    """A sender does not hear its own broadcast, and both sides count what they handled."""
    a, b = pair
    at_a, at_b = a.events(SOON_S), b.events(SOON_S)
    sent, received = a.stats().user_messages_sent, b.stats().user_messages_received
    a.broadcast(b"x" * 256)
    assert next_message(at_b) == ("a", b"x" * 256, True)
    for member, data in ((a.member("b"), b""), ("b", bytearray(b"\xff" * 65_536))):
        a.send(member, data)
        assert next_message(at_b) == ("a", data, False)
    b.send("a", b"reply", timeout=SOON_S)
    assert next_message(at_a) == ("b", b"reply", False)
    assert (a.stats().user_messages_sent - sent, b.stats().user_messages_received - received) == (3, 3)


def test_invalid_messages_are_rejected(pair):
    """Each mistake has its own exception."""
    a, _ = pair
    too_large = a.stats().user_messages_too_large
    with pytest.raises(kinship.MessageTooLarge):
        a.send("b", bytes(65_537))
    with pytest.raises(kinship.MessageTooLarge):
        a.broadcast(bytes(257))
    for nobody in ("a", a.local, "unknown"):
        with pytest.raises(kinship.NotAMember):
            a.send(nobody, b"")
    for call in (lambda: a.send(7, b""), lambda: a.send("b", "text"), lambda: a.broadcast(7)):
        with pytest.raises(TypeError):
            call()
    assert a.stats().user_messages_too_large == too_large + 2


@pytest.mark.long
def test_member_object_refers_to_one_process(pair):
    """After a restart only the name reaches the node. A node that has left neither sends nor receives."""
    a, _ = pair

    async def main():
        async with kinship.Cluster(local("c", seeds=[a.local.addr])) as c:
            wait_until("c has joined", lambda: a.member("c"), SOON_S)
            old = a.member("c")
            await c.leave()
            for call in (lambda: c.send("a", b""), lambda: c.broadcast(b"")):
                with pytest.raises(kinship.KinshipClosed):
                    await call()
        wait_until("c has left", lambda: a.member("c").state is kinship.State.LEFT, SOON_S)
        with pytest.raises(kinship.NotAMember):
            a.send("c", b"")
        async with kinship.Cluster(local("c", bind=old.addr, seeds=[a.local.addr])) as c:
            wait_until("c has rejoined", lambda: a.member("c").epoch != old.epoch and c.member("a"), SOON_S)
            at_a, at_c = a.events(SOON_S), c.events()
            with pytest.raises(kinship.NotAMember):
                a.send(old, b"")
            a.send("c", b"ping")
            message = await anext(event async for event in at_c if isinstance(event, kinship.UserMessage))
            await c.send(message.sender, message.data)
            assert next_message(at_a) == ("c", b"ping", False)
            await c.broadcast(b"all")
            assert next_message(at_a) == ("c", b"all", True)

    asyncio.run(asyncio.wait_for(main(), 2 * SOON_S))
