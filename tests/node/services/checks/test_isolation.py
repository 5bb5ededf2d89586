"""One check's trouble stays its own: silent name servers, hung checks, and programs that escape their group."""

import os
import socket
import threading
from contextlib import asynccontextmanager
from random import Random

import psutil
import pytest
import trio

from shoal.agent.handlers.script import IN_AGENT
from shoal.node.process.program import run_program
from shoal.node.services.checks.result import CheckResult
from shoal.node.services.checks.runner import CheckRunner
from shoal.node.services.checks.script import check_script
from shoal.node.services.checks.tcp import check_tcp
from shoal.node.transport.http import lookups
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import INTERVAL_MIN_S
from tests.node.services.checks.sample import definition
from tests.support.polling import until

WAIT_S = 20


class NameServer:
    """Stands in for the system's resolver. Names under `.test` hang until `respond`, and the others are local.

    The next `losses` queries hang too, whatever their name.
    """

    def __init__(self, monkeypatch):
        self.asked = []
        self.losses = 0
        self._responds = threading.Event()
        self._resolve = socket.getaddrinfo
        monkeypatch.setattr(socket, "getaddrinfo", self._getaddrinfo)

    def respond(self):
        self._responds.set()

    def _getaddrinfo(self, host, port, family=0, type=0, proto=0, flags=0):
        if flags & socket.AI_NUMERICHOST:
            return self._resolve(host, port, family, type, proto, flags)
        name = host.decode() if isinstance(host, bytes) else host
        self.asked.append(name)
        is_lost = self.losses > 0
        self.losses -= is_lost
        if is_lost or name.endswith(".test"):
            self._responds.wait(WAIT_S)
        if name == "broken":
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return self._resolve("127.0.0.1", port, family, type, proto, flags)


@pytest.fixture
def name_server(monkeypatch):
    server = NameServer(monkeypatch)
    yield server
    server.respond()


@asynccontextmanager
async def listening():
    async with (await trio.open_tcp_listeners(0, host="127.0.0.1"))[0] as listener:
        yield listener.socket.getsockname()[1]


async def time_out(addresses):
    async def check(address):
        assert (await check_tcp(definition(tcp=address, timeout_s=0.05))).status is CheckStatus.CRITICAL

    async with trio.open_nursery() as nursery:
        for address in addresses:
            nursery.start_soon(check, address)


@pytest.mark.slow
@pytest.mark.parametrize(("count", "local_names"), [(60, ["localhost", "in-etc-hosts"]), (600, ["localhost"])])
async def test_silent_name_server_fails_only_the_checks_that_need_it(name_server, count, local_names):
    async with listening() as port:
        await time_out(f"host{number}.test:{port}" for number in range(count))
        with trio.fail_after(WAIT_S / 2):
            for name in local_names:
                assert (await check_tcp(definition(tcp=f"{name}:{port}"))).status is CheckStatus.PASSING
            assert (await check_script(definition(args=("true",)))).status is CheckStatus.PASSING
            assert await trio.to_thread.run_sync(lambda: "a reload") == "a reload"


async def time_out_each_interval(clock, runs, addresses):
    clock.rate = 1
    for _ in range(runs):
        await time_out(addresses)
        clock.jump(INTERVAL_MIN_S)


@pytest.mark.slow
@pytest.mark.parametrize("losses", [1, 2])
async def test_lost_query_fails_only_its_own_run(name_server, mock_clock, losses):
    async with listening() as port:
        await time_out_each_interval(mock_clock, 20, [f"silent.test:{port}"])
        name_server.losses = losses
        await time_out_each_interval(mock_clock, losses, [f"db:{port}"])
        await until(lambda: not name_server.losses, WAIT_S)
        for _ in range(10):
            assert (await check_tcp(definition(tcp=f"db:{port}", timeout_s=5))).status is CheckStatus.PASSING


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 200])
async def test_asking_a_silent_name_server_again_takes_few_threads(name_server, mock_clock, count):
    async with listening() as port:
        await time_out_each_interval(mock_clock, 10, [f"host{number}.test:{port}" for number in range(count)])
        assert len(name_server.asked) <= min(count * lookups.LOOKUPS_PER_NAME_MAX, count + lookups.REPEATS_MAX)
        for name in ("localhost", "in-etc-hosts"):
            assert (await check_tcp(definition(tcp=f"{name}:{port}"))).status is CheckStatus.PASSING


async def test_runs_share_a_lookup_that_is_under_way(name_server, monkeypatch):
    monkeypatch.setattr(lookups, "OVERDUE_S", WAIT_S)  # however busy this machine is
    async with listening() as port, listening() as other_port:
        for _ in range(3):
            await time_out([f"db.test:{port}", f"db.test:{other_port}"])
        assert name_server.asked == ["db.test"]
        name_server.respond()
        for one in (port, other_port):
            assert (await check_tcp(definition(tcp=f"db.test:{one}"))).status is CheckStatus.PASSING
        assert len(name_server.asked) > 1, "no result is cached"


async def test_failing_name_server_is_not_reported_as_an_unknown_name(name_server):
    result = await check_tcp(definition(tcp="broken:80"))
    assert result.output == "dial tcp: lookup broken: temporary failure in name resolution"


async def test_other_lookups_of_an_embedding_program_are_unchanged(name_server):
    async with listening() as port:
        await check_tcp(definition(tcp=f"localhost:{port}"))
    found = await trio.socket.getaddrinfo("localhost", "http", type=socket.SOCK_STREAM)
    assert [one[4] for one in found] == [("127.0.0.1", 80)]
    flags = socket.NI_NUMERICHOST | socket.NI_NUMERICSERV
    assert await trio.socket.getnameinfo(("127.0.0.1", 80), flags) == ("127.0.0.1", "80")


async def test_resolver_of_an_embedding_program_is_kept(name_server):
    class Custom(trio.abc.HostnameResolver):
        async def getaddrinfo(self, host, port, family=0, type=0, proto=0, flags=0):
            return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port))]

        async def getnameinfo(self, sockaddr, flags):
            raise NotImplementedError

    trio.socket.set_custom_hostname_resolver(Custom())
    async with listening() as port:
        assert (await check_tcp(definition(tcp=f"db.test:{port}"))).status is CheckStatus.PASSING
    assert name_server.asked == []


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "count"), [({"tcp": "x:1"}, 300), ({"args": ("x",)}, 100)])
async def test_hung_checks_do_not_delay_the_others(autojump_clock, nursery, kind, count):
    reported_at = {"old": [], "new": [], "slow": []}

    async def perform(check):
        await trio.sleep({"old": 0.01, "new": 0.01, "slow": 1.2}.get(check.id, 10))
        return CheckResult(CheckStatus.PASSING if check.id in reported_at else CheckStatus.CRITICAL, "")

    def report(id, _):
        reported_at.get(id, []).append(trio.current_time())

    runner = CheckRunner(report, Random(1), perform)
    nursery.start_soon(runner.run)
    runner.start(definition("old", interval_s=1.0, **kind))
    runner.start(definition("slow", interval_s=1.0, **kind))
    for number in range(count):
        runner.start(definition(f"hung{number}", interval_s=1.0, **kind))
    await trio.sleep(120)  # until each has had its first run
    reported_at["old"].clear()
    reported_at["slow"].clear()
    runner.start(definition("new", interval_s=1.0, **kind))
    await trio.sleep(30)
    assert min(len(reported_at["old"]), len(reported_at["new"])) >= 29
    assert len(reported_at["slow"]) >= 13, "a passing check is not a hung one, however long it takes"


def is_running(pid):
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def escaping_client(pid_file):
    """Return a program that runs a hanging client in a session of its own, as `su -c` does."""
    return ("/bin/sh", "-c", f"setsid /bin/sh -c 'echo $$ >>{pid_file}; exec sleep 60'; true")


def pids_in(pid_file):
    return [int(line) for line in pid_file.read_text().split()] if pid_file.exists() else []


@pytest.mark.slow
async def test_timeout_kills_a_client_in_another_session(tmp_path):
    result = await check_script(definition(args=escaping_client(tmp_path / "pids"), timeout_s=1.0))
    assert result.output.startswith("Timed out")
    [pid] = pids_in(tmp_path / "pids")
    await until(lambda: not is_running(pid), WAIT_S)


@pytest.mark.slow
async def test_cancellation_kills_a_client_in_another_session(tmp_path):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_program, escaping_client(tmp_path / "pids"), 60, lambda _: trio.sleep_forever())
        await until(lambda: pids_in(tmp_path / "pids"), WAIT_S)
        nursery.cancel_scope.cancel()
    await until(lambda: not any(map(is_running, pids_in(tmp_path / "pids"))), WAIT_S)


@pytest.mark.slow
async def test_timeout_of_a_handler_spares_a_daemon_that_it_detached(tmp_path):
    args = escaping_client(tmp_path / "pids")
    assert await run_program(args, 1.0, lambda _: trio.sleep_forever(), policy=IN_AGENT) is None
    [pid] = pids_in(tmp_path / "pids")
    await trio.sleep(0.2)
    assert is_running(pid)
    os.kill(pid, 9)


@pytest.mark.slow
async def test_client_that_cannot_be_killed_gets_no_second_copy(tmp_path, monkeypatch):
    """That is a client under `sudo`, whose user is not the agent's."""
    pid_file = tmp_path / "pids"
    kill = os.kill

    def kill_unless_client(pid, signal):
        if signal and pid in pids_in(pid_file):
            raise PermissionError(1, "Operation not permitted")
        kill(pid, signal)

    monkeypatch.setattr(os, "kill", kill_unless_client)
    check = definition(args=escaping_client(pid_file), timeout_s=1.0)
    try:
        results = [await check_script(check) for _ in range(3)]
        [pid] = pids_in(pid_file)
        assert {one.status for one in results} == {CheckStatus.CRITICAL}
        assert str(pid) in results[-1].reason
        assert (await check_script(definition("other", args=("true",)))).status is CheckStatus.PASSING

        kill(pid, 9)
        await until(lambda: not is_running(pid), WAIT_S)
        await check_script(check)
        assert len(pids_in(pid_file)) == 2, "it runs again once the client has gone"
    finally:
        for pid in filter(is_running, pids_in(pid_file)):
            kill(pid, 9)
