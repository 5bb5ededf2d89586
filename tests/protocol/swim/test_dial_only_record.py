"""A dial-only member's address: what it equals, and how its record carries it."""

import copy
from dataclasses import replace

import pytest

from shoal.protocol.address import Address, PrivateAddress
from shoal.protocol.swim.effects import Changed
from shoal.protocol.wire.statement import CAN_FORWARD, CAPABILITIES, RECORD_SIZE_MAX, decode_statement
from tests.protocol.swim.bench import ACCUSER, FIRST, ME, PEER, deliver_claim, make_engine, only, started

LOCAL = Address("192.168.1.20", 7946)


def test_private_address_equals_only_that_of_the_same_member():
    own = PrivateAddress.of(ME.id, LOCAL)
    same = copy.deepcopy(PrivateAddress.of(ME.id, LOCAL, (PEER.id,)))
    assert own == same
    assert len({own, same}) == 1
    for other in (LOCAL, PrivateAddress.of(PEER.id, LOCAL), PrivateAddress.of(ME.id, LOCAL._replace(port=1))):
        assert own != other
        assert other != own
        assert other not in [own]
        assert own not in [other]
    assert str(own) == str(LOCAL)


def _device():
    engine = started(ME, None, PEER.record(FIRST))
    engine.local.update(0.0, replace(engine.local.profile, address=PrivateAddress.of(ME.id, LOCAL)))
    return engine


def _published_address(engine):
    return decode_statement(engine.local.record.raw).address


def test_gateways_are_published_without_an_event_and_survive_a_move():
    engine = _device()
    assert not only(Changed, engine.set_gateways(0.0, (PEER.id, ACCUSER.id), was_cut_off=True))
    engine.set_address(0.0, Address("10.1.1.1", 7946))
    address = _published_address(engine)
    assert (address.host, address.is_dialable, address.gateways) == ("10.1.1.1", False, (PEER.id, ACCUSER.id))


@pytest.mark.parametrize(
    ("named", "read"),
    [
        ((PEER.id, PEER.id), (PEER.id,)),
        ((ME.id, PEER.id), (PEER.id,)),
        ((PEER.id, ACCUSER.id, ME.id), ()),
        ((b"short",), ()),
    ],
)
def test_invalid_gateways_leave_the_record_valid(named, read):
    engine = _device()
    engine.set_gateways(0.0, named, was_cut_off=True)
    assert not _published_address(engine).is_dialable
    assert _published_address(engine).gateways == read


def _fill_record(engine):
    def fits(size):
        engine.set_tags(0.0, {"a": "x" * min(size, 255), "b": "x" * max(0, size - 255)}, ())
        return not engine.local.large_tags

    assert fits(next(size for size in range(1_000) if not fits(size)) - 1)


def test_full_record_keeps_its_gateways():
    engine = _device()
    _fill_record(engine)
    engine.set_gateways(0.0, (PEER.id, ACCUSER.id), was_cut_off=True)
    deliver_claim(engine, 0.0, ME.record(FIRST + (1 << 40), begun=FIRST, start=(1 << 64) - 1))
    assert not engine.local.large_tags
    assert _published_address(engine).gateways == (PEER.id, ACCUSER.id)


def test_full_record_gives_up_only_the_gateway_capability():
    unix_ms = 1 << 40
    engine = make_engine(incarnation=unix_ms)
    engine.start(0.0)
    deliver_claim(engine, 0.0, PEER.record(FIRST))
    engine.set_capabilities(0.0, CAPABILITIES | CAN_FORWARD)
    _fill_record(engine)
    assert engine.local.record.capabilities == CAPABILITIES | CAN_FORWARD
    deliver_claim(engine, 0.0, ME.record(unix_ms + 1_000, begun=FIRST, start=(1 << 64) - 1))
    assert len(engine.local.record.raw) >= RECORD_SIZE_MAX - 1
    assert engine.local.record.capabilities == CAPABILITIES
