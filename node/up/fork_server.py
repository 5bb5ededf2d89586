"""A process that imports all of `shoal` once and forks command lines, which so start without their imports.

Imports are nine tenths of the cost of starting an agent; a program that starts many (`node.up.forked_process`)
pays them once. Everything is imported before there is a thread, a loop or a descriptor that a child could share. Each
child seeds its random generators again, and shows its command line in `ps`. Only the seed of Python's hashes is shared:
an agent that strangers can reach should be started as a separate program.

Run as `python -m shoal.node.cli.preload PADDING` on Linux, with a Unix socket that preserves message boundaries
as standard input. Each message is a `StartRequest` as JSON, with three descriptors: standard output and error, and a
pipe for reports. Reported are two lines, the child's process id and, at its end, its exit code, negative for a signal.
The server ends when the socket is closed, and with it every child that is tied to its parent.
"""

import ctypes
import gc
import json
import os
import resource
import select
import signal
import socket
import sys
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random

from shoal.node.process import parent_death

REQUEST_SIZE_MAX = 256 * 1024
"""More than such a socket accepts at once: an environment of some 200 KiB."""
DESCRIPTORS = 3
COMMAND = (sys.executable, "-m", "shoal")
"""How a child's command line begins."""


@dataclass(frozen=True, slots=True)
class StartRequest:
    """One command line to run."""

    arguments: list[str]
    """What follows `shoal`."""
    environ: dict[str, str]
    directory: str
    """The working directory."""
    files_max: tuple[int, int]
    """The soft and the hard limit of open files."""

    def apply(self) -> None:
        """Turn this process, a fresh child, into the requested one."""
        os.setpgid(0, 0)
        resource.setrlimit(resource.RLIMIT_NOFILE, self.files_max)
        os.chdir(self.directory)
        os.environ.clear()
        os.environ.update(self.environ)
        if parent_death.VARIABLE in os.environ:
            os.environ[parent_death.VARIABLE] = str(os.getppid())
        sys.stdout.reconfigure(line_buffering=sys.stdout.isatty())  # type: ignore[union-attr]
        sys.argv = [str(Path(__file__).parents[2] / "__main__.py"), *self.arguments]
        show_command_line([*COMMAND, *self.arguments])


def show_command_line(words: Iterable[str]) -> None:
    """Replace this process's command line in `ps` by another, cut to the same length."""
    fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    start, end = int(fields[45]), int(fields[46])  # arg_start and arg_end of proc(5), the 48th and 49th field
    text = b"\0".join(map(os.fsencode, words))[: end - start - 1]
    ctypes.memmove(start, text.ljust(end - start, b"\0"), end - start)


def serve(control: socket.socket) -> StartRequest | None:
    """Fork a child for each request; return its request in each child, and None here when the socket is closed."""
    waking, woken = os.pipe()
    os.set_blocking(woken, False)
    signal.set_wakeup_fd(woken, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    reports: dict[int, int] = {}
    generators = [held for held in gc.get_objects() if isinstance(held, Random)]
    gc.collect()
    gc.freeze()  # a child that looked for garbage in what was imported would copy all of it
    while True:
        ready, _, _ = select.select([control.fileno(), waking], [], [])
        if waking in ready:
            os.read(waking, 4096)
            _report_ends(reports)
        if control.fileno() not in ready:
            continue
        text, descriptors, _, _ = socket.recv_fds(control, REQUEST_SIZE_MAX, DESCRIPTORS)
        if not text:
            return None
        request, (output, errors, report) = StartRequest(**json.loads(text)), descriptors
        child = os.fork()
        if not child:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            for number, source in enumerate((os.open(os.devnull, os.O_RDONLY), output, errors)):
                os.dup2(source, number)
                os.close(source)
            for descriptor in (control.detach(), waking, woken, report, *reports.values()):
                os.close(descriptor)
            for generator in generators:
                generator.seed()
            request.apply()
            return request
        os.close(output)
        os.close(errors)
        reports[child] = report
        _report(report, child)


def _report_ends(reports: dict[int, int]) -> None:
    with suppress(ChildProcessError):  # there is no child any more
        while True:
            child, status = os.waitpid(-1, os.WNOHANG)
            if not child:
                return
            report = reports.pop(child)
            _report(report, os.waitstatus_to_exitcode(status))
            os.close(report)


def _report(descriptor: int, number: int) -> None:
    with suppress(BrokenPipeError):  # the parent does not read it
        os.write(descriptor, b"%d\n" % number)
