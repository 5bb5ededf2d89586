"""Keeps a forked child from holding on to the descriptors of its parent's nodes.

A child that does not exec inherits the directory lock, the ports and every open stream, and would keep them after the
node has stopped. So each owner of a descriptor registers here, and the child drops them all before `fork` returns.

The child does not close a descriptor, but points it at /dev/null. Its Python object still exists and closes the number
eventually, which would hit an unrelated file if the number had been reused. Nothing is unlocked, shut down or removed
from an epoll set, because those operations would affect the parent too.

The parent waits until the child is done, so a node can be restarted on the same port right after a fork.
"""

import os
import socket
import threading
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final, Protocol
from weakref import ref

WAIT_S: Final = 5.0
"""The longest that a fork waits for a database write to finish, and for the child to drop its descriptors."""
SCANNED_MAX: Final = 4_096
"""How many descriptors are examined on a system that cannot list them."""


class HasDescriptor(Protocol):
    """A socket, an epoll object or a lock file."""

    def fileno(self) -> int:
        """Return the descriptor. A closed object returns -1 or raises ValueError."""


class ForkAware(Protocol):
    """A resource that needs more than the replacement of one descriptor."""

    def prepare_fork(self, until_forked: ExitStack) -> None:
        """Reach a state that is safe to copy. The stack is unwound after the fork, in both processes."""

    def abandon(self) -> None:
        """Drop the resource in the child, without any effect on the parent."""


_descriptors: set[ref[HasDescriptor]] = set()
_resources: set[ref[ForkAware]] = set()
"""Plain sets of weak references: unlike a WeakSet, they can be copied while another thread adds to them."""


def close_in_children[D: HasDescriptor](owner: D) -> D:
    """Register the owner of a descriptor for as long as it exists, and return it."""
    _descriptors.add(ref(owner, _descriptors.discard))
    return owner


def abandon_in_children(resource: ForkAware) -> None:
    """Register a resource for as long as it exists."""
    _resources.add(ref(resource, _resources.discard))


def disconnect_files(files: Collection[tuple[int, int] | None]) -> None:
    """Replace each descriptor of these files (device and inode) with one that cannot be written or write-locked."""
    try:
        candidates = [int(name) for name in os.listdir("/dev/fd")]  # noqa: PTH208
    except OSError:
        candidates = list(range(SCANNED_MAX))
    for descriptor in candidates:
        with suppress(OSError):
            status = os.fstat(descriptor)
            if (status.st_dev, status.st_ino) in files:
                disconnect(descriptor, os.O_RDONLY)


def disconnect(descriptor: int, flags: int = os.O_RDWR) -> None:
    """Point a descriptor at /dev/null."""
    null = os.open(os.devnull, flags)
    os.dup2(null, descriptor, inheritable=False)
    os.close(null)


def _open_descriptors() -> Iterator[int]:
    for reference in _descriptors.copy():
        with suppress(ValueError):
            if (owner := reference()) is not None and (descriptor := owner.fileno()) >= 0:
                yield descriptor


# --- the fork -----------------------------------------------------------------------------------


class _Fork(threading.local):
    """The fork that this thread is making."""

    def __init__(self) -> None:
        self._until_forked = ExitStack()
        self._resources: list[ForkAware] = []

    def prepare(self) -> None:
        self._resources = [resource for reference in _resources.copy() if (resource := reference()) is not None]
        for resource in sorted(self._resources, key=id):  # one locking order for all threads
            resource.prepare_fork(self._until_forked)
        if any(True for _ in _open_descriptors()):
            self._until_forked.enter_context(_wait_for_child())

    def finish(self) -> None:
        self._resources = []
        self._until_forked.close()

    def finish_in_child(self) -> None:
        try:
            for descriptor in _open_descriptors():
                disconnect(descriptor)
            for resource in self._resources:
                resource.abandon()
        finally:
            _descriptors.clear()
            _resources.clear()
            self.finish()


@contextmanager
def _wait_for_child() -> Iterator[None]:
    """Surround a fork. The parent leaves the block only after the child has left it, or has died."""
    pid = os.getpid()
    parent_end, child_end = socket.socketpair()
    with parent_end, child_end:
        yield
        with suppress(OSError):
            if os.getpid() == pid:
                child_end.close()
                parent_end.settimeout(WAIT_S)
                parent_end.recv(1)
            else:
                child_end.shutdown(socket.SHUT_WR)  # a child that another thread forked may hold this end too


_fork: Final = _Fork()
os.register_at_fork(before=_fork.prepare, after_in_parent=_fork.finish, after_in_child=_fork.finish_in_child)
