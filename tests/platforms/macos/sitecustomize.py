"""Makes Python on Linux resemble Python on macOS; put this directory on PYTHONPATH.

Linux-only names disappear from the standard library, /proc and /sys do not exist, and a few calls fail as they do on
macOS. Trio keeps a private copy of epoll, because there is no kqueue to give it.
"""

import errno
import fcntl
import os
import re
import resource
import select
import selectors
import signal
import socket
import sys
import sysconfig
import time
import urllib.request  # noqa: F401  # on macOS it imports a module that Linux lacks
from types import SimpleNamespace

import psutil  # noqa: F401  # its Linux build has no backend for macOS
import trio._core._io_epoll

LINUX_ONLY = {
    select: "epoll|EPOLL.*|POLLRDHUP|poll",  # poll exists in most builds, but does not work on terminals
    selectors: "EpollSelector",
    os: "sched_[gs]et(affinity|param|scheduler)|pidfd_open|eventfd.*|memfd_create|timerfd.*|pipe2|fdatasync|getrandom"
    "|posix_fa.*|.*xattr|[gs]etres[ug]id|splice|copy_file_range|unshare|setns|waitid|P_PIDFD"
    "|O_(TMPFILE|PATH|DIRECT|NOATIME)",
    socket: "SO_(PEERCRED|PASSCRED|BINDTODEVICE|MARK|PRIORITY|DOMAIN|PROTOCOL)|SOCK_(CLOEXEC|NONBLOCK)"
    "|TCP_(KEEPIDLE|USER_TIMEOUT|CORK|QUICKACK|DEFER_ACCEPT|INFO)|MSG_(MORE|ERRQUEUE|CONFIRM)|AF_(NETLINK|PACKET)",
    signal: "SIG(RTMIN|RTMAX|PWR|CLD|POLL)|sigtimedwait|sigwaitinfo|pidfd_send_signal",
    time: "CLOCK_(BOOTTIME|TAI)|pthread_getcpuclockid",
    resource: "prlimit|RUSAGE_THREAD",
    fcntl: "F_([GS]ETPIPE_SZ|OFD_.*)",
}
RECEIVE_BUFFER_MAX = 3 << 20


def reject_linux_calls(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and re.match(r"(b')?/(proc|sys)\b", str(arguments[0])):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])
    if event == "ctypes.dlsym" and arguments[1] in ("prctl", "unshare", "setns"):
        raise AttributeError(arguments[1])
    if event == "socket.__new__" and arguments[2] == socket.SOCK_SEQPACKET:
        raise OSError(errno.EPROTONOSUPPORT, os.strerror(errno.EPROTONOSUPPORT))


def setsockopt(self, level, option, value, original=socket.socket.setsockopt):
    if (level, option) == (socket.SOL_SOCKET, socket.SO_RCVBUF) and value > RECEIVE_BUFFER_MAX:
        raise OSError(errno.ENOBUFS, os.strerror(errno.ENOBUFS))
    original(self, level, option, value)


sysconfig.get_config_vars()  # loaded from a module that is named after the platform
trio._core._io_epoll.select = SimpleNamespace(**vars(select))
selectors.DefaultSelector = selectors.SelectSelector
for module, pattern in LINUX_ONLY.items():
    for name in filter(re.compile(pattern).fullmatch, dir(module)):
        delattr(module, name)
socket.socket.setsockopt = setsockopt
sys.addaudithook(reject_linux_calls)
sys.platform = "darwin"
