"""Tags that do not fit in a record, as their owner and another member see them."""

import pytest

from shoal.protocol.swim.effects import Changed, ChangeKind
from shoal.protocol.swim.members.tags import TAGS_KEY, TAGS_SIZE_MAX, encode_tags
from shoal.protocol.wire.field import pack
from shoal.protocol.wire.statement import decode_statement
from tests.protocol.swim.bench import ME, PEER, deliver_claim, only, started
from tests.protocol.wire.fact_sample import sign_fact, sign_watermark

SMALL = {"dc": "dc1", "role": "web"}
LARGE = {"role": "web", "token": "x" * 300}


def kinds(effects):
    return [effect.change.kind for effect in only(Changed, effects)]


def with_large_peer():
    engine = started(ME, None, PEER.record(7, tags=SMALL))
    assert kinds(deliver_claim(engine, 0.0, sign_fact(PEER, TAGS_KEY, 10, encode_tags(LARGE)))) == [ChangeKind.UPDATE]
    return engine


def test_only_the_largest_tags_are_left_out_of_the_record():
    engine = started()
    tags = {"a": "x" * 2_048, "b": "x" * 255, "c": "x" * 250, "role": "web"}
    engine.set_tags(0.0, tags, ())
    assert engine.own_member.tags == tags
    assert [key for key, _ in decode_statement(engine.local.record.raw).tags] == ["c", "role"]
    assert engine.membership.facts.get(ME.id, TAGS_KEY).value == encode_tags(tags)
    engine.set_tags(0.0, {}, ("a", "b"))
    assert list(engine.own_member.tags) == ["c", "role"]
    assert not engine.membership.facts.get(ME.id, TAGS_KEY).value


def test_largest_set_fits_in_a_fact():
    engine = started()
    tags = {"a": "x" * 2_000, "b": "x" * 1_887}
    engine.set_tags(0.0, tags, ())
    assert len(engine.membership.facts.get(ME.id, TAGS_KEY).value) == TAGS_SIZE_MAX


def test_large_tags_outlast_a_refutation_and_a_republished_fact():
    engine = with_large_peer()
    assert kinds(deliver_claim(engine, 0.0, PEER.record(8, begun=7, tags=SMALL))) == []
    assert kinds(deliver_claim(engine, 0.0, sign_fact(PEER, TAGS_KEY, 11, encode_tags(LARGE)))) == []
    assert dict(engine.membership.get(PEER.id).record.tags) == SMALL | LARGE


@pytest.mark.parametrize(
    "fact",
    [
        sign_fact(PEER, TAGS_KEY, 11, b""),
        sign_watermark(PEER, 11),
        sign_fact(PEER, TAGS_KEY, 11, b"\xc1"),
        sign_fact(PEER, TAGS_KEY, 11, pack([("a", "line\nbreak")])),
    ],
    ids=["tombstone", "watermark", "not msgpack", "control character"],
)
def test_record_has_the_tags_again_without_a_valid_fact(fact):
    engine = with_large_peer()
    generation = engine.membership.generation
    assert kinds(deliver_claim(engine, 0.0, fact)) == [ChangeKind.UPDATE]
    assert dict(engine.membership.get(PEER.id).record.tags) == SMALL
    assert engine.membership.generation > generation
