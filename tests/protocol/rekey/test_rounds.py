"""Asking many members for their keys: the pace, the time that it takes, and the number of scans."""

import pytest

from shoal.protocol.rekey.rounds import ASK_BATCH, ASK_PAUSE_S, ask_once, ask_until, rounds_s


class Members:
    """Members that confirm a change when they are asked for the second time, as real ones do."""

    def __init__(self, count, silent_count=0):
        self.now = 0.0
        self.asked = dict.fromkeys(range(count), 0)
        self.silent = set(range(silent_count))
        self.scan_count = 0
        self.largest_burst = 0

    def unconfirmed(self):
        self.scan_count += 1
        return [id for id, count in self.asked.items() if count < 2 or id in self.silent]

    def ask(self, timeout_s):
        burst = 0
        for step in ask_until(lambda: self.now, timeout_s, self.unconfirmed):
            if isinstance(step, float):
                self.now += step
                burst = 0
                continue
            for id in step:
                self.asked[id] += 1
            burst += len(step)
            self.largest_burst = max(self.largest_burst, burst)


@pytest.mark.parametrize("count", [500, 5_000])
def test_members_are_scanned_once_per_round_and_confirm_in_time(count):
    members = Members(count)
    members.ask(1.0 + rounds_s(count))
    assert (members.scan_count, members.largest_burst) == (3, ASK_BATCH)
    assert set(members.asked.values()) == {2}


def test_unresponsive_members_do_not_starve_the_others():
    members = Members(5 * ASK_BATCH + 5, silent_count=3 * ASK_BATCH)
    members.ask(3.0)
    assert set(members.unconfirmed()) == members.silent


def test_deadline_ends_a_round():
    members = Members(5_000)
    members.ask(1.0)
    assert members.now < 1.0 + ASK_PAUSE_S


@pytest.mark.parametrize("count", [1, ASK_BATCH])
def test_small_cluster_is_asked_at_once_and_gets_no_extra_time(count):
    assert list(ask_once(range(count))) == [tuple(range(count)), ASK_PAUSE_S]
    assert rounds_s(count) == 0
