"""Whatever a stub with `timeout:1` resolves through dnsmasq, it resolves through an agent with the same recursors.

dnsmasq runs in real time, so a busy machine can only make it resolve less. The agent runs on a mock clock, and must
resolve every row that has a working recursor, whatever dnsmasq did.
"""

import os
import shutil
from contextlib import ExitStack, suppress
from itertools import product

import pytest
import trio
import trio.testing
from dns.rcode import Rcode

from shoal.protocol.address import Address
from shoal.simulations.processes.port_block import free_port
from tests.api.dns.network import IDLE_S, Recursor, resolve, start_agent
from tests.support.consul_cluster import print_figure
from tests.support.programs import running

pytestmark = pytest.mark.end_to_end

OUTAGE_S = 0.6
READY_S = 120
LOOKUPS = 2
"""After the recursors change: the first lookup meets the change, and the second may know of it."""

FAULTS = {
    "healthy": lambda one: None,
    "slow": lambda one: setattr(one, "delay_s", 0.6),
    "slower": lambda one: setattr(one, "delay_s", 1.4),
    "silent": Recursor.fall_silent,
    "refusing": lambda one: setattr(one, "rcode", Rcode.REFUSED),
    "failing": lambda one: setattr(one, "rcode", Rcode.SERVFAIL),
    "closed": Recursor.close,
    "restarting": lambda one: (one.close(), one.recover_after(OUTAGE_S)),
    "dropping": lambda one: (one.fall_silent(), one.recover_after(OUTAGE_S)),
}
BROKEN = ("silent", "refusing", "failing", "closed")

TABLE = {
    "one": list(product(FAULTS)),
    "two, the first broken": list(product(("silent", "refusing", "closed"), ("healthy", "slower", "restarting"))),
    "two, the last broken": list(product(("slower", "restarting", "dropping"), ("silent", "failing", "closed"))),
    "three": [
        ("silent", "silent", "healthy"),
        ("silent", "refusing", "slow"),
        ("closed", "silent", "dropping"),
        ("failing", "slower", "silent"),
        ("slower", "slow", "healthy"),
        ("restarting", "restarting", "restarting"),
        ("silent", "closed", "refusing"),
    ],
    "four": [
        ("silent", "silent", "silent", "healthy"),
        ("silent", "silent", "silent", "slower"),
        ("silent", "silent", "silent", "restarting"),
        ("refusing", "failing", "closed", "slow"),
        ("closed", "silent", "refusing", "dropping"),
        ("slower", "silent", "closed", "refusing"),
        ("silent", "silent", "silent", "silent"),
    ],
}


@pytest.fixture
def dnsmasq(tmp_path):
    """Starts dnsmasq for some recursors. Each process ends with the test."""
    program = shutil.which("dnsmasq", path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    if program is None:
        pytest.skip("dnsmasq is not installed: it is in Debian's dnsmasq-base")
    (config := tmp_path / "empty.conf").touch()

    async def start(_nursery, recursors):
        address = Address("127.0.0.1", free_port())
        command = [
            *(program, "--keep-in-foreground", "--pid-file=", "--log-facility=-"),
            *("--no-resolv", "--no-hosts", f"--conf-file={config}", "--cache-size=0"),
            *("--bind-interfaces", f"--listen-address={address.host}", f"--port={address.port}"),
            "--min-port=32768",  # its random source ports must not take those of `free_port`
            "--host-record=ready.test,192.0.2.0",
            *(f"--server={one.address.host}#{one.address.port}" for one in recursors),
        ]
        process = stack.enter_context(running(command, log=tmp_path / f"{address.port}.log", start_new_session=True))
        with trio.fail_after(READY_S):
            while not await is_ready(address):
                assert process.poll() is None, (tmp_path / f"{address.port}.log").read_text()
                await trio.sleep(0.05)
        return address

    with ExitStack() as stack:
        yield start


async def is_ready(address):
    with suppress(ConnectionRefusedError):
        return await resolve(address, "ready.test") == "192.0.2.0"
    return False


async def run_rows(start, rows, is_tcp):
    """Return, for each row, whether each of its lookups resolved. The rows run at the same time."""
    results = {}

    async def run_row(row, recursors, server):
        await resolve(server, "before.test", is_tcp=is_tcp)
        for fault, recursor in zip(row, recursors, strict=True):
            FAULTS[fault](recursor)
        answers = [await resolve(server, f"n{number}.test", is_tcp=is_tcp) for number in range(LOOKUPS)]
        results[row] = [answer in [one.answer for one in recursors] for answer in answers]

    async with trio.open_nursery() as servers:
        setups = []
        for row in rows:
            recursors = [Recursor(servers, number + 1) for number in range(len(row))]
            setups.append((row, recursors, await start(servers, recursors)))
        async with trio.open_nursery() as stubs:
            for setup in setups:
                stubs.start_soon(run_row, *setup)
        servers.cancel_scope.cancel()
    return results


@pytest.mark.parametrize("transport", ["udp", "tcp"])
@pytest.mark.parametrize("group", TABLE)
def test_agent_resolves_whatever_dnsmasq_does(dnsmasq, group, transport):
    rows, is_tcp = TABLE[group], transport == "tcp"
    theirs = trio.run(run_rows, dnsmasq, rows, is_tcp)
    ours = trio.run(run_rows, start_agent, rows, is_tcp, clock=trio.testing.MockClock(autojump_threshold=IDLE_S))
    for row in rows:
        print_figure(f"{transport} {' '.join(row):40} dnsmasq {sum(theirs[row])}, Shoal {sum(ours[row])} of {LOOKUPS}")
    assert [row for row in rows if any(map(bool.__gt__, theirs[row], ours[row], strict=True))] == []
    assert [row for row in rows if not all(ours[row])] == [row for row in rows if set(row) <= set(BROKEN)]
