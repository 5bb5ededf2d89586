"""The balancer under simulated traffic, with a fake clock and seeded randomness."""

import heapq
from collections import Counter
from random import Random

import pytest

from shoal.discovery.balancer import AVOID_S, Balancer
from shoal.discovery.endpoint import Endpoint

TIMEOUT_S = 1.0
LATENCY_S = 0.01
SEQUENTIAL = 0
"""As a rate: each request waits for the one before."""


class Traffic:
    """One caller of the servers with ports 0, 1 and so on."""

    def __init__(self, weights, rate, seed=1):
        self.now = 0.0
        self.balancer = Balancer(lambda: self.now, Random(seed))
        self.endpoints = [Endpoint("host", port) for port in range(len(weights))]
        self.balancer.update(list(zip(self.endpoints, weights, strict=True)))
        self._rate = rate
        self._rng = Random(seed)
        self._pending = []

    def send(self, count, *, hung=(), slow_share=0.0):
        """Return the port that each request went to."""
        ports = []
        for _ in range(count):
            endpoint = self.balancer.choose(())
            ports.append(endpoint.port)
            times_out = self._rng.random() < slow_share or endpoint.port in hung
            ends_at = self.now + (TIMEOUT_S if times_out else LATENCY_S)
            heapq.heappush(self._pending, (ends_at, self.now, endpoint, times_out))
            self._advance(self.now + self._rng.expovariate(self._rate) if self._rate else ends_at)
        return ports

    def record_timeout(self, endpoint, sent_at):
        self.balancer.record_timeout(endpoint, sent_at)

    def _advance(self, until):
        while self._pending and self._pending[0][0] <= until:
            self.now, sent_at, endpoint, times_out = heapq.heappop(self._pending)
            if times_out:
                self.record_timeout(endpoint, sent_at)
            else:
                self.balancer.record_response(endpoint)
        self.now = until


class EagerTraffic(Traffic):
    """Avoids an endpoint after any timeout, which is the quickest way to leave a hung server."""

    def record_timeout(self, endpoint, sent_at):
        self.balancer.avoid(endpoint)


def busiest_hundred(ports):
    """Return the most requests that one server got among any hundred consecutive ones."""
    window = Counter(ports[:100])
    most = max(window.values())
    for leaving, entering in zip(ports, ports[100:], strict=False):
        window[leaving] -= 1
        window[entering] += 1
        most = max(most, window[entering])
    return most


@pytest.mark.parametrize("rate", [SEQUENTIAL, 2, 20, 500])
@pytest.mark.parametrize("slow_share", [0.02, 0.1])
def test_slow_route_never_concentrates_the_load(rate, slow_share):
    assert busiest_hundred(Traffic([1] * 4, rate).send(3_000, slow_share=slow_share)) <= 45


@pytest.mark.parametrize("weights", [[1, 1], [6, 3, 1], [1] * 20, [0, 0]])
def test_busy_caller_with_a_slow_route_keeps_to_the_weights(weights):
    traffic = Traffic(weights, 500)
    shares = Counter(traffic.send(2_000, slow_share=0.02))
    weights = weights if any(weights) else [1] * len(weights)
    for port, weight in enumerate(weights):
        assert shares[port] == pytest.approx(2_000 * weight / sum(weights), abs=5)


@pytest.mark.parametrize(("rate", "count"), [(SEQUENTIAL, 1_500), (0.5, 300), (5, 300), (100, 1_500)])
@pytest.mark.parametrize("weights", [[1, 1], [1] * 4, [8, 1, 1], [1] * 20])
def test_hung_server_costs_at_most_twice_what_avoiding_it_at_once_does(weights, rate, count):
    own, eager = (kind(weights, rate).send(count, hung={0}).count(0) for kind in (Traffic, EagerTraffic))
    assert own <= 2 * eager


@pytest.mark.parametrize(("count", "hung"), [(4, {0, 1}), (20, set(range(8)))])
def test_several_hung_servers_lose_most_of_their_share_until_they_recover(count, hung):
    traffic = Traffic([1] * count, 50)
    failures = sum(port in hung for port in traffic.send(2_000, hung=hung))
    assert failures < 2_000 * len(hung) / count / 3
    traffic.send(700)
    assert len(set(traffic.send(100))) == count


def test_last_server_that_responds_does_not_get_everything():
    assert busiest_hundred(Traffic([1] * 4, 50).send(2_000, hung={0, 1, 2})) <= 55


@pytest.mark.parametrize("rate", [SEQUENTIAL, 5, 100])
@pytest.mark.parametrize("count", [1, 4, 20])
def test_caller_that_was_cut_off_spreads_its_load(count, rate):
    traffic = Traffic([1] * count, rate)
    ports = traffic.send(300, hung=range(count)) + traffic.send(300)
    assert busiest_hundred(ports) <= 180 / count


def test_refused_endpoints_are_avoided_without_limit_and_share_the_load_if_all_are():
    traffic = Traffic([1, 1, 1, 3], 1_000)
    for endpoint in traffic.endpoints[1:]:
        traffic.balancer.avoid(endpoint)
    assert set(traffic.send(100)) == {0}
    traffic.balancer.avoid(traffic.endpoints[0])
    shares = Counter(traffic.send(600))
    assert [shares[port] for port in range(4)] == pytest.approx([100, 100, 100, 300], abs=40)
    assert traffic.now < AVOID_S


def test_ejected_endpoint_precedes_an_avoided_one_and_is_forgiven_when_it_returns():
    traffic = Traffic([1] * 3, 100)
    refused, broken, usable = traffic.endpoints
    traffic.balancer.avoid(refused)
    traffic.balancer.record_connection_failure(broken, traffic.now)
    assert list(traffic.balancer.candidates()) == [usable, broken, refused]
    traffic.balancer.update([(usable, 1)])
    traffic.balancer.update([(one, 1) for one in traffic.endpoints])
    assert set(traffic.send(10)) == {0, 1, 2}


def test_avoided_server_that_responds_again_gets_its_share():
    traffic = Traffic([1, 1], SEQUENTIAL)
    first, second = traffic.endpoints
    traffic.balancer.avoid(first)
    traffic.now += AVOID_S / 2
    traffic.balancer.avoid(second)
    traffic.now += 1
    traffic.balancer.record_connected(second, sent_at=traffic.now)
    traffic.now += AVOID_S / 2
    assert set(traffic.send(10)) == {0, 1}
