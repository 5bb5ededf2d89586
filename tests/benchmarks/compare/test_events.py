"""The event history of a cluster: member lists, first observations and false alarms."""

import pytest

from shoal.benchmarks.compare.events import EPISODE_GAP_S, EventHistory, Observation, ObservedStatus


def _add(events: EventHistory, at: float, observer: str, status: ObservedStatus, subject: str) -> None:
    events.add(at, observer, Observation(status, subject))


def test_all_list_all_when_each_has_logged_all_others_as_alive() -> None:
    events = EventHistory()
    names = ["n1", "n2", "n3"]
    for observer in names:
        for subject in names:
            if (observer, subject) != ("n3", "n1"):
                _add(events, 1.0, observer, ObservedStatus.ALIVE, subject)
    assert events.lists("n1", names)
    assert not events.all_list(names, names)
    _add(events, 2.0, "n3", ObservedStatus.ALIVE, "n1")
    assert events.all_list(names, names)


@pytest.mark.parametrize(
    ("status", "is_listed"),
    [(ObservedStatus.SUSPECT, True), (ObservedStatus.FAILED, False), (ObservedStatus.LEFT, False)],
)
def test_member_is_listed_until_it_fails_or_leaves(status: ObservedStatus, is_listed: bool) -> None:
    events = EventHistory()
    _add(events, 1.0, "n1", ObservedStatus.ALIVE, "n2")
    _add(events, 2.0, "n1", status, "n2")
    assert events.lists("n1", ["n2"]) is is_listed


def test_stopped_node_has_an_empty_view() -> None:
    events = EventHistory()
    _add(events, 1.0, "n2", ObservedStatus.ALIVE, "n1")
    events.mark_down("n2")
    assert not events.lists("n2", ["n1"])


def test_first_times_ignore_earlier_and_repeated_observations() -> None:
    events = EventHistory()
    for at, observer in ((1.0, "n1"), (5.0, "n1"), (6.0, "n1"), (7.0, "n2")):
        _add(events, at, observer, ObservedStatus.FAILED, "n3")
    _add(events, 5.5, "n2", ObservedStatus.SUSPECT, "n3")
    assert events.first_times(ObservedStatus.FAILED, "n3", 4.0) == {"n1": 5.0, "n2": 7.0}


def test_alarms_are_false_while_the_subject_is_up() -> None:
    """Alarms about a node that has not started yet, or was killed, are correct."""
    events = EventHistory()
    _add(events, 1.0, "n1", ObservedStatus.SUSPECT, "n2")
    events.mark_up("n2")
    _add(events, 2.0, "n1", ObservedStatus.FAILED, "n2")
    events.mark_down("n2")
    _add(events, 3.0, "n1", ObservedStatus.FAILED, "n2")
    assert [alarm.at for alarm in events.false_alarms] == [2.0]


def test_false_alarms_are_counted_once_however_many_nodes_log_them() -> None:
    """Some products log a suspicion on every node and others on only one, so nearby alarms are merged."""
    events = EventHistory()
    for name in ("n1", "n2", "n3"):
        events.mark_up(name)
    for at, observer, subject in (
        (1.0, "n1", "n2"), (1.1, "n3", "n2"), (8.0, "n1", "n2"), (8.0 + EPISODE_GAP_S, "n1", "n2"),
        (9.0 + 2 * EPISODE_GAP_S, "n1", "n2"), (9.0, "n1", "n3"),
    ):  # fmt: skip
        _add(events, at, observer, ObservedStatus.SUSPECT, subject)
    assert events.count_false(ObservedStatus.SUSPECT) == 3
    assert events.count_false(ObservedStatus.SUSPECT, since=20.0) == 1
    assert events.count_false(ObservedStatus.FAILED) == 0
