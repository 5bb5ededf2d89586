"""Makes Python on Linux resemble Python on macOS; put this directory on PYTHONPATH, or use run.sh.

* Linux-only names disappear from the standard library, and /proc and /sys do not exist.
* Loopback has one IPv4 address, and a connection to any other in 127/8 gets no response.
* Neither does a connection to a port that is bound but not listening. Only this process's own ports are known.
* A Unix socket's path has at most 103 bytes, and there are no abstract ones.
* SQLite fails on a file that was unlinked while it was open.

The Linux builds of Trio and psutil have no backend for macOS, so Trio keeps epoll and psutil keeps /proc.
"""

import ctypes
import errno
import fcntl
import os
import re
import resource
import select
import selectors
import shutil
import signal
import socket
import sqlite3
import struct
import sys
import sysconfig
import tempfile
import time
import urllib.request  # on macOS it imports a module that Linux lacks
from contextlib import suppress
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from weakref import WeakSet

import psutil  # noqa: F401  # it chooses its backend when it is imported
import trio._core._io_epoll
import trio._subprocess

LINUX_ONLY = {
    select: "epoll|EPOLL.*|POLLRDHUP",
    selectors: "EpollSelector",
    os: "sched_[gs]et(affinity|param|scheduler)|pidfd_open|eventfd.*|memfd_create|timerfd.*|pipe2|fdatasync|getrandom"
    "|posix_fa.*|.*xattr|[gs]etres[ug]id|splice|copy_file_range|unshare|setns|waitid|P_PIDFD"
    "|O_(TMPFILE|PATH|DIRECT|NOATIME)|RWF_.*",
    socket: "SO_(PEERCRED|PASSCRED|BINDTODEVICE|MARK|PRIORITY|DOMAIN|PROTOCOL)|SOCK_(CLOEXEC|NONBLOCK)"
    "|TCP_(KEEPIDLE|USER_TIMEOUT|CORK|QUICKACK|DEFER_ACCEPT|INFO)|MSG_(MORE|ERRQUEUE|CONFIRM)|AF_(NETLINK|PACKET)",
    signal: "SIG(RTMIN|RTMAX|PWR|CLD|POLL)|sigtimedwait|sigwaitinfo|pidfd_send_signal",
    time: "CLOCK_(BOOTTIME|TAI)|pthread_getcpuclockid",
    resource: "prlimit|RUSAGE_THREAD",
    fcntl: "F_([GS]ETPIPE_SZ|OFD_.*)",
}
RECEIVE_BUFFER_MAX = 3 << 20
SOCKET_PATH_MAX = 103
SO_ATTACH_FILTER = 26
DROP_EVERYTHING = struct.pack("HBBI", 0x06, 0, 0, 0)
"""A packet filter of one instruction: return 0."""

bound_sockets = WeakSet()


def error(code, *details):
    return OSError(code, os.strerror(code), *details)


def is_called_by_psutil():
    frame = sys._getframe()
    while frame and not frame.f_globals.get("__name__", "").startswith("psutil"):
        frame = frame.f_back
    return frame is not None


def reject_linux_calls(event, arguments):
    is_file_access = event in ("open", "os.listdir", "os.scandir")
    if is_file_access and re.match(r"(b')?/(proc|sys)\b", str(arguments[0])) and not is_called_by_psutil():
        raise error(errno.ENOENT, arguments[0])
    if event == "ctypes.dlsym" and arguments[1] in ("prctl", "unshare", "setns"):
        raise AttributeError(arguments[1])
    if event == "socket.__new__" and arguments[2] == socket.SOCK_SEQPACKET:
        raise error(errno.EPROTONOSUPPORT)
    if event in ("socket.bind", "socket.connect", "socket.sendto") and isinstance(arguments[1], str | bytes):
        check_socket_path(os.fsencode(arguments[1]))


def check_socket_path(path):
    if len(path) > SOCKET_PATH_MAX:
        raise OSError("AF_UNIX path too long")
    if path.startswith(b"\0"):
        raise error(errno.ENOENT)


def is_missing_loopback(address):
    host = str(address[0]) if isinstance(address, tuple) else ""
    return bool(re.fullmatch(r"127[.\d]+", host)) and host != "127.0.0.1"


def is_only_bound(held, address):
    """Return whether a socket has an address, and is neither listening nor connected."""
    with suppress(OSError):
        held.getpeername()
        return False
    with suppress(OSError):
        return held.getsockname() == address and not held.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
    return False


@cache
def black_hole():
    """Return a listener that drops every packet."""
    listener = socket.create_server(("127.0.0.1", 0))
    program = ctypes.create_string_buffer(DROP_EVERYTHING)
    listener.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(program)))
    return listener


def route(opened, address):
    """Return where a connection to an address really goes."""
    if (opened.family, opened.type) != (socket.AF_INET, socket.SOCK_STREAM):
        return address
    is_dropped = is_missing_loopback(address) or any(is_only_bound(held, address) for held in list(bound_sockets))
    return black_hole().getsockname() if is_dropped else address


def bind(self, address, original=socket.socket.bind):
    if is_missing_loopback(address):
        raise error(errno.EADDRNOTAVAIL)
    original(self, address)
    if self.type == socket.SOCK_STREAM:
        bound_sockets.add(self)


def connect(self, address, original=socket.socket.connect):
    original(self, route(self, address))


def connect_ex(self, address, original=socket.socket.connect_ex):
    return original(self, route(self, address))


def setsockopt(self, level, option, value, original=socket.socket.setsockopt):
    if (level, option) == (socket.SOL_SOCKET, socket.SO_RCVBUF) and value > RECEIVE_BUFFER_MAX:
        raise error(errno.ENOBUFS)
    original(self, level, option, value)


class AppleConnection(sqlite3.Connection):
    def __init__(self, database, *arguments, **options):
        super().__init__(database, *arguments, **options)
        name = os.fsdecode(database)
        file = urllib.request.url2pathname(urllib.parse.urlsplit(name).path) if options.get("uri") else name
        self._file = Path(file).absolute() if Path(file).is_file() else None

    def _check_file(self):
        if self._file and not self._file.exists():
            raise sqlite3.OperationalError("disk I/O error")

    def execute(self, *arguments):
        self._check_file()
        return super().execute(*arguments)

    def backup(self, *arguments, **options):
        self._check_file()
        return super().backup(*arguments, **options)


def connect_sqlite(*arguments, original=sqlite3.connect, **options):
    return original(*arguments, **{"factory": AppleConnection} | options)


def emulate():
    sysconfig.get_config_vars()  # loaded from a module that is named after the platform
    trio._core._io_epoll.select = SimpleNamespace(**vars(select))
    trio._subprocess.can_try_pidfd_open = False
    tempfile._O_TMPFILE_WORKS = False  # these two modules have already looked at what `os` offers
    shutil._copyxattr = lambda *_, **__: None
    selectors.DefaultSelector = selectors.PollSelector
    os.process_cpu_count = os.cpu_count  # as `os` defines it where there is no `sched_getaffinity`
    for module, pattern in LINUX_ONLY.items():
        for name in filter(re.compile(pattern).fullmatch, dir(module)):
            delattr(module, name)
    for replacement in (bind, connect, connect_ex, setsockopt):
        setattr(socket.socket, replacement.__name__, replacement)
    sqlite3.connect = connect_sqlite
    sys.addaudithook(reject_linux_calls)
    sys.platform = "darwin"


# mypy is compiled without its branches for other systems. The system that it checks for is set in pyproject.toml.
if not any(word.endswith("bin/mypy") for word in sys.orig_argv):
    emulate()
