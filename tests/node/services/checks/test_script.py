"""Script checks: exit codes, output, and programs that hang, flood, fork or do not exist. Real processes."""

import os
import sys
from pathlib import Path

import pytest
import trio

from shoal.node.process.program import NICENESS
from shoal.node.services.checks.result import CheckResult
from shoal.node.services.checks.script import check_script
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks.sample import definition
from tests.support.polling import until
from tests.support.programs import run


async def _sh(text: str, timeout_s: float = 20.0) -> CheckResult:
    with trio.fail_after(30):
        return await check_script(definition(args=("/bin/sh", "-c", text), timeout_s=timeout_s))


def _is_gone(process_id: int) -> bool:
    try:
        state = Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return run("ps", "-p", process_id).returncode != 0
    return state == "Z"


async def _wait_gone(process_id: int) -> None:
    await until(lambda: _is_gone(process_id), 10)


@pytest.mark.parametrize(
    ("code", "status"),
    [(0, CheckStatus.PASSING), (1, CheckStatus.WARNING), (2, CheckStatus.CRITICAL), (255, CheckStatus.CRITICAL)],
)
async def test_script_exit_code_decides(code: int, status: CheckStatus) -> None:
    """Exit code 0 passes, 1 warns, all else is critical; both outputs are kept."""
    assert await _sh(f"echo out; echo err >&2; exit {code}") == CheckResult(status, "out\nerr\n")


async def test_script_output_respects_the_configured_size() -> None:
    result = await check_script(definition(args=("/bin/sh", "-c", "printf 0123456789abcdefghij"), output_max_size=10))
    assert result == CheckResult(CheckStatus.PASSING, "Captured 10 of 20 bytes\n...\nabcdefghij")


async def test_script_killed_by_a_signal_is_critical() -> None:
    """A program that is killed by signal 1 is critical, not warning; under nohup the signal is ignored."""
    program = "import os, signal; signal.signal(1, signal.SIG_DFL); os.kill(os.getpid(), 1)"
    assert (await check_script(definition(args=(sys.executable, "-c", program)))).status is CheckStatus.CRITICAL


async def test_script_gets_verbatim_arguments_and_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    """A program gets its arguments unchanged, without a shell, and the node's environment; its input is empty."""
    monkeypatch.setenv("CHECK_WORD", "here")
    program = "import os, sys; print(sys.argv[1:], os.environ['CHECK_WORD'], sys.stdin.read() == '')"
    result = await check_script(definition(args=(sys.executable, "-c", program, "$HOME *", "b\N{SNOWMAN}")))
    assert result == CheckResult(CheckStatus.PASSING, "['$HOME *', 'b\N{SNOWMAN}'] here True\n")


@pytest.mark.slow
async def test_script_runs_below_the_nodes_priority() -> None:
    """A program runs with a lower priority than the node, in its own session, so that it can be killed as a whole."""
    result = await _sh("sleep 0.1; nice; ps -o sid= -p $$; echo $$")
    niceness, session, process = result.output.split()
    assert int(niceness) == min(19, os.nice(0) + NICENESS)
    assert session == process


@pytest.mark.parametrize("args", [("/nonexistent/program",), ("/",), ("a\0b",)], ids=repr)
async def test_script_that_cannot_start_is_critical(args: tuple[str, ...]) -> None:
    result = await check_script(definition(args=args))
    assert result.status is CheckStatus.CRITICAL
    assert result.output.startswith(args[0] + ": ")


async def test_script_keeps_the_tail_of_long_output() -> None:
    """The last 4,096 bytes of the output are kept, with a note of the whole size; malformed text is replaced."""
    result = await _sh("head -c 100000 /dev/zero | tr '\\0' 'x'; printf 'the end\\377'")
    head, _, tail = result.output.partition("\n...\n")
    assert head == "Captured 4096 of 100008 bytes"
    assert tail.endswith("xthe end\N{REPLACEMENT CHARACTER}")
    assert len(tail) == 4_096


@pytest.mark.slow
async def test_script_timeout_kills_the_process_group(tmp_path: Path) -> None:
    """At the timeout the whole process group is killed, even if it ignores SIGTERM; the output is kept."""
    ids = tmp_path / "ids"
    result = await _sh(f"trap '' TERM; sleep 600 & echo $! $$ > {ids}; echo words; wait; wait", timeout_s=1.0)
    assert result == CheckResult(CheckStatus.CRITICAL, "Timed out (1s) running check\n\nwords\n")
    for id in ids.read_text().split():
        await _wait_gone(int(id))


async def test_script_that_is_stopped_is_killed(tmp_path: Path) -> None:
    ids = tmp_path / "ids"
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_sh, f"sleep 600 & echo $! $$ > {ids}; wait")
        await until(lambda: ids.exists() and len(ids.read_text().split()) == 2, 10)
        nursery.cancel_scope.cancel()
    for id in ids.read_text().split():
        await _wait_gone(int(id))


@pytest.mark.slow
async def test_script_finishes_even_if_a_child_keeps_its_output_open(tmp_path: Path) -> None:
    begun = trio.current_time()
    result = await _sh("sleep 15 & echo $!; exit 1")
    assert result.status is CheckStatus.WARNING
    assert trio.current_time() - begun < 10
    os.kill(int(result.output), 9)


@pytest.mark.slow
async def test_script_that_floods_costs_the_node_little() -> None:
    """A program that writes without end blocks on its pipe: the node stays idle most of the time."""
    late: list[float] = []

    async def measure() -> None:
        while True:
            due = trio.current_time() + 0.02
            await trio.sleep_until(due)
            late.append(trio.current_time() - due)

    spent = 0.0
    async with trio.open_nursery() as nursery:
        nursery.start_soon(measure)
        before = os.times()
        result = await _sh("exec yes", timeout_s=1.5)
        after = os.times()
        spent = after.user + after.system - before.user - before.system
        nursery.cancel_scope.cancel()
    assert result.output.startswith("Timed out (1.5s) running check\n\nCaptured 4096 of ")
    assert int(result.output.split()[8]) < 12_000_000
    assert spent < 0.75
    assert sorted(late)[len(late) // 2] < 0.02
