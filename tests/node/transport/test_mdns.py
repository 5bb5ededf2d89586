"""Reading mDNS announcements. These tests open no sockets."""

import random
from types import SimpleNamespace

import pytest
import trio
from zeroconf import DNSIncoming, DNSText, RecordUpdate

from shoal.node.transport import mdns
from shoal.node.transport.mdns import PEERS_MAX, SERVICE, TTL_S, Announcements, Mdns, read_announcement
from shoal.protocol.address import Address

OWN, PEER = Address("10.0.0.1", 7946), Address("10.0.0.2", 7946)


def text(address=PEER, name="prod", alone=1, more=()):
    fields = [field.encode() for field in (f"name={name}", f"addr={address}", f"alone={alone}", *more)]
    return b"".join(bytes([len(field)]) + field for field in fields)


def receive(heard, content, ttl=TTL_S, service=SERVICE):
    heard.async_update_records(None, 0.0, [RecordUpdate(DNSText(f"x.{service}", 16, 1, ttl, content), None)])


@pytest.mark.parametrize(
    "address", ["", "seed.test:1", "10.0.0.2", "10.0.0.2:0", "0.0.0.0:1", "224.0.0.251:1", "[fe80::1%lo]:1", "é:1"]
)
def test_unusable_addresses_are_ignored(address):
    assert read_announcement(text(address), "prod") is None


def test_other_names_and_long_records_are_ignored():
    assert read_announcement(text(more=["later=1"]), "prod") == (PEER, True)
    assert read_announcement(text(name="prod2"), "prod") is None
    assert read_announcement(text(more=["x" * 255] * 2), "prod") is None


def test_damaged_records_raise_nothing():
    rng = random.Random(1)
    for _ in range(2_000):
        damaged = bytearray(text())
        for _ in range(rng.randint(1, 3)):
            damaged[rng.randrange(len(damaged))] = rng.randrange(256)
        found = read_announcement(bytes(damaged[: rng.randint(0, 2 * len(damaged))]), "prod")
        assert found is None or (found[0].port and found[0].packed_host())


def test_only_changes_are_reported():
    changes = []
    heard = Announcements("prod", OWN, lambda: changes.append(heard.peers()))
    receive(heard, text(OWN))
    receive(heard, text(), service="_http._tcp.local.")
    for alone in (1, 1, 0, 0):
        receive(heard, text(alone=alone))
    receive(heard, text(alone=0), ttl=0)
    assert changes == [{PEER: True}, {PEER: False}, {}]


def test_announcements_are_limited_in_number_and_age(monkeypatch):
    heard = Announcements("prod", OWN, lambda: None)
    for port in range(1, PEERS_MAX + 11):
        receive(heard, text(PEER._replace(port=port)), ttl=2**31)
    assert [address.port for address in heard.peers()] == list(range(11, PEERS_MAX + 11))
    later = mdns.time.monotonic() + TTL_S
    with monkeypatch.context() as patch:
        patch.setattr(mdns.time, "monotonic", lambda: later)
        assert heard.peers() == {}


def test_late_response_does_not_undo_a_goodbye(monkeypatch):
    heard = Announcements("prod", OWN, lambda: None)
    with monkeypatch.context() as patch:
        patch.setattr(mdns.time, "monotonic", lambda: 100.0)
        for ttl in (TTL_S, 0, TTL_S):
            receive(heard, text(), ttl)
        assert heard.peers() == {}
        patch.setattr(mdns.time, "monotonic", lambda: 100.0 + mdns.GOODBYE_HOLD_S)
        receive(heard, text())
        assert heard.peers() == {PEER: True}


@pytest.fixture
async def querier(monkeypatch):
    """Return a querier that records its packets, and hears its own response unless it `is_deaf`."""
    monkeypatch.setattr(mdns, "time", SimpleNamespace(monotonic=trio.current_time))
    querier = SimpleNamespace(heard=Announcements("prod", OWN, lambda: None), sent={}, is_deaf=False)

    def send(query):
        querier.sent[trio.current_time()] = DNSIncoming(query.packets()[0])
        if not querier.is_deaf:
            receive(querier.heard, text(OWN))

    querier.run = Mdns(SimpleNamespace(send=send), "prod", "own", OWN, querier.heard).run_queries
    return querier


async def test_queries_list_answers_for_half_of_their_lifetime(querier, autojump_clock):
    receive(querier.heard, text())
    with trio.move_on_after(2 * TTL_S):
        await querier.run()
    assert max(querier.sent) > TTL_S
    for at, query in querier.sent.items():
        expected = [(SERVICE, f"x.{SERVICE}", int(TTL_S - at))] if at < TTL_S / 2 else []
        assert [(answer.name, answer.alias, answer.ttl) for answer in query.answers()] == expected


async def test_responses_of_peers_postpone_a_query_until_the_own_record_is_old(querier, autojump_clock, nursery):
    nursery.start_soon(querier.run)
    while trio.current_time() < TTL_S:
        await trio.sleep(10)
        receive(querier.heard, text())
    [at] = list(querier.sent)[len(mdns.FIRST_QUERY_DELAYS_S) :]
    assert at > TTL_S / 2


async def test_queries_end_when_nothing_is_received(querier, autojump_clock):
    querier.is_deaf = True
    with trio.fail_after(TTL_S):
        await querier.run()
    assert len(querier.sent) > len(mdns.FIRST_QUERY_DELAYS_S)


async def test_a_name_that_cannot_be_encoded_is_not_listed(querier, autojump_clock):
    receive(querier.heard, text(), service="\N{REPLACEMENT CHARACTER}" * 60 + f".{SERVICE}")
    with trio.move_on_after(1):
        await querier.run()
    assert [query.answers() for query in querier.sent.values()] == [[]]
