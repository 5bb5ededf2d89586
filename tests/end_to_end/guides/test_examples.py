"""The programs in examples/, under the servers that they are for."""

import re
import signal
import sys
from collections.abc import Collection, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from shoal import Config, Status, blocking
from shoal.node.storage.key_file import write_key_file
from shoal.ring import Ring
from shoal.simulations.processes.port_block import free_port
from tests.end_to_end.guides.examples import EXAMPLES, ask, ask_following, running_example
from tests.support.polling import wait_until
from tests.support.programs import run

WORKERS = 4

pytestmark = pytest.mark.end_to_end


@pytest.fixture
def seed(tmp_path: Path) -> Iterator[blocking.Cluster]:
    """Run a node that the examples join."""
    write_key_file(tmp_path / "cluster.key")
    config = Config.lan(name="seed", bind="127.0.0.1:0", data_dir=tmp_path / "seed", key_file=tmp_path / "cluster.key")
    with blocking.Cluster(config) as cluster:
        yield cluster


def test_gunicorn_workers_stay_alive_during_a_slow_request_and_leave_on_exit(
    seed: blocking.Cluster, tmp_path: Path
) -> None:
    port, changes = free_port(), seed.watch(timeout=0.1)
    command = ("-m", "gunicorn", "--workers", str(WORKERS), "--bind", f"127.0.0.1:{port}", "flask_app:app")
    with running_example(tmp_path, *command, SEEDS=seed.local.address):
        wait_until("all workers are members", lambda: len(seed.members(Status.ALIVE)) == WORKERS + 1, 30.0)
        assert set(ask(port, "/slow").values()) == {"alive"}
    assert len(seed.members(Status.LEFT)) == WORKERS
    seen = {change.kind.value for change in iter(partial(next, changes), None)}
    assert seen == {"member-join", "member-leave"}


def test_fastapi_processes_share_a_cache_by_redirecting_to_the_owner(seed: blocking.Cluster, tmp_path: Path) -> None:
    ports = (free_port(), free_port())
    apps = [
        running_example(
            tmp_path, "-m", "uvicorn", "--port", str(port), "fastapi_app:app",
            PORT=str(port), SEEDS=seed.local.address, GOSSIP="127.0.0.1:0",
        )
        for port in ports
    ]  # fmt: skip
    with apps[0], apps[1]:
        for port in ports:
            wait_until("both know all", partial(_knows_all, port), 30.0)
        for number in range(8):
            for port in ports:
                found = ask(port, f"/cache/{number}")
                assert found is None
        values = {f"key{number}": f"value{number}" for number in range(8)}
        for key, value in values.items():
            _put(ports[0], key, value)
        assert {key: ask(ports[1], f"/cache/{key}") for key in values} == values


def _knows_all(port: int) -> bool:
    return len(ask(port, "/members") or ()) == 3


def _put(port: int, key: str, value: str) -> None:
    """Store a value at its owner, following one redirect."""
    assert ask_following(port, "PUT", f"/cache/{key}?value={value}", 10).status // 100 == 2


def test_quart_app_is_a_member(seed: blocking.Cluster, tmp_path: Path) -> None:
    port = free_port()
    with running_example(
        tmp_path, "-m", "hypercorn", "--bind", f"127.0.0.1:{port}", "quart_app:app", SEEDS=seed.local.address
    ):
        wait_until("it knows both", lambda: len(ask(port, "/members") or ()) == 2, 30.0)


def test_simulated_asyncio_worker_runs_as_real_processes(seed: blocking.Cluster, tmp_path: Path) -> None:
    def shares() -> list[int]:
        latest = dict(re.findall(r"^(worker-\w+): (.*)\n", (tmp_path / "output.txt").read_text(), re.MULTILINE))
        return [jobs.count("job") for jobs in latest.values()]

    program = str(EXAMPLES / "asyncio_pool.py")
    ports = (free_port(), free_port())
    seeds = [f"127.0.0.1:{port}" for port in ports]
    with (
        running_example(tmp_path, program, str(ports[0]), *seeds) as first,
        running_example(tmp_path, program, str(ports[1]), *seeds),
    ):
        wait_until("two workers share the jobs", lambda: len(shares()) == 2 and sum(shares()) == 12, 30.0)
        first.kill()
        wait_until("the survivor has them all", lambda: 12 in shares(), 30.0)


def test_jobs_of_a_killed_worker_move_to_the_survivors(seed: blocking.Cluster, tmp_path: Path) -> None:
    """Three workers divide the jobs. One is killed and one leaves, and only their jobs move."""
    program, jobs = str(EXAMPLES / "worker_pool.py"), sorted(f"job {number}" for number in range(12))

    def owned(name: str) -> set[str]:
        lines = re.findall(rf"^{name}: (.*)\n", (tmp_path / "output.txt").read_text(), re.MULTILINE)
        return set(re.findall(r"job \d+", lines[-1])) if lines else set()

    def wait_divided(names: Collection[str]) -> dict[str, set[str]]:
        def expected() -> dict[str, set[str]]:
            return {name: {job for job in jobs if ring.owner(job).name == name} for name in names}

        def is_divided() -> bool:
            shares = {name: owned(name) for name in names}
            return sorted(job for share in shares.values() for job in share) == jobs and shares == expected()

        wait_until(f"the jobs are divided among {', '.join(names)}", is_divided, 30.0)
        return expected()

    def watched() -> list[str]:
        return seed.read(lambda node: [node.membership.get(id).name for id in node.engine.watches.watched])

    ring = Ring(seed, tags={"role": "worker"})
    with ExitStack() as stack:
        processes = {
            f"127.0.0.1:{port}": stack.enter_context(running_example(tmp_path, program, str(port), seed.local.address))
            for port in (free_port(), free_port(), free_port())
        }
        wait_until("all have joined", lambda: len(seed.members(Status.ALIVE)) == 4, 30.0)
        workers = {member.name: processes[member.address] for member in seed.members() if not member.is_local}
        before = wait_divided(workers)
        wait_until("the seed watches two workers", lambda: len(watched()) == 2)

        victim = max(watched(), key=lambda name: len(before[name]))
        workers.pop(victim).kill()
        after = wait_divided(workers)
        assert before[victim]
        assert all(before[name] <= after[name] for name in workers)
        (failed,) = seed.read(lambda node: node.members(Status.FAILED))
        assert failed.name == victim
        assert "watch-closed" in [evidence.event for evidence in failed.evidence]

        workers.popitem()[1].send_signal(signal.SIGINT)
        wait_divided(workers)


@pytest.mark.long
def test_release_reaches_every_server(seed: blocking.Cluster, tmp_path: Path) -> None:
    """A release succeeds once both servers report it, and fails when a server does not respond."""
    program, address = str(EXAMPLES / "deploy.py"), seed.local.address

    def release(version: str) -> tuple[int, list[str]]:
        done = run(sys.executable, program, "release", version, address, cwd=tmp_path)
        return done.returncode, [line.partition(": ")[2] for line in done.stdout.splitlines()]

    with (
        running_example(tmp_path, program, "serve", "0", address),
        running_example(tmp_path, program, "serve", "0", address),
    ):
        wait_until("both respond", lambda: len([*seed.query("version")][-1].responded) == 2, 30.0)
        assert release("v2") == (0, ["v2", "v2"])
        seed.set_tags({"role": "server"})
        assert release("v3") == (1, ["no response", "v3", "v3"])
