"""GET /v1/cluster/status in a cluster that is asked in several waves, perhaps only in part."""

import time

import pytest
import trio
from msgspec.structs import replace

from shoal.api.facade.status import survey, waves
from shoal.api.facade.status.report import Problem, Report
from shoal.node.messaging import asking
from shoal.node.process.lifetime import NodeEnded
from shoal.node.transport.driver import VERY_LATE_COUNT, VERY_LATE_S, Driver
from shoal.protocol.status import Status
from tests.api.http_client import fetch
from tests.api.memory_node import MemoryNode, identity, member_id

HEALTHY = Report(0, "lan", 3, 4, 10, "")
WAVE_SIZE = 4
"""Instead of the real size, so that a few members make several waves."""


@pytest.fixture(autouse=True)
def small_waves(monkeypatch):
    monkeypatch.setattr(waves, "WAVE_SIZE", WAVE_SIZE)


class Cluster(MemoryNode):
    """Healthy members, and a record of the queries that they get."""

    def __init__(self, size):
        super().__init__(size)
        self.remote_responders = {number: reporting() for number in range(2, size + 1)}
        self.waves = []
        self.wave_times = []
        self.after_wave = lambda: None
        numbers = {identity(number).id: number for number in range(1, size + 1)}
        start = self.node.engine.start_query

        def start_query(now, members, name, payload, timeout_s):
            self.waves.append([numbers[id] for id in members])
            self.wave_times.append(trio.current_time())
            id, effects = start(now, members, name, payload, timeout_s)
            self._nursery.start_soon(self._expire, id, timeout_s)
            self.after_wave()
            return id, effects

        self.node.engine.start_query = start_query

    async def _expire(self, id, timeout_s):
        await trio.sleep(timeout_s)
        self.node.driver.perform(self.node.engine.cancel_query(self._now, id))

    @property
    def asked(self):
        return [number for wave in self.waves for number in wave]

    def fall_behind_after(self, count):
        """Let the socket stay full from this wave on, so that there is no time for another."""

        async def flood():
            while len(self.waves) >= count:
                datagrams.traffic.datagrams_in += 1
                await trio.sleep(survey.POLL_S / 2)

        def after_wave():
            datagrams.is_behind = len(self.waves) >= count
            self._nursery.start_soon(flood)

        datagrams = self.node.driver.datagrams
        self.after_wave = after_wave

    async def survey(self):
        """Return the status after a new survey."""
        self.waves.clear()
        await trio.sleep(survey.cache_time_s(self.node.membership.live_count))
        async with trio.open_nursery() as self._nursery:
            status = (await fetch(self, "GET", "/v1/cluster/status")).json
            self._nursery.cancel_scope.cancel()
        return status


@pytest.fixture
def brief(monkeypatch):
    """Shorten the wait of a node that stays behind, which costs a test a loop iteration for every poll."""
    monkeypatch.setattr(survey, "POLL_S", 0.5)


def reporting(skew_s=0, **changes):
    return lambda *_: replace(HEALTHY, time=time.time() + skew_s, **changes).encode()


def findings(status):
    return [(one["kind"], *one["members"]) for one in status["findings"]]


@pytest.mark.parametrize(("size", "wave_count"), [(WAVE_SIZE, 1), (12, 3), (24, 6)])
async def test_each_member_is_asked_once_in_waves_of_a_fixed_size(size, wave_count, autojump_clock):
    cluster = Cluster(size)
    status = await cluster.survey()
    assert [len(wave) for wave in cluster.waves] == [WAVE_SIZE] * wave_count
    assert sorted(cluster.asked) == list(range(1, size + 1))
    assert (status["verdict"], status["responded"], status["not_asked"], status["notes"]) == ("healthy", size, 0, [])


@pytest.mark.parametrize("size", [12, 24])
async def test_silent_members_are_reported_and_do_not_hold_up_the_waves(size, autojump_clock):
    cluster = Cluster(size)
    silent = range(2, size + 1, 2)
    cluster.remote_responders |= dict.fromkeys(silent)
    status = await cluster.survey()
    assert findings(status) == [("member-unresponsive", *sorted(f"n{number}" for number in silent))]
    assert (status["asked"], status["not_asked"]) == (size, 0)
    assert cluster.wave_times[-1] - cluster.wave_times[0] < survey.TIMEOUT_S


@pytest.mark.parametrize("size", [12, 24])
async def test_node_that_is_behind_asks_no_more_and_says_so(size, brief, autojump_clock):
    cluster = Cluster(size)
    cluster.fall_behind_after(2)
    status = await cluster.survey()
    assert (status["verdict"], status["unresponsive"]) == ("healthy", [])
    assert (status["asked"], status["responded"], status["not_asked"]) == (8, 8, size - 8)
    [note] = status["notes"]
    assert f"{size - 8} of {size}" in note


async def test_socket_that_was_full_only_once_does_not_end_the_survey(autojump_clock):
    cluster = Cluster(12)
    cluster.node.driver.datagrams.is_behind = True
    assert (await cluster.survey())["not_asked"] == 0


async def test_next_survey_continues_with_the_members_that_were_left_out(brief, autojump_clock):
    cluster = Cluster(10)
    cluster.fall_behind_after(1)
    asked = set()
    for _ in range(3):
        await cluster.survey()
        asked.update(cluster.asked)
    assert asked == set(range(1, 11))


async def test_member_with_a_finding_is_asked_again_until_it_recovers(brief, autojump_clock):
    cluster = Cluster(16)
    cluster.remote_responders |= {7: reporting(problems=(Problem("disk-failing", "full"),)), 9: reporting(skew_s=60)}
    expected = [("disk-failing", "n7"), ("clock-skew", "n9")]
    assert findings(await cluster.survey()) == expected
    cluster.fall_behind_after(2)
    for _ in range(3):
        assert findings(await cluster.survey()) == expected


async def test_suspects_come_first_but_leave_room_for_the_others(brief, autojump_clock):
    cluster = Cluster(24)
    suspects = range(15, 21)
    for number in suspects:
        cluster.node.peer_feed.handle_synced(identity(number).id)
        cluster.set_status(number, Status.SUSPECT)
        cluster.remote_responders[number] = None
    cluster.fall_behind_after(2)
    status = await cluster.survey()
    assert [len(set(wave) & set(suspects)) >= 1 for wave in cluster.waves] == [True, True]
    assert sorted(status["unresponsive"]) == sorted(f"n{number}" for number in cluster.asked if number in suspects)
    assert [kind for kind, *_ in findings(status)] == ["member-unresponsive"]


async def test_other_end_of_a_faulty_path_is_asked_next(brief, autojump_clock):
    """Only its own report can tell that the fault is at that end."""
    cluster = Cluster(24)
    cluster.fall_behind_after(2)

    def accuse(*_):
        victim, bystander = sorted(set(range(2, 25)) - set(cluster.asked))[:2]
        cluster.remote_responders = dict.fromkeys(range(2, 25), reporting())
        cluster.remote_responders[victim] = reporting(reach={member_id(bystander): "udp_only"})
        expected.append(("tcp-blocked", f"n{victim}"))
        return reporting(reach={member_id(victim): "udp_only", "junk": "udp_only"})()

    expected = []
    cluster.remote_responders = dict.fromkeys(range(2, 25), accuse)
    assert findings(await cluster.survey()) == expected


async def test_survey_keeps_its_reports_when_it_runs_out_of_queries(monkeypatch, autojump_clock):
    monkeypatch.setattr(asking, "OPEN_QUERIES_MAX", 1)
    cluster = Cluster(12)
    cluster.remote_responders = dict.fromkeys(range(2, 13))
    status = await cluster.survey()
    assert (status["asked"], status["not_asked"]) == (WAVE_SIZE, 12 - WAVE_SIZE)


async def test_members_that_leave_before_their_wave_are_not_asked(autojump_clock):
    cluster = Cluster(12)

    def leave():
        for number in set(range(2, 13)) - set(cluster.asked):
            cluster.set_status(number, Status.LEFT)

    cluster.after_wave = leave
    status = await cluster.survey()
    assert len(cluster.waves) == 1
    assert (status["verdict"], status["asked"], status["not_asked"]) == ("healthy", WAVE_SIZE, 0)


async def test_node_that_stops_during_a_survey_raises_a_plain_error(nursery, autojump_clock):
    cluster = Cluster(12)
    cluster._nursery = nursery
    cluster.remote_responders = dict.fromkeys(range(2, 13))

    async def stop():
        await trio.sleep(1)
        for query in cluster.messaging.asker.open.values():
            query.fail(NodeEnded("stopped"))

    nursery.start_soon(stop)
    with pytest.raises(NodeEnded):
        await cluster.status.survey.refresh()


@pytest.mark.parametrize(("size", "is_reported"), [(WAVE_SIZE, True), (12, False)])
async def test_late_timers_that_the_waves_cause_are_not_reported(size, is_reported, monkeypatch, autojump_clock):
    cluster = Cluster(size)
    driver = cluster.node.driver

    def be_late():
        with monkeypatch.context() as patch:
            patch.setattr(Driver, "next_deadline", driver.now - 2 * VERY_LATE_S)
            patch.setattr(cluster.node.engine, "handle_timer", lambda _: [])
            for _ in range(VERY_LATE_COUNT):
                driver.serve_timers()

    cluster.after_wave = be_late
    assert findings(await cluster.survey()) == [("timers-late", "n1")] * is_reported
    cluster.after_wave = lambda: None
    cluster._tick(5.0)
    be_late()
    assert findings(await cluster.survey()) == [("timers-late", "n1")]
