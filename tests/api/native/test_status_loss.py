"""Where status locates packet loss, for random probes in clusters that are too large or too many to simulate."""

from random import Random

import pytest
from msgspec.structs import replace

from shoal.api.facade.status.packet_loss import locate_losses
from shoal.api.facade.status.report import Report, decode_report, short_id

HEALTHY = Report(0, "lan", 3, 4, 10, "")
PROBE_COUNT = 39
"""Two in three intervals, for a minute."""
RUN_COUNT = 40


def places(size, loss_of, seed, outdated=()):
    """Return the places of loss, given the share of probes lost between two members. `outdated` report no probes."""
    rng = Random(seed)
    ids = [f"n{number}" for number in range(1, size + 1)]
    reports = dict.fromkeys(ids, HEALTHY)
    for id in ids:
        delivered, lost = [], []
        for age in range(0 if id in outdated else PROBE_COUNT):
            while (peer := rng.choice(ids)) == id:
                pass
            if rng.random() < loss_of({id, peer}):
                lost.append((short_id(peer), age * 3 // 2))
            else:
                delivered.append(short_id(peer))
        reports[id] = decode_report(replace(HEALTHY, delivered_probes=delivered, lost_probes=lost).encode())
    return locate(reports)


def locate(reports):
    steps = locate_losses(reports, list(reports))
    try:
        while True:
            next(steps)
    except StopIteration as stop:
        return sorted(sorted(loss.ids) for loss in stop.value)


@pytest.mark.parametrize("size", [3, 10, 100])
@pytest.mark.parametrize(
    ("loss_of", "expected"),
    [
        pytest.param(lambda ends: 0.4 * ("n2" in ends), [["n2"]], id="one host"),
        pytest.param(lambda _: 0.04, [], id="slight loss"),
        pytest.param(lambda _: 0.4, [[]], id="all hosts"),
    ],
)
def test_place_of_the_loss(size, loss_of, expected):
    for seed in range(RUN_COUNT if size < 100 else 5):
        assert places(size, loss_of, seed) == expected, seed


def test_lossy_path_is_not_blamed_on_one_end():
    for seed in range(RUN_COUNT):
        assert places(3, lambda ends: 0.6 * (ends == {"n1", "n2"}), seed) == [["n1", "n2"]], seed


def test_two_lossy_hosts_are_both_named():
    for seed in range(RUN_COUNT):
        assert places(20, lambda ends: 0.5 * bool(ends & {"n1", "n2"}), seed) == [["n1"], ["n2"]], seed


def test_host_that_reports_no_probes_is_named_from_those_of_the_others():
    for seed in range(RUN_COUNT):
        assert places(10, lambda ends: 0.5 * ("n2" in ends), seed, outdated={"n2"}) == [["n2"]], seed


@pytest.mark.parametrize("size", [4, 8])
def test_loss_that_has_ended_at_one_host_is_not_attributed_to_all(size):
    """Such a note would also hide the blocked paths between all other members, and any member could claim the loss."""
    ids = [f"n{number}" for number in range(1, size + 1)]
    peers = {id: [short_id(peer) for peer in ids if peer != id] for id in ids}
    reports = {id: replace(HEALTHY, delivered_probes=tuple(peers[id]) * 5) for id in ids}
    reports["n1"] = replace(HEALTHY, lost_probes=tuple((peer, 40) for peer in peers["n1"]) * 20)
    reports["n2"] = replace(reports["n2"], lost_probes=((short_id("n3"), 5),))
    assert locate(reports) == []
