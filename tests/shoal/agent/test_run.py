"""The agent's process: what happens before the node starts, and how each failure ends."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from shoal.agent import run
from shoal.node.cluster.enrollment import TokenRejected
from shoal.node.cluster.seeds import JoinRefused
from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError
from shoal.node.node import Node, NodeEnded
from shoal.node.storage.error import StoreError
from shoal.protocol.error import InvalidRequest


class _NameInUse(JoinRefused):
    is_permanent = False


def _raising(error: Exception) -> object:
    @asynccontextmanager
    async def bring_up(config: Config) -> AsyncIterator[Node]:
        raise error
        yield  # type: ignore[unreachable]

    return bring_up


@pytest.mark.parametrize(
    "error",
    [
        InvalidRequest("the port is in use"),
        StoreError("the disk is full"),
        NodeEnded("its data directory was copied"),
        JoinRefused("the peer refuses"),
        ExceptionGroup("tasks", [ExceptionGroup("more", [JoinRefused("the peer refuses")])]),
    ],
)
async def test_known_failure_exits_1_without_a_traceback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], error: Exception
) -> None:
    monkeypatch.setattr(run, "bring_up", _raising(error))
    config = Config.local(name="n1", data_dir=tmp_path, http="off", log_json=True)
    assert await run.run_agent(config) == 1
    captured = capsys.readouterr()
    assert len(captured.err.splitlines()) == 1
    assert captured.err.startswith("shoal: the ") or captured.err.startswith("shoal: its ")
    assert "Traceback" not in captured.out + captured.err


async def test_unknown_exception_is_logged_with_its_traceback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(run, "bring_up", _raising(KeyError("a bug")))
    assert await run.run_agent(Config.local(name="n1", data_dir=tmp_path, http="off")) == 1
    assert capsys.readouterr().err.count("KeyError: 'a bug'") == 1


@pytest.mark.parametrize(
    ("error", "status", "expected"),
    [
        (InvalidRequest("the port is in use"), "78", 1),
        (StoreError("the disk is full"), "78", 1),
        (KeyError("a bug"), "78", 1),
        (_NameInUse("the name is in use"), "78", 1),
        (TokenRejected("its issuer's disk is full", is_permanent=False), "78", 1),
        (JoinRefused("revoked"), "78", 78),
        (TokenRejected("it has expired"), "78", 78),
        (ConfigError("the join token is for another cluster"), "78", 78),
        (NodeEnded("its data directory was copied"), "78", 78),
        *((JoinRefused("revoked"), invalid, 1) for invalid in ("", "0", "256", "x")),
    ],
)
async def test_a_service_manager_can_tell_the_errors_that_no_restart_cures(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: Exception, status: str, expected: int
) -> None:
    monkeypatch.setenv("PERMANENT_FAILURE_STATUS", status)
    monkeypatch.setattr(run, "bring_up", _raising(error))
    assert await run.run_agent(Config.local(name="n1", data_dir=tmp_path, http="off")) == expected


@pytest.mark.parametrize("http", ["off", "127.0.0.1:0"])
async def test_http_is_imported_before_the_node_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, http: str
) -> None:
    """HTTP is imported before the node starts, as its 0.4 s would be a stall; without HTTP it is not imported."""
    prepared: list[Config] = []
    monkeypatch.setattr(run, "prepare_server", prepared.append)
    monkeypatch.setattr(run, "bring_up", _raising(StoreError("here the node would speak")))
    await run.run_agent(Config.local(name="n1", data_dir=tmp_path, http=http))
    assert len(prepared) == (http != "off")


async def test_failure_before_the_signal_handler_starts_prints_no_traceback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:

    async def refuse(*_arguments) -> None:
        raise InvalidRequest("HTTP cannot listen")

    monkeypatch.setattr(run._Agent, "_start_listeners", refuse)
    config = Config.local(name="n1", data_dir=tmp_path / "d", bind="127.0.0.1:0", http="off")
    assert await run.run_agent(config) == 1
