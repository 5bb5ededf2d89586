"""Notifications to the service manager, over a real unix socket."""

import os
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.node.process.systemd import STATUS_LENGTH_MAX, Notifier


@pytest.fixture
def manager(short_tmp_path: Path) -> Iterator[socket.socket]:
    """Bind a socket in place of systemd's."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(str(short_tmp_path / "notify"))
        listener.settimeout(5)
        yield listener


def _notifier(manager: socket.socket, **environ: str) -> Notifier:
    name = manager.getsockname()
    shown = "@" + name[1:].decode() if isinstance(name, bytes) else name
    return Notifier({"NOTIFY_SOCKET": shown, **environ})


def test_notifier_sends_what_systemd_expects(manager: socket.socket) -> None:
    """Each notification is one datagram of KEY=VALUE lines."""
    notifier = _notifier(manager)
    assert notifier.ready("5 members")
    assert notifier.ready("two\nlines " + "x" * 999)
    assert notifier.watchdog()
    assert notifier.stopping()
    assert manager.recv(4096) == b"READY=1\nSTATUS=5 members"
    assert (
        manager.recv(4096)
        == b"READY=1\nSTATUS=" + ("two lines " + "x" * 999)[: STATUS_LENGTH_MAX - 3].encode() + b"..."
    )
    assert [manager.recv(4096), manager.recv(4096)] == [b"WATCHDOG=1", b"STOPPING=1"]


def test_failed_notification_is_logged(short_tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """The manager restarts a node whose watchdog messages do not arrive, so the log must say why."""
    assert not Notifier({"NOTIFY_SOCKET": str(short_tmp_path / "gone")}).watchdog()
    assert str(short_tmp_path / "gone") in caplog.text


def test_notifier_reload_carries_the_time(manager: socket.socket) -> None:
    """RELOADING=1 is sent with MONOTONIC_USEC, without which systemd ignores it."""
    _notifier(manager).reloading()
    first, second = manager.recv(4096).decode().split("\n")
    assert first == "RELOADING=1"
    assert second.removeprefix("MONOTONIC_USEC=").isdecimal()


@pytest.mark.skipif(sys.platform != "linux", reason="abstract names are Linux's")
def test_notifier_reaches_an_abstract_socket() -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(f"\0shoal-test-{os.getpid()}")
        listener.settimeout(5)
        assert _notifier(listener).ready()
        assert listener.recv(4096) == b"READY=1"


@pytest.mark.parametrize("name", ["", "relative", "/nowhere/at/all", "/" + "x" * 300, "vsock:2:1"])
def test_notifier_without_a_manager_sends_nothing(name: str) -> None:
    """Without the variable, with an invalid one, or after the socket is gone, nothing is sent and nothing raised."""
    assert not Notifier({"NOTIFY_SOCKET": name} if name else {}).ready()


@pytest.mark.parametrize(
    ("environ", "interval_s"),
    [
        ({"WATCHDOG_USEC": "30000000"}, 15.0),
        ({"WATCHDOG_USEC": "30000000", "WATCHDOG_PID": str(os.getpid())}, 15.0),
        ({"WATCHDOG_USEC": "30000000", "WATCHDOG_PID": "1"}, None),
        ({"WATCHDOG_USEC": "0"}, None),
        ({"WATCHDOG_USEC": "-1"}, None),
        ({}, None),
    ],
)
def test_notifier_watchdog_is_due_at_half_the_managers_timeout(
    environ: dict[str, str], interval_s: float | None, manager: socket.socket
) -> None:
    """The watchdog interval is half of WATCHDOG_USEC, if WATCHDOG_PID is this process."""
    assert _notifier(manager, **environ).watchdog_interval_s == interval_s
