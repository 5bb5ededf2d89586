"""How long changes take to reach watchers on other hosts: alone, in a stream, in bursts and after an outage.

Every host runs one instance of each of ten services, and the watchers follow the first service. Each host has its own
client thread, so a slow agent does not delay the requests to the others.
"""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing
from dataclasses import dataclass
from functools import partial
from itertools import cycle, product
from random import Random

from shoal.benchmarks.discovery.agents import SERVICE_NAME_COUNT, Agent, Api, check_id, define_instance, service_name
from shoal.benchmarks.discovery.changes import CHANGES_PER_S, Samples
from shoal.benchmarks.discovery.hosts import Hosts
from shoal.benchmarks.discovery.watchers import SEEN_MAX_S, Expectation, Listing, Watchers, listing_path, parse_listing
from shoal.simulations.processes.agent_process import ExpectationFailed, wait_until

SERVICE_COUNT = 10
WATCHED = 0
WATCHER_COUNT = 6
DEPLOYED = (4, 3, 2, 1, WATCHED)
RACK_COUNT = 4
LONE_PAUSE_S = (0.4, 0.6)
"""Random, so that the changes do not keep step with a product's timers."""
BURST_PAUSE_S = 2.0
"""Restoring the checks is a burst too. The rate limits that it has used recover before the next one is timed."""
WATCHED_EVERY = 5
"""Of the steady changes, one in this many is to the watched service."""


@dataclass(frozen=True, slots=True)
class Plan:
    """What to measure in each product."""

    workloads: Collection[str]
    loss_percent: int = 0
    lone_count: int = 9
    burst_count: int = 12
    steady_s: int = 10
    deploy_s: float = 10
    deploy_round_count: int = 3
    """A deploy that saturates the cores varies by a factor of two between runs, so one run shows little."""
    reads_memory: bool = True


class Owner:
    """The client of one agent, which remembers what it has registered. Requests are sent in order, by a thread."""

    def __init__(self, agent: Agent) -> None:
        self.name = agent.name
        self.failing: set[int] = set()
        self._numbers = list(range(SERVICE_COUNT))
        self._api = Api(agent.port, agent.enter)
        self._thread = ThreadPoolExecutor(1)
        self._requests: list[Future[None]] = []

    def instance(self, service: int) -> tuple[str, str]:
        """Return the current instance of a service, as a `Listing` has it."""
        return self.name, define_instance(self._numbers[service])["ID"]

    def register(self, service: int) -> None:
        """Register the current instance of a service, which is passing."""
        self.failing.discard(service)
        self._put("service/register", define_instance(self._numbers[service]))

    def replace(self, service: int) -> None:
        """Register a new instance, then deregister the old one."""
        _, old_id = self.instance(service)
        self._numbers[service] += SERVICE_NAME_COUNT
        self.register(service)
        self._put(f"service/deregister/{old_id}")

    def flip(self, service: int) -> None:
        """Fail a passing check, or pass a failing one."""
        self.failing ^= {service}
        verb = "fail" if service in self.failing else "pass"
        self._put(f"check/{verb}/{check_id(self._numbers[service])}")

    def flush(self) -> None:
        """Wait for the responses, and raise `ExpectationFailed` if a request was rejected."""
        while self._requests:
            self._requests.pop().result()

    def close(self) -> None:
        """Drop the unsent requests and close the connection."""
        self._thread.shutdown(cancel_futures=True)
        self._api.close()

    def _put(self, path: str, body: object = None) -> None:
        self._requests.append(self._thread.submit(self._api.put, f"/v1/agent/{path}", body))


class Workloads:
    """The workloads on one cluster. Each begins with all watched instances passing."""

    def __init__(self, hosts: Hosts, owners: Sequence[Owner], plan: Plan) -> None:
        self._hosts = hosts
        self._owners = owners
        self._plan = plan
        self._rng = Random(1)
        self._shuffled = self._rng.sample(owners, len(owners))
        # Consul's servers come first and the rack last. The watchers are between them if there is room.
        self._survivor_count = len(owners) - len(owners) // RACK_COUNT
        self.watchers = Watchers(hosts.agents[: self._survivor_count][-WATCHER_COUNT:])

    def fill(self) -> None:
        """Register every instance."""
        for service, owner in product(reversed(range(SERVICE_COUNT)), self._owners):
            owner.register(service)
        self._converge(range(SERVICE_COUNT))
        self._hosts.settle()

    def restore(self) -> None:
        """Make the watched instances pass again."""
        failing = [owner for owner in self._owners if WATCHED in owner.failing]
        for owner in failing:
            owner.flip(WATCHED)
        self._converge()
        if failing:
            self._hosts.settle()

    def lone(self) -> Samples:
        """Change one status at a time."""
        owners = cycle(self._shuffled)
        times_s = []
        for _ in range(self._plan.lone_count):
            time.sleep(self._rng.uniform(*LONE_PAUSE_S))
            times_s.append(self._flip_watched(next(owners)).wait())
        return {"lone": times_s}

    def steady(self) -> Samples:
        """Change statuses at a steady rate, and time those of the watched service."""
        count = self._plan.steady_s * CHANGES_PER_S
        checks = list(product(self._owners, range(1, SERVICE_COUNT)))
        self._rng.shuffle(checks)
        unwatched = cycle(checks)
        owners = cycle(self._shuffled)
        timed: list[Expectation] = []
        before_s = self._hosts.cpu_s()
        for position in _paced(count, self._plan.steady_s):
            if position % WATCHED_EVERY:
                owner, service = next(unwatched)
                owner.flip(service)
                continue
            if len(timed) >= len(self._owners):
                timed[-len(self._owners)].wait()  # or this flip would hide the same owner's previous one
            timed.append(self._flip_watched(next(owners)))
        times_s = [one.wait() for one in timed]
        self._hosts.settle()
        used_ms = 1e3 * (self._hosts.cpu_s() - before_s)
        self._converge(range(SERVICE_COUNT))
        return {"steady": times_s, "steady worst": [max(times_s)], "steady cpu": [used_ms / count]}

    def burst(self) -> Samples:
        """Fail a check on every host at once, several times. The cluster is quiet before each."""
        times_s = []
        for _ in range(self._plan.burst_count):
            self.restore()
            time.sleep(BURST_PAUSE_S)
            began_at = time.monotonic()
            for owner in self._owners:
                owner.flip(WATCHED)
            times_s.append(self._converge() - began_at)
        return {"burst": times_s, "burst worst": [max(times_s)]}

    def deploy(self) -> Samples:
        """Replace five instances on one host after another. The costs last until the cluster is quiet."""
        before = self._hosts.read_counters()
        before_s = self._hosts.cpu_s()
        generator_s = time.process_time()
        began_at = time.monotonic()
        steps = list(product(self._shuffled, DEPLOYED))
        for position in _paced(len(steps), self._plan.deploy_s):
            owner, service = steps[position]
            owner.replace(service)
        samples = {"deploy": [self._converge(DEPLOYED) - began_at]}
        self._hosts.settle()
        used_s = self._hosts.cpu_s() - before_s
        samples["deploy window"] = [time.monotonic() - began_at]
        samples["deploy cpu"] = [used_s]
        samples["deploy change cpu"] = [1e3 * used_s / (2 * len(steps))]
        samples["deploy generator cpu"] = [time.process_time() - generator_s]
        after = self._hosts.read_counters()
        return samples | {f"deploy {key}": [after[key] - before.get(key, 0)] for key in after}

    def rack(self) -> Samples:
        """Cut a quarter of the hosts off until the watchers have dropped them, and time their return."""
        verdict_count = self._hosts.count_verdicts()
        surviving = _passing(self._owners[: self._survivor_count], WATCHED)
        self._hosts.network.split(range(self._survivor_count + 1, len(self._owners) + 1))
        self.watchers.expect(lambda listing: listing == surviving).wait()
        self._hosts.settle()
        if self._hosts.count_verdicts() == verdict_count:
            raise ExpectationFailed("the logs have no verdict on the rack, so false verdicts cannot be counted")
        self._hosts.network.unsplit()
        began_at = time.monotonic()
        return {"rack": [self._converge() - began_at]}

    def _flip_watched(self, owner: Owner) -> Expectation:
        instance = owner.instance(WATCHED)
        will_pass = WATCHED in owner.failing
        expectation = self.watchers.expect(lambda listing: (instance in listing) == will_pass)
        owner.flip(WATCHED)
        return expectation

    def _converge(self, services: Collection[int] = ()) -> float:
        """Return when the watchers had the right list, or a later time if one of `services` was still wrong."""
        passing = _passing(self._owners, WATCHED)
        expectation = self.watchers.expect(lambda listing: listing == passing)
        for owner in self._owners:
            owner.flush()
        expectation.wait()
        right_at = expectation.met_at
        for agent, service in product(self.watchers.agents, set(services) - {WATCHED}):
            is_right = partial(self._is_right, agent, service)
            if not is_right():
                wait_until(f"{agent.name} lists {service_name(service)}", is_right, SEEN_MAX_S, poll_max_s=0.5)
                right_at = time.monotonic()
        return right_at

    def _is_right(self, agent: Agent, service: int) -> bool:
        with closing(Api(agent.port, agent.enter)) as api:
            reply = api.request("GET", listing_path(service_name(service)))
        return reply.status == 200 and parse_listing(reply.body) == _passing(self._owners, service)


WORKLOADS: dict[str, Callable[[Workloads], Samples]] = {
    "lone": Workloads.lone,
    "steady": Workloads.steady,
    "burst": Workloads.burst,
    "deploy": Workloads.deploy,
    "rack": Workloads.rack,
}
"""In running order. The rack is last, so that its verdicts are not counted as the deploy's."""


def _passing(owners: Sequence[Owner], service: int) -> Listing:
    return frozenset(owner.instance(service) for owner in owners if service not in owner.failing)


def _paced(count: int, duration_s: float) -> Iterator[int]:
    """Count from 0 at even intervals, reaching the last number after `duration_s`."""
    began_at = time.monotonic()
    for position in range(count):
        due_at = began_at + duration_s * (position + 1) / count
        time.sleep(max(0.0, due_at - time.monotonic()))
        yield position


def measure_propagation(cluster: AbstractContextManager[Hosts], plan: Plan, record: Callable[[Samples], None]) -> None:
    """Start and fill a cluster, and pass each workload's samples to `record` as soon as they are known."""
    # The agents are killed before the pool is joined, which ends the blocking queries.
    with ThreadPoolExecutor(WATCHER_COUNT) as pool, cluster as hosts, ExitStack() as stack:
        # Memory is read while the catalog is empty, so that it can stand beside the figures of `compare --only idle`.
        hosts.settle()
        if plan.reads_memory:
            record({"memory": [hosts.memory_mib()]})
        owners = [stack.enter_context(closing(Owner(agent))) for agent in hosts.agents]
        workloads = Workloads(hosts, owners, plan)
        stack.callback(workloads.watchers.stopped.set)
        for agent in workloads.watchers.agents:
            pool.submit(workloads.watchers.watch, agent, service_name(WATCHED))
        workloads.fill()
        if plan.loss_percent:
            hosts.network.lose(plan.loss_percent)
        for name, measure in WORKLOADS.items():
            if name in plan.workloads:
                workloads.restore()
                record(measure(workloads))
