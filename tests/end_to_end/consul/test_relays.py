"""Real agents lose no change to a chatty owner or to a relay that was once slow. `pytest -s` prints the times."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event

import pytest

from shoal.benchmarks.discovery.agents import Api
from shoal.protocol.ulid import parse_ulid
from tests.support.consul_cluster import consul_port, get, print_figure, put, running_consul_cluster
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

CHECKS_EACH = 50
OUTPUT_EVERY_S = 10.0
QUIET_S = 12.0
"""Longer than a late ack is remembered."""
FAILOVER_MAX_S = 3.0
"""Fifteen times the failover's timeout, and less than the time until a stopped root is declared failed."""


def in_ring_order(agents):
    return sorted(agents, key=lambda agent: parse_ulid(agent.id)[-6:])


def deploy(owner, readers, number, timeout_s):
    """Replace the instance of `app`, and return the seconds until every reader lists only the new one."""

    def is_listed():
        lists = [[one["ServiceID"] for one in get(reader, "catalog/service/app")] for reader in readers]
        assert all(lists) or not number
        return all(ids == [f"app-{number}"] for ids in lists)

    put(owner, "agent/service/register", {"Name": "app", "ID": f"app-{number}"})
    if number:
        put(owner, f"agent/service/deregister/app-{number - 1}")
    return wait_until(f"app-{number} has replaced its predecessor", is_listed, timeout_s)


def print_timestamps(owner, check_count, stop):
    with closing(Api(consul_port(owner))) as api:
        while True:
            for number in range(check_count):
                due = time.monotonic() + OUTPUT_EVERY_S / check_count
                api.put(f"/v1/agent/check/pass/check-{number}?note={time.time():.0f}")
                if stop.wait(max(0.0, due - time.monotonic())):
                    return


@pytest.mark.long
@pytest.mark.parametrize(("check_count", "duration_s"), [(2_000, 300)])
def test_changing_output_does_not_delay_deploys(tmp_path, check_count, duration_s):
    """The output alone would spend a receiver's burst within the duration."""
    stop = Event()
    options = ("--profile", "wan", "--check-update-interval", "0s")  # by default, passing output is hardly a load
    with running_consul_cluster(tmp_path, 3, *options) as cluster, ThreadPoolExecutor(1) as pool:
        root, owner, reader = in_ring_order(cluster.agents)
        for first in range(0, check_count, CHECKS_EACH):
            ids = [f"check-{number}" for number in range(first, first + CHECKS_EACH)]
            checks = [{"CheckID": id, "TTL": "1h", "Status": "passing"} for id in ids]
            put(owner, "agent/service/register", {"Name": "noisy", "ID": f"noisy-{first}", "Checks": checks})
        deploy(owner, [root, reader], 0, 30)
        chatter = pool.submit(print_timestamps, owner, check_count, stop)
        try:
            time.sleep(duration_s)
            for number in range(1, 6):
                print_figure(f"deploy {number}: {deploy(owner, [root, reader], number, 10):.2f} s")
                time.sleep(2)
            status = reader.shoal("status")
            print_figure(status.stdout)
            assert status.returncode == 0
        finally:
            stop.set()
        chatter.result()


def test_a_stall_of_the_root_does_not_delay_its_failover(tmp_path):
    with running_consul_cluster(tmp_path, 5, "--profile", "lan") as cluster:
        root, owner, *readers = in_ring_order(cluster.agents)
        time.sleep(3)  # a member that has just joined is not chosen as a head
        deploy(owner, readers, 0, 10)
        root.send_signal(signal.SIGSTOP)
        put(owner, "agent/service/register", {"Name": "other"})
        time.sleep(2)
        root.send_signal(signal.SIGCONT)
        time.sleep(QUIET_S)
        for number in (1, 2):  # the first change reinstates the root
            deploy(owner, readers, number, 10)
        root.send_signal(signal.SIGSTOP)
        print_figure(f"with the root gone: {deploy(owner, readers, 3, FAILOVER_MAX_S):.2f} s")
