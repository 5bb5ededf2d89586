"""The real Traefik follows the last hosts of a cluster, and keeps its routes through a short firewall cut.

The agents have the `lan` profile and the default `isolation_grace`. The deadlines only separate errors that end from
errors that do not. Run pytest with -s to see the measured times.
"""

import signal
import time
from contextlib import ExitStack

import pytest

from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.network import why_not
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.hosts import Site
from tests.support.consul_cluster import consul, print_figure
from tests.support.http import request
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

FOLLOWS_S = 150.0
"""The deadline for Traefik, which backs off after errors. Its Consul watch waits longest: 5, 20, 45 and then 80 s."""
CONTACT_S = 20.0
"""The deadline for lists after a member's start. It passes before the grace period would end the errors anyway."""
STEADY_S = 5.0
"""Traefik uses its backends in turn, so a dead one would cause an error within this time."""
STORED_S = 10.0
"""Time for the agents to write their members to disk."""
CUT_S = 30.0


@pytest.fixture
def site(tmp_path):
    find_program("traefik")
    if reason := why_not():
        pytest.skip(reason)
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def list_statuses(host):
    """Return the statuses with which the first host responds to the lists that Traefik requests."""
    replies = [consul(host.agent, "GET", path) for path in ("catalog/services", "health/state/any")]
    replies.append(request(host.agent.url, "GET", "/v1/services"))
    return {reply.status for reply in replies}


def wait_lists(host, status, timeout_s):
    """Wait until all lists respond with a status; return that moment."""
    wait_until(f"the lists respond with {status}", lambda: list_statuses(host) == {status}, timeout_s)
    return time.monotonic()


def counts(seen):
    return {mode: dict(results) for mode, results in seen.items()}


def wait_every_mode(what, seen, condition):
    """Wait until a condition holds for the results of every mode."""
    try:
        wait_until(what, lambda: all(map(condition, seen.values())), FOLLOWS_S)
    except ExpectationFailed as error:
        pytest.fail(f"{error}: {counts(seen)}")


def wait_routes(seen, *backends):
    """Wait until every mode has used each of the backends."""
    wait_every_mode(f"Traefik routes to {backends}", seen, lambda results: all(results[one] for one in backends))


def last_error_at(results, backends):
    """Return when a request last reached none of the backends, or 0 if that never happened."""
    return max((at for result, at in results.last_at.copy().items() if result not in backends), default=0.0)


def wait_only(seen, *backends):
    """Wait until every mode has sent all requests to the backends for a while."""
    began_at = time.monotonic()

    def is_steady(results):
        steady_from = max(began_at, last_error_at(results, backends))
        return all(results.last_at.get(one, 0.0) > steady_from + STEADY_S for one in backends)

    wait_every_mode(f"Traefik routes only to {backends}", seen, is_steady)


def print_times(what, since, moments):
    print_figure(f"{what}: " + ", ".join(f"{name} {at - since:.1f} s" for name, at in moments.items()))


def first_use(seen, backend):
    return {mode: results.first_at[backend] for mode, results in seen.items()}


def test_survivor_drops_dead_hosts_and_routes_a_new_service(site):
    survivor, *doomed = hosts = [site.add() for _ in range(3)]
    own, *remote = [host.serve() for host in hosts]
    # Traefik looks up every listed service, and discards all results if the lookup of this one keeps failing.
    doomed[0].serve("lost", "/lost")
    site.start_traefik()
    seen = site.send_traffic()
    wait_only(seen, own, *remote)

    lost_at = time.monotonic()
    for host in doomed:
        host.power_off()
    failing_at = wait_lists(survivor, 500, 60)
    wait_only(seen, own)
    recovered_at = {mode: last_error_at(results, [own]) for mode, results in seen.items()}
    print_times("last failed request after the power loss", lost_at, recovered_at)
    print_figure(f"the lists began to fail after {failing_at - lost_at:.1f} s; {counts(seen)}")

    seen_new = site.send_traffic("/new")
    registered_at = time.monotonic()
    new = survivor.serve("new", "/new")
    wait_routes(seen_new, new)
    print_times("route after the registration", registered_at, first_use(seen_new, new))
    assert {mode: last_error_at(results, [own]) for mode, results in seen.items()} == recovered_at


def test_second_host_gets_a_route_after_a_power_cut(site):
    n1, n2, _ = hosts = [site.add() for _ in range(3)]
    on_n1, on_n2, _ = [host.serve() for host in hosts]
    site.cluster.wait_all_alive()
    time.sleep(STORED_S)
    for host in hosts:
        host.power_off()

    n1.power_on()
    site.start_traefik()
    seen = site.send_traffic()
    time.sleep(13)
    assert list_statuses(n1) == {500}
    n2.power_on()
    listed_at = wait_lists(n1, 200, CONTACT_S)
    wait_only(seen, on_n1, on_n2)
    print_times("route after the start of n2", n2.agent.started_at, {"lists": listed_at, **first_use(seen, on_n2)})


def test_replacement_of_vanished_workers_gets_a_route(site):
    balancer = site.add()
    workers = [site.add("--ephemeral") for _ in range(2)]
    backends = [worker.serve() for worker in workers]
    site.start_traefik()
    seen = site.send_traffic()
    wait_only(seen, *backends)

    for worker in workers:
        worker.power_off()
    wait_lists(balancer, 500, 60)
    time.sleep(5)  # Traefik runs into the errors, and begins to back off
    replacement = site.add("--ephemeral")
    new = replacement.serve()
    listed_at = wait_lists(balancer, 200, CONTACT_S)
    wait_only(seen, new)
    started_at = replacement.agent.started_at
    print_times("route after the start of the replacement", started_at, {"lists": listed_at, **first_use(seen, new)})
    print_times("last failed request", started_at, {mode: last_error_at(one, [new]) for mode, one in seen.items()})


@pytest.mark.parametrize("restarts", [False, True], ids=["cut", "restart"])
def test_routes_outlast_a_firewall_cut(site, restarts):
    balancer, *others = [site.add() for _ in range(3)]
    # The peers are declared failed one after the other. With a service on each, losing either of them causes a 404.
    paths = {host.serve(host.agent.name, f"/{host.agent.name}"): f"/{host.agent.name}" for host in others}
    site.start_traefik()
    seen_by_backend = {backend: site.send_traffic(path) for backend, path in paths.items()}
    for backend, seen in seen_by_backend.items():
        wait_routes(seen, backend)

    balancer.block_gossip()
    cut_at = time.monotonic()
    wait_lists(balancer, 500, CUT_S)
    if restarts:
        time.sleep(max(0.0, cut_at + CUT_S / 2 - time.monotonic()))
        balancer.agent.send_signal(signal.SIGTERM)
        balancer.agent.wait_end()
        balancer.start()
    time.sleep(max(0.0, cut_at + CUT_S - time.monotonic()))
    balancer.unblock()
    healed_at = time.monotonic()
    listed_at = wait_lists(balancer, 200, 60)

    # Traefik backs off after errors. A route to a new backend shows that each mode has read the catalog again.
    seen_new = site.send_traffic("/new")
    new = balancer.serve("new", "/new")
    wait_routes(seen_new, new)
    print_times("new route after the end of the cut", healed_at, {"lists": listed_at, **first_use(seen_new, new)})
    for backend, seen in seen_by_backend.items():
        wait_only(seen, backend)
        print_figure(f"requests that reached {backend}: { {mode: one[backend] for mode, one in seen.items()} }")
        errors = {mode: dict(one) for mode, one in seen.items() if last_error_at(one, [backend]) > cut_at}
        assert not errors
