"""A fork server: a process that imports Shoal once, and forks a child for each `shoal` command line.

Imports make up nine tenths of an agent's startup time, so a program that starts many agents pays for them only once.
The server has no threads, event loop or other descriptors for a child to inherit. Each child reseeds its random
generators and shows its own command line in `ps`. Children do share Python's hash seed, so an agent that untrusted
clients can reach should be executed instead.

The server runs on Linux as `python -m shoal.cli.preload PADDING`, with a SOCK_SEQPACKET socket as standard input.
Each message is a `StartRequest` in JSON with three descriptors: standard output, standard error and a status pipe. An
optional fourth is the child's network namespace. The server writes two lines to the pipe: the child's PID and, later,
its exit code (negative for a signal). It exits when the socket closes, which also ends the children tied to it.
"""

import gc
import json
import os
import resource
import select
import shlex
import signal
import socket
import sys
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random

# Lazy, because the library reads SPT_NOENV when it is loaded.
lazy from setproctitle import setproctitle, setthreadtitle

from shoal.node.process import parent_death
from shoal.node.process.interpreter import PYTHON

REQUEST_SIZE_MAX = 256 * 1024
"""More than the socket accepts in one message, which is about 200 KiB."""
DESCRIPTORS = 4
NETWORK = Path("/proc/thread-self/ns/net")
"""The network namespace of the calling thread."""
COMMAND = (*PYTHON, "-m", "shoal")
"""The command that runs this installation of Shoal."""


@dataclass(frozen=True, slots=True)
class StartRequest:
    """One command line to run."""

    arguments: list[str]
    """The words after `shoal`."""
    environ: dict[str, str]
    directory: str
    files_max: tuple[int, int]
    """The soft and the hard limit of open files."""

    def apply(self) -> None:
        """Set up a newly forked child as requested."""
        os.setpgid(0, 0)
        resource.setrlimit(resource.RLIMIT_NOFILE, self.files_max)
        os.chdir(self.directory)
        os.environ.clear()
        os.environ.update(self.environ)
        if parent_death.VARIABLE in os.environ:
            os.environ[parent_death.VARIABLE] = str(os.getppid())
        sys.stdout.reconfigure(line_buffering=sys.stdout.isatty())  # type: ignore[union-attr]
        sys.argv = [str(Path(__file__).parents[1] / "__main__.py"), *self.arguments]
        show_command_line([*COMMAND, *self.arguments])


def show_command_line(words: Iterable[str]) -> None:
    """Set the command line that `ps` shows. It has to fit into the space of the original one, hence the padding."""
    os.environ["SPT_NOENV"] = "1"  # otherwise the library also overwrites /proc/PID/environ
    setproctitle(shlex.join(words).encode(errors="replace").decode())
    setthreadtitle("shoal")  # the short name that `top` shows
    del os.environ["SPT_NOENV"]


def serve(control: socket.socket) -> StartRequest | None:
    """Fork a child for each request. Returns the request in the child, and None in the server when it should exit."""
    wakeup_read, wakeup_write = os.pipe()
    os.set_blocking(wakeup_write, False)
    signal.set_wakeup_fd(wakeup_write, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    reports: dict[int, int] = {}
    generators = [found for found in gc.get_objects() if isinstance(found, Random)]
    gc.collect()
    gc.freeze()  # otherwise a child's first collection would touch, and so copy, every page
    while True:
        ready, _, _ = select.select([control.fileno(), wakeup_read], [], [])
        if wakeup_read in ready:
            os.read(wakeup_read, 4096)
            _report_exits(reports)
        if control.fileno() not in ready:
            continue
        text, descriptors, _, _ = socket.recv_fds(control, REQUEST_SIZE_MAX, DESCRIPTORS)
        if not text:
            return None
        request = StartRequest(**json.loads(text))
        (output, errors, report, *networks) = descriptors
        child = os.fork()
        if not child:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            for number, source in enumerate((os.open(os.devnull, os.O_RDONLY), output, errors)):
                os.dup2(source, number)
                os.close(source)
            for descriptor in (control.detach(), wakeup_read, wakeup_write, report, *reports.values()):
                os.close(descriptor)
            for generator in generators:
                generator.seed()
            for network in networks:
                _enter_network(network)
            request.apply()
            return request
        for descriptor in (output, errors, *networks):
            os.close(descriptor)
        reports[child] = report
        _report(report, child)


def _enter_network(descriptor: int) -> None:
    """Move this process into a network namespace, unless it is there already, and close the descriptor."""
    if not os.path.samestat(os.fstat(descriptor), NETWORK.stat()):
        os.setns(descriptor)
    os.close(descriptor)


def _report_exits(reports: dict[int, int]) -> None:
    while reports:
        child, status = os.waitpid(-1, os.WNOHANG)
        if not child:
            return
        report = reports.pop(child)
        _report(report, os.waitstatus_to_exitcode(status))
        os.close(report)


def _report(descriptor: int, number: int) -> None:
    with suppress(BrokenPipeError):  # the parent does not read it
        os.write(descriptor, b"%d\n" % number)
