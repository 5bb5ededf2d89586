"""An owner stays within its receivers' rate limit, keeps the order of its changes, and publishes output last."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import FactMerged
from shoal.protocol.swim.facts import publisher
from shoal.protocol.swim.facts.pacer import OUTPUTS_PER_INTERVAL, Priority
from shoal.protocol.wire.fact import FACT_SIZE_MAX
from tests.protocol.swim.bench import ME, advance, only, started
from tests.support.effort import examples

T = 1_700_000_000_000


def published(effects):
    return [(effect.fact.key, effect.fact.value) for effect in only(FactMerged, effects)]


def own(engine):
    return {fact.key: fact.value for fact in engine.membership.facts.of(ME.id).values() if fact.value}


def exhausted(*keys):
    """Return an engine that has published some keys and spent its allowance."""
    engine = started(ME)
    for key in keys:
        engine.put_fact(0.0, T, key, b"first")
    allowance = engine.facts.allowance
    allowance.spend(0.0, allowance.available(0.0))
    return engine


def test_changes_wait_for_the_allowance_and_only_the_last_value_is_published():
    engine = exhausted()
    for value in (b"1", b"2", b"3"):
        assert not published(engine.put_fact(0.0, T, b"web", value))
    assert engine.fact_pacer.has_value(b"web")
    assert engine.fact_pacer.change_delay_s(0.04) == 0.04
    assert published(advance(engine, 0.1)) == [(b"web", b"3")]
    assert engine.fact_pacer.change_delay_s(0.1) == 0


def test_an_immediate_fact_overtakes_the_backlog():
    engine = exhausted()
    engine.put_fact(0.0, T, b"web", b"80")
    assert published(engine.put_fact(0.0, T, b"i", b"1", priority=Priority.IMMEDIATE)) == [(b"i", b"1")]


@pytest.mark.slow
@settings(max_examples=examples(15))
@given(st.lists(st.sampled_from([0.0, 0.0, 0.01, 0.06]), min_size=1, max_size=12))
def test_a_chain_of_waiting_deploys_never_empties_the_service(pauses_s):
    engine = exhausted(b"app-0")
    now, seen = 0.0, []
    for number, pause_s in enumerate(pauses_s, 1):
        seen += published(engine.put_fact(now, T, b"app-%d" % number, b"new"))
        seen += published(engine.put_fact(now, T, b"app-%d" % (number - 1), None))
        now += pause_s
        seen += published(advance(engine, now))
    seen += published(advance(engine, now + 2))
    listed = {b"app-0"}
    for key, value in seen:
        listed = listed | {key} if value else listed - {key}
        assert listed
    assert listed == own(engine).keys() == {b"app-%d" % len(pauses_s)}


def test_a_waiting_change_is_validated_at_once(monkeypatch):
    monkeypatch.setattr(publisher, "OWN_FACTS_MAX", 2)
    engine = exhausted(b"a")
    with pytest.raises(InvalidRequest, match="too large"):
        engine.put_fact(0.0, T, b"b", bytes(FACT_SIZE_MAX))
    engine.put_fact(0.0, T, b"b", b"1")
    with pytest.raises(InvalidRequest, match="limits"):
        engine.put_fact(0.0, T, b"c", b"1")
    engine.put_fact(0.0, T, b"a", None)
    engine.put_fact(0.0, T, b"c", b"1")
    advance(engine, 1.0)
    assert own(engine) == {b"b": b"1", b"c": b"1"}


def test_output_is_spread_out_and_delays_no_change():
    engine = started(ME)
    keys = [b"check-%d" % number for number in range(3 * OUTPUTS_PER_INTERVAL)]
    for key in keys:
        engine.put_fact(0.0, T, key, b"first")
    at_once = [one for key in keys for one in published(engine.put_fact(0.0, T, key, b"out", priority=Priority.OUTPUT))]
    assert len(at_once) == OUTPUTS_PER_INTERVAL
    assert published(engine.put_fact(0.0, T, keys[-1], b"critical")) == [(keys[-1], b"critical")]
    assert published(engine.put_fact(0.0, T, keys[-2], None)) == [(keys[-2], b"")]
    assert len(published(advance(engine, 1.0))) == OUTPUTS_PER_INTERVAL
    assert engine.fact_pacer.output_delay_s(1.0) == 1.0
    advance(engine, 3.0)
    assert own(engine) == dict.fromkeys(keys[:-2], b"out") | {keys[-1]: b"critical"}


def test_output_leaves_half_of_the_allowance_to_changes():
    engine = exhausted(b"check")
    engine.put_fact(0.0, T, b"check", b"out", priority=Priority.OUTPUT)
    assert not published(advance(engine, 10.0))
    assert published(engine.put_fact(10.0, T, b"web", b"80"))


def test_output_does_not_overtake_a_waiting_status():
    engine = exhausted(b"check")
    engine.put_fact(0.0, T, b"check", b"critical")
    engine.put_fact(0.0, T, b"check", b"critical, with new output", priority=Priority.OUTPUT)
    assert published(advance(engine, 1.0)) == [(b"check", b"critical, with new output")]


def test_a_compaction_waits_for_the_allowance(monkeypatch):
    monkeypatch.setattr(publisher, "TOMBSTONES_MIN", 2)
    engine = exhausted(*(b"%d" % number for number in range(30)))
    for number in range(16):
        engine.put_fact(0.0, T, b"%d" % number, None)
    for step in range(1, 20):
        advance(engine, step / 20)
        assert engine.facts.allowance.available(step / 20) >= 0
    engine.put_fact(1.0, T, b"29", b"critical")
    advance(engine, 1.06)
    assert own(engine)[b"29"] == b"critical"
    advance(engine, 40.0)
    assert len(engine.membership.facts.of(ME.id)) == 14 + 1, "the values and the watermark"


def test_output_does_not_prolong_a_backlog():
    keys = [b"check-%d" % number for number in range(30)]
    engine = exhausted(*keys)
    for key in keys:
        engine.put_fact(0.0, T, key, b"critical")
    for step in range(1, 13):
        advance(engine, step / 20)
        for key in keys:
            engine.put_fact(step / 20, T, key, b"critical %d" % step, priority=Priority.OUTPUT)
    assert engine.fact_pacer.change_delay_s(0.6) == 0


def test_a_stop_publishes_the_waiting_changes():
    engine = exhausted(b"check")
    engine.put_fact(0.0, T, b"check", b"critical")
    assert published(engine.flush_queued(0.0)) == [(b"check", b"critical")]
