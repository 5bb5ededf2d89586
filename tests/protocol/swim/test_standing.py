"""The table of a node's standings."""

from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.standing import TIME_LIMITS, TRANSITIONS, Input, OwnStanding, Standing

SETTINGS = Settings.lan()
RACE_S = 10 * SETTINGS.probe_interval_s
SEAT_LOSSES = (Input.LOST_RACE, Input.NOT_ADMITTED, Input.OVER_LIMIT)
STEPS = st.lists(st.tuples(st.floats(0, 100), st.sampled_from(Input)))


def _starting_as(initial):
    standing = OwnStanding(SETTINGS)
    standing.start(0.0, initial, was_member=False)
    return standing


def test_exactly_the_standings_with_a_time_limit_expire():
    assert TIME_LIMITS.keys() == TRANSITIONS[Input.TIME_UP].keys()


def test_probation_begins_with_a_join_and_lasts_ten_probe_intervals():
    standing = _starting_as(Standing.NEW)
    assert not standing.is_on_probation(100.0)
    standing.handle_joined(100.0, 99.0, None)
    assert standing.is_on_probation(100.0 + RACE_S)
    assert not standing.is_on_probation(100.1 + RACE_S)


@given(STEPS)
def test_member_cannot_lose_its_seat_unless_it_leaves_first(steps):
    standing = _starting_as(Standing.MEMBER)
    now = 0.0
    for delay_s, input in steps:
        now += delay_s
        if input not in (Input.LEAVE, Input.EXIT):
            standing.apply(now, input)
        assert not any(standing.accepts(now, loss) for loss in SEAT_LOSSES)


@given(st.sampled_from((Input.LEAVE, Input.EXIT)), st.sampled_from(Standing), STEPS)
def test_only_a_join_brings_back_a_node_that_has_left(leave, initial, steps):
    standing = _starting_as(initial)
    standing.apply(0.0, leave)
    for at, input in sorted(steps, key=lambda step: step[0]):
        if input is not Input.JOIN:
            standing.apply(at, input)
        assert standing.has_left
