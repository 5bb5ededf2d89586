"""Network coordinates: they predict round trips, stay finite whatever peers send, and are published rarely."""

import math
import struct
from collections import defaultdict
from collections.abc import Callable
from random import Random
from statistics import median

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.facts.vivaldi import (
    COMPONENT_MAX_S,
    COORDINATE_SIZE,
    DIMENSIONS,
    ERROR_MAX,
    FORCE_WEIGHT,
    HEIGHT_MIN_S,
    NEAR_S,
    ORIGIN,
    RTT_MAX_S,
    Coordinate,
    Vivaldi,
)
from shoal.protocol.swim.members.peer_times import PeerTimes

RoundTrip = Callable[[int, int], float]
PEER = 0
"""The number of a peer."""


class Member:
    """A member with what it measured of its peers, which have numbers."""

    def __init__(self, rng: Random) -> None:
        self.vivaldi = Vivaldi(rng)
        self.times: defaultdict[int, PeerTimes] = defaultdict(PeerTimes)
        self.is_worth_publishing = self.vivaldi.is_worth_publishing
        self.mark_published = self.vivaldi.mark_published

    @property
    def own(self) -> Coordinate:
        """The member's coordinate."""
        return self.vivaldi.own

    def observe(self, peer: int, rtt_s: float, theirs: Coordinate | None) -> bool:
        """Add a round trip; return whether the member moved."""
        return self.vivaldi.observe(self.times[peer], rtt_s, theirs)


components = st.floats(-COMPONENT_MAX_S, COMPONENT_MAX_S)
coordinates = st.builds(
    Coordinate,
    st.tuples(*[components] * DIMENSIONS),
    st.floats(0.0, ERROR_MAX),
    components,
    st.floats(0.0, COMPONENT_MAX_S),
)
any_floats = st.floats() | st.sampled_from([0.0, -0.0, 1e-320, 1e308, 60.0, 60.1, math.inf, math.nan])
any_coordinates = coordinates | st.builds(
    Coordinate, st.tuples(*[any_floats] * DIMENSIONS), any_floats, any_floats, any_floats
)


class Cloud:
    """Members that each measure one random other member per round, with a tenth of jitter."""

    def __init__(self, count: int, round_trip: RoundTrip, seed: int, *, knows_all: bool = True) -> None:
        """Place all at the origin; unless `knows_all`, members know only published coordinates of others."""
        self._rng = Random(seed)
        self._round_trip = round_trip
        self._knows_all = knows_all
        self.members = [Member(Random(self._rng.random())) for _ in range(count)]
        self.published = [ORIGIN] * count
        self.publish_count = 0

    def run(self, rounds: int) -> None:
        """Measure one round trip per member and round."""
        for _ in range(rounds):
            for index, member in enumerate(self.members):
                peer = (index + self._rng.randrange(1, len(self.members))) % len(self.members)
                rtt_s = self._round_trip(index, peer) * self._rng.uniform(0.9, 1.1)
                theirs = self.members[peer].own if self._knows_all else self.published[peer]
                member.observe(peer, rtt_s, theirs)
                if member.is_worth_publishing():
                    member.mark_published()
                    self.published[index] = member.own
                    self.publish_count += 1

    def median_error(self, points: list[Coordinate]) -> float:
        """Return the median relative error of the predicted round trips of all pairs."""
        pairs = [(a, b) for a in range(len(points)) for b in range(a)]
        return median(abs(points[a].distance_s(points[b]) / self._round_trip(a, b) - 1.0) for a, b in pairs)

    @property
    def points(self) -> list[Coordinate]:
        """Return the members' coordinates."""
        return [member.own for member in self.members]

    @property
    def published_points(self) -> list[Coordinate]:
        """Return the members' published coordinates: the origin for one that has published none."""
        return self.published


def on_a_line(a: int, b: int) -> float:
    """Return the round trip on a line with 10 ms between neighbors."""
    return 0.01 * abs(a - b)


def on_a_grid(a: int, b: int) -> float:
    """Return the round trip on a grid five wide, with 20 ms between neighbors."""
    return 0.02 * math.dist(divmod(a, 5), divmod(b, 5))


def in_two_centres(a: int, b: int) -> float:
    """Return the round trip between two data centers 80 ms apart, members 0 to 9 in the first.

    Each member adds 1 to 3 ms of its access link.
    """
    return sum(0.001 + 0.0005 * (index % 5) for index in (a, b)) + (0.08 if (a < 10) != (b < 10) else 0.0)


PLACES = pytest.mark.parametrize(
    ("count", "round_trip"), [(12, on_a_line), (25, on_a_grid), (20, in_two_centres)], ids=["line", "grid", "centres"]
)


@pytest.mark.slow
@PLACES
@pytest.mark.parametrize("seed", range(3))
def test_coordinates_converge(count: int, round_trip: RoundTrip, seed: int) -> None:
    """After 300 rounds half of all predicted round trips are within 15 percent; after two they are not."""
    cloud = Cloud(count, round_trip, seed)
    cloud.run(2)
    assert cloud.median_error(cloud.points) > 0.15
    cloud.run(300)
    assert cloud.median_error(cloud.points) < 0.15
    assert median(point.error for point in cloud.points) < 0.2


@pytest.mark.slow
@PLACES
def test_coordinates_converge_by_published_ones_only(count: int, round_trip: RoundTrip) -> None:
    """Coordinates converge also where members know only the published coordinates of others."""
    cloud = Cloud(count, round_trip, 5, knows_all=False)
    cloud.run(400)
    assert cloud.median_error(cloud.published_points) < 0.25


@pytest.mark.slow
def test_published_coordinates_separate_two_data_centers() -> None:
    """By published coordinates each member is nearer to all of its data center than to any of the other."""
    cloud = Cloud(20, in_two_centres, 7, knows_all=False)
    cloud.run(300)
    points = cloud.published_points
    for index, point in enumerate(points):
        own, other = (points[:10], points[10:]) if index < 10 else (points[10:], points[:10])
        assert max(map(point.distance_s, own)) < min(map(point.distance_s, other))


@pytest.mark.slow
@PLACES
def test_idle_cluster_stops_publishing_coordinates(count: int, round_trip: RoundTrip) -> None:
    """Each member publishes a few times until its place is found, and hardly ever afterwards."""
    cloud = Cloud(count, round_trip, 11, knows_all=False)
    cloud.run(300)
    assert count <= cloud.publish_count <= 15 * count
    cloud.publish_count = 0
    cloud.run(600)
    assert cloud.publish_count <= count // 2


@pytest.mark.slow
def test_local_network_publishes_no_coordinates() -> None:
    """Members of a local network with round trips of 0.4 ms publish nothing: all stay near the origin."""
    cloud = Cloud(12, lambda a, b: 0.0004, 3, knows_all=False)
    cloud.run(500)
    assert cloud.publish_count == 0


def test_coordinate_is_published_after_a_move() -> None:
    member = Member(Random(1))
    far = Coordinate((0.5,) + (0.0,) * 7, error=0.1)
    assert not member.is_worth_publishing(), "a member at the origin has nothing to publish"
    publish_count = 0
    for _ in range(400):
        member.observe(PEER, 0.2, far)
        if member.is_worth_publishing():
            member.mark_published()
            publish_count += 1
    assert 2 <= publish_count <= 12
    assert member.own.distance_s(far) == pytest.approx(0.2, rel=0.05)


def test_false_coordinate_moves_a_member_by_a_bounded_step() -> None:
    """One measurement moves a coordinate by a bounded step, whatever the peer sends; honest ones correct it."""
    member = Member(Random(2))
    honest = Coordinate((0.05,) + (0.0,) * 7, error=0.05)
    for _ in range(100):
        member.observe(PEER, 0.05, honest)
    before = member.own
    false = Coordinate((60.0, -60.0) * 4, error=0.0, adjustment=60.0, height=60.0)
    assert member.observe(1, 1e-9, false)
    assert math.dist(member.own.vec, before.vec) <= FORCE_WEIGHT * RTT_MAX_S + 1e-6
    assert abs(member.own.height - before.height) <= FORCE_WEIGHT * RTT_MAX_S
    for _ in range(300):
        member.observe(PEER, 0.05, honest)
    assert member.own.distance_s(honest) == pytest.approx(0.05, rel=0.1)


def test_coordinate_out_of_bounds_restarts_at_the_origin() -> None:
    """A coordinate that lying peers push beyond its bounds restarts at the origin, and converges again."""
    member = Member(Random(3))
    for _ in range(300):
        member.observe(1, 1e-3, Coordinate((COMPONENT_MAX_S,) * DIMENSIONS, error=0.0))
    assert min(member.own.vec) > 50
    pushes = 0
    while member.own != Coordinate():
        pushes += 1
        assert pushes < 50
        member.observe(2, RTT_MAX_S, Coordinate(tuple(at - 1 for at in member.own.vec), error=0.0))
    assert pushes > 1
    honest = Coordinate((0.05,) + (0.0,) * 7, error=0.05)
    for _ in range(100):
        member.observe(PEER, 0.05, honest)
    assert member.own.distance_s(honest) == pytest.approx(0.05, rel=0.05)


@pytest.mark.parametrize("rtt_s", [0.0, -0.0, -0.1, math.nextafter(RTT_MAX_S, 11), math.inf, -math.inf, math.nan])
def test_absurd_round_trip_changes_nothing(rtt_s: float) -> None:
    """A round trip that is not above 0, exceeds 10 s or is NaN changes nothing."""
    member = Member(Random(4))
    member.observe(PEER, 0.02, Coordinate((0.1,) * 8))
    before = member.own
    assert not member.observe(9, rtt_s, Coordinate((0.1,) * 8))
    assert (member.own, len(member.times[9].latest_s)) == (before, 0)


@pytest.mark.parametrize(
    "theirs",
    [
        Coordinate((math.nan,) + (0.0,) * 7),
        Coordinate((0.0,) * 7 + (math.inf,)),
        Coordinate((60.5,) + (0.0,) * 7),
        Coordinate(error=-0.1),
        Coordinate(error=1.6),
        Coordinate(error=math.nan),
        Coordinate(height=-1e-9),
        Coordinate(height=math.nan),
        Coordinate(height=61.0),
        Coordinate(adjustment=math.nan),
        Coordinate(adjustment=-61.0),
    ],
    ids=repr,
)
def test_unsound_coordinate_changes_nothing_and_is_not_decoded(theirs: Coordinate) -> None:
    """An invalid coordinate of a peer moves no member, and cannot be decoded."""
    member = Member(Random(4))
    assert not member.observe(PEER, 0.02, theirs)
    assert (member.own, len(member.times[PEER].latest_s)) == (Coordinate(), 0)
    with pytest.raises(MalformedMessage):
        Coordinate.decode(theirs.encode())


def test_median_ignores_one_long_round_trip() -> None:
    steady, blipped = Member(Random(5)), Member(Random(5))
    there = Coordinate((0.3,) + (0.0,) * 7, error=0.1)
    for index in range(60):
        steady.observe(PEER, 0.02, there)
        blipped.observe(PEER, 1.0 if index == 50 else 0.02, there)
    assert blipped.own == steady.own


def test_two_long_round_trips_of_three_move_nobody() -> None:
    """Two long round trips of three, as of a busy host, move nobody; three in a row do."""
    steady, busy = Member(Random(5)), Member(Random(5))
    for index in range(60):
        steady.observe(PEER, NEAR_S / 2, ORIGIN)
        busy.observe(PEER, 0.08 if index % 3 else NEAR_S / 2, ORIGIN)
    assert busy.own == steady.own
    for rtt_s in (NEAR_S / 2, 0.08, 0.08):
        busy.observe(PEER, rtt_s, ORIGIN)
    assert busy.own.distance_s(ORIGIN) < NEAR_S
    busy.observe(PEER, 0.08, ORIGIN)
    assert busy.own.distance_s(ORIGIN) > NEAR_S


@pytest.mark.slow
def test_busy_hosts_publish_rarely() -> None:
    """Where one round trip in four waits for a busy host, members publish rarely after the first minutes."""
    noise = Random(8)
    cloud = Cloud(20, lambda *_: 0.0006 if noise.random() > 0.25 else 0.12 * noise.random() ** 2, 5, knows_all=False)
    cloud.run(120)
    first = cloud.publish_count
    cloud.run(300)
    assert cloud.publish_count - first < 20 * 3


def test_round_trip_without_a_coordinate_only_joins_the_median() -> None:
    """Round trips to a peer without a coordinate move nobody, but enter its median, which counts later."""
    member = Member(Random(6))
    for rtt_s in (0.02, 0.02):
        assert not member.observe(PEER, rtt_s, None)
    assert member.own == Coordinate()
    there = Coordinate((0.02,) + (0.0,) * 7, height=0.0)
    assert member.observe(PEER, 5.0, there)
    assert member.own.distance_s(there) == pytest.approx(0.02, abs=0.001)


def test_two_members_at_one_point_are_pushed_apart() -> None:
    """Two members at the same point are pushed apart in a random direction that depends on the seed alone."""
    first, second, other = (Member(Random(seed)) for seed in (8, 8, 9))
    for member in (first, second, other):
        assert member.observe(PEER, 0.1, Coordinate())
        assert member.own.distance_s(Coordinate()) > 0.01
    assert first.own == second.own != other.own


def test_gravity_pulls_towards_the_origin() -> None:
    member = Member(Random(10))
    out = Coordinate((9.0,) + (0.0,) * 7, error=0.01)
    for _ in range(200):
        member.observe(PEER, 0.1, out)
    settled = math.hypot(*member.own.vec)
    companion = Coordinate((9.0,) + (0.0,) * 7, error=ERROR_MAX)
    for _ in range(5):
        member.observe(PEER, member.own.distance_s(companion), companion)
    assert settled - 0.1 < math.hypot(*member.own.vec) < settled


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 5), any_floats, st.none() | any_coordinates), max_size=60), st.integers())
def test_own_coordinate_stays_valid(measurements: list[tuple[int, float, Coordinate | None]], seed: int) -> None:
    member = Member(Random(seed))
    for peer, rtt_s, theirs in measurements:
        before = member.own
        moved = member.observe(peer, rtt_s, theirs)
        assert moved == (member.own != before)
        assert Coordinate.decode(member.own.encode()) == member.own
        assert member.own.height >= HEIGHT_MIN_S
        assert math.isfinite(member.own.shift_s(before))


@given(coordinates)
def test_coordinate_round_trips(coordinate: Coordinate) -> None:
    raw = coordinate.encode()
    assert len(raw) == COORDINATE_SIZE
    assert Coordinate.decode(raw) == coordinate


def test_coordinate_bytes_are_an_array_of_doubles() -> None:
    """A coordinate is encoded as an array of doubles: vector, error, adjustment, height."""
    coordinate = Coordinate(tuple(float(index) for index in range(8)), 0.5, -0.25, 0.125)
    fields = (*map(float, range(8)), 0.5, -0.25, 0.125)
    assert coordinate.encode() == b"\x9b" + b"".join(b"\xcb" + struct.pack(">d", field) for field in fields)


@given(st.binary(max_size=120) | st.binary(min_size=COORDINATE_SIZE, max_size=COORDINATE_SIZE))
def test_decoding_a_coordinate_raises_only_malformed(raw: bytes) -> None:
    _check_decode(raw)


@given(coordinates, st.integers(0, COORDINATE_SIZE - 1), st.integers(0, 255))
def test_mutated_coordinate_is_valid_or_malformed(coordinate: Coordinate, position: int, byte: int) -> None:
    raw = bytearray(coordinate.encode())
    raw[position] = byte
    _check_decode(bytes(raw))


def _check_decode(raw: bytes) -> None:
    try:
        coordinate = Coordinate.decode(raw)
    except MalformedMessage:
        return
    assert coordinate.is_sound
    assert coordinate.encode() == raw


def test_coordinate_in_another_encoding_is_refused() -> None:
    """Another msgpack encoding of the same numbers raises MalformedMessage."""
    raw = Coordinate((0.5,) * 8).encode()
    other = b"\xdd\x00\x00\x00\x0b" + b"\xca" + struct.pack(">f", 0.5) + raw[10:]
    assert len(other) == COORDINATE_SIZE
    with pytest.raises(MalformedMessage):
        Coordinate.decode(other)


@given(coordinates, coordinates)
def test_distance_is_symmetric(here: Coordinate, there: Coordinate) -> None:
    """The distance between two coordinates is the same from both sides, and never below 0."""
    assert here.distance_s(there) == there.distance_s(here) >= 0.0
    assert here.shift_s(there) == there.shift_s(here) >= 0.0
    assert here.shift_s(here) == 0.0


@pytest.mark.slow
@given(coordinates, coordinates, coordinates)
def test_shift_bounds_what_distances_change(before: Coordinate, after: Coordinate, other: Coordinate) -> None:
    """No distance to a third coordinate changes by more than the shift, while adjustments are not negative."""
    plain = (Coordinate(one.vec, one.error, abs(one.adjustment), one.height) for one in (before, after, other))
    before, after, other = plain
    assert abs(before.distance_s(other) - after.distance_s(other)) <= before.shift_s(after) + 1e-9
