"""The real Traefik and HAProxy keep every backend through a cut of gossip, in a half-upgraded cluster."""

import time
from contextlib import ExitStack

import pytest

from shoal.simulations.processes.network import why_not
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.hosts import REQUEST_INTERVAL_S, Site
from tests.end_to_end.discovery.load_balancer import traffic
from tests.support.consul_cluster import print_figure
from tests.support.polling import wait_until
from tests.support.programs import running

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

BACKEND_COUNT = 4
HAPROXY_PORT = 8080
HAPROXY = f"""
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
resolvers shoal
    nameserver agent 127.0.0.1:8600
    accepted_payload_size 8192
listen web
    bind 127.0.0.1:{HAPROXY_PORT}
    balance roundrobin
    server-template web 8 _web._tcp.service.consul resolvers shoal resolve-opts allow-dup-ip init-addr none
"""
AFTER_VERDICTS_S = 5.0
"""Time for every load balancer to act on the last verdict."""


@pytest.mark.parametrize(
    ("side", "options"),
    [
        pytest.param(1, (), id="one host"),
        # Traefik reads the lists of services, which a minority fails only with a grace period above the default.
        pytest.param(2, ("--isolation-grace", "60s"), id="two hosts"),
    ],
)
def test_load_balancers_keep_every_backend(released, tmp_path, side, options):
    find_program("traefik")
    haproxy = find_program("haproxy")
    if reason := why_not():
        pytest.skip(reason)
    with ExitStack() as stack:
        site = Site(tmp_path, stack, side + BACKEND_COUNT)
        cut_off = [site.add("--dns", "127.0.0.1:8600", *options) for _ in range(side)]
        others = [site.add(command=released if number % 2 else ()) for number in range(BACKEND_COUNT)]
        backends = {host.serve() for host in others}
        agent = cut_off[0].agent
        site.start_traefik()
        (tmp_path / "haproxy.cfg").write_text(HAPROXY)
        stack.enter_context(running([haproxy, "-f", "haproxy.cfg"], cwd=tmp_path))
        seen = site.send_traffic()
        seen["haproxy"] = stack.enter_context(traffic(HAPROXY_PORT, "/", REQUEST_INTERVAL_S))

        def use_every_backend_since(moment):
            return all(results.last_at.get(one, 0.0) > moment for results in seen.values() for one in backends)

        def wait_status(status):
            names = [host.agent.name for host in others]
            wait_until(f"the others are {status}", lambda: all(agent.sees(name, status) for name in names), 90)

        wait_until("every backend is in use", lambda: use_every_backend_since(0.0), 90)
        cut_at = time.monotonic()
        for host in cut_off:
            host.block_gossip_except(*(other for other in cut_off if other is not host))
        wait_status("failed")
        time.sleep(AFTER_VERDICTS_S)
        failed_at = time.monotonic()
        wait_until("every backend is still in use", lambda: use_every_backend_since(failed_at), 10)
        healed_at = time.monotonic()
        for host in cut_off:
            host.unblock()
        wait_status("alive")
        returned_at = time.monotonic()
        wait_until("every backend is in use after the cut", lambda: use_every_backend_since(returned_at), 90)
        since_cut = {
            mode: {result for result, at in results.last_at.copy().items() if at > cut_at}
            for mode, results in seen.items()
        }
        counts = {mode: dict(results) for mode, results in seen.items()}
    print_figure(f"the cut lasted {healed_at - cut_at:.0f} s: {counts}")
    assert since_cut == dict.fromkeys(seen, backends)
