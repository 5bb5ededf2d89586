"""Keeps a forked child away from the descriptors of the Trio run that serves its parent's node."""

import os
import select
import socket
import threading
from contextlib import ExitStack, suppress
from typing import Any

import trio

from shoal.node.process.inherited import abandon_in_children, close_in_children, disconnect


class _EventLoop:
    """The wakeup sockets and the epoll object of a Trio run. A kqueue is never inherited."""

    def __init__(self, runner: Any) -> None:
        wakeups = filter(None, (runner.entry_queue.wakeup, getattr(runner.io_manager, "_force_wakeup", None)))
        self._pairs = [(close_in_children(one.wakeup_sock), close_in_children(one.write_sock)) for one in wakeups]
        self._epoll = getattr(runner.io_manager, "_epoll", None)
        self._thread = threading.get_ident()

    def prepare_fork(self, until_forked: ExitStack) -> None:
        """Do nothing: the descriptors do not change while the loop runs."""

    def abandon(self) -> None:
        """Drop the epoll object. If the loop's own thread forked, give it new descriptors, so that it can unwind."""
        if self._epoll is None or self._epoll.closed:
            return
        if self._thread != threading.get_ident():
            disconnect(self._epoll.fileno())
            return
        with select.epoll() as epoll:
            for pair in self._pairs:
                for old, new in zip(pair, socket.socketpair(), strict=True):
                    with new:
                        new.setblocking(False)
                        os.dup2(new.fileno(), old.fileno(), inheritable=False)
                epoll.register(pair[0], select.EPOLLIN | select.EPOLLONESHOT)
            os.dup2(epoll.fileno(), self._epoll.fileno(), inheritable=False)


_event_loop: trio.lowlevel.RunVar[_EventLoop | None] = trio.lowlevel.RunVar("shoal-event-loop", default=None)


def close_event_loop_in_children() -> None:
    """Register the current Trio run's descriptors. They have no public names; a test checks that they are found."""
    if _event_loop.get() is None:
        with suppress(AttributeError):
            loop = _EventLoop(trio._core._run.GLOBAL_RUN_CONTEXT.runner)
            _event_loop.set(loop)
            abandon_in_children(loop)
