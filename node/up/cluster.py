"""A local cluster of real processes: started, watched, and ended without leaving anything behind.

Each node is a `shoal agent` on loopback, with ports that the system chooses and a data directory below one base
directory. The first is the seed of the others. When this process ends the nodes end: they leave, or, if it was killed,
they die with it.
"""

import contextlib
import shlex
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from shoal.node.client.error import ClientError
from shoal.node.client.http import Client
from shoal.node.process.shell import quote_path, shoal_command
from shoal.node.process.stop_signal import EXIT_INTERRUPTED, StopSignal
from shoal.node.storage.file_access import ADMIN_TOKEN_FILE_NAME
from shoal.node.up.child import Child
from shoal.node.up.fork_server import COMMAND
from shoal.node.up.forked_process import CAN_FORK
from shoal.node.up.watch import ASKED_AT_ONCE_MAX, ClusterRow, ClusterWatch
from shoal.protocol.error import InvalidRequest

START_TIMEOUT_S = 60.0
"""Until a node logs where it listens. A start takes a second; many at once on a busy machine take more."""
ONCE_TIMEOUT_S = 60.0
"""With `once`: until every node sees all."""
LEAVE_TIMEOUT_S = 8.0
"""A leave takes at most 5 s; a node that has not ended by then is killed."""
REFRESH_S = 0.5
LOG_PAUSE_S = 0.05
"""Between two reads of a log, or checks of a process that is to end."""

COMMAND_WIDTH = 70
"""Columns of a command's lines: with indentation and a backslash they fit a terminal of 80."""

EXIT_DONE = 0


class UpError(Exception):
    """The cluster could not be started; the text is one sentence."""


@dataclass(frozen=True, slots=True)
class ClusterPlan:
    """The options of `shoal up`."""

    node_count: int = 5
    profile: str = "local"
    base_dir: Path | None = None
    """None: a temporary one, removed at the end."""
    keeps_base_dir: bool = False
    once: bool = False
    """Print the table when all see all, and end."""
    command: Sequence[str] | None = None if CAN_FORK else COMMAND
    """What stands before `agent` and its flags. None: nodes are forked."""


class ClusterScreen:
    """Displays a cluster's state. This base class displays nothing."""

    def show(self, rows: Sequence[ClusterRow], hints: Sequence[str]) -> None:
        """Show the current state, with hints below it."""

    def show_converged(self, rows: Sequence[ClusterRow]) -> None:
        """Show the result of a run with `once`."""

    def print_line(self, message: str) -> None:
        """Show a message that stays on the screen."""

    def close(self) -> None:
        """Stop updating, and leave the last state on the screen."""


def run_up(plan: ClusterPlan, open_screen: Callable[[], ClusterScreen]) -> int:
    """Run a local cluster until a signal, and return the exit code.

    Raises:
        UpError: a node did not start, or with `once` not all saw all in time. All nodes are ended then too.
    """
    with (
        _base_dir(plan) as base_dir,
        StopSignal() as interruption,
        ClusterWatch(_plan_children(plan, base_dir)) as watch,
        contextlib.closing(open_screen()) as screen,
    ):
        cluster = LocalCluster(watch, plan.command, interruption, screen)
        try:
            cluster.start()
            return cluster.watch_once() if plan.once else cluster.watch()
        except _InterruptedError:
            return EXIT_INTERRUPTED
        finally:
            cluster.stop()


def _plan_children(plan: ClusterPlan, base_dir: Path) -> list[Child]:
    key_file = base_dir / "cluster.key"
    if not key_file.exists():
        from shoal.node.storage.key_file import write_key_file

        try:
            write_key_file(key_file)
        except InvalidRequest as error:
            raise UpError(str(error)) from None
    options = ["--key-file", str(key_file), "--profile", plan.profile, "--offer-metrics"]
    names = [f"n{number}" for number in range(1, plan.node_count + 1)]
    return [Child(name, base_dir / name, options) for name in names]


class LocalCluster:
    """The nodes of one run, from start to end, and the screen that shows them."""

    def __init__(
        self, watch: ClusterWatch, command: Sequence[str] | None, interruption: StopSignal, screen: ClusterScreen
    ) -> None:
        self.children = watch.children
        self._watch = watch
        self._command = command
        self._interruption = interruption
        self._screen = screen
        self._shown_at = float("-inf")

    def start(self) -> None:
        """Start the first node, then the others at once, and wait until all listen.

        Raises:
            UpError: one ended, or did not listen in time.
        """
        seed, *others = self.children
        self._start_together([seed])
        for child in others:
            child.seeds = [seed.gossip]
        self._start_together(others)

    def watch(self) -> int:
        """Show the cluster until a signal comes; return the exit code."""
        while True:
            rows = self._watch.rows()
            self._screen.show(rows, list(self._hints(rows)))
            if self._interruption.wait(REFRESH_S):
                return EXIT_DONE

    def watch_once(self) -> int:
        """Wait until every node answers and is alive for all, print the table, and return the exit code.

        Raises:
            UpError: not all saw all in time.
        """
        deadline = time.monotonic() + ONCE_TIMEOUT_S
        while True:
            rows = self._watch.rows()
            if all(row.is_well for row in rows[: len(self.children)]):
                self._screen.show_converged(rows)
                return EXIT_DONE
            if time.monotonic() > deadline:
                raise UpError(f"after {ONCE_TIMEOUT_S:g} s the cluster has not converged: {_describe(rows)}")
            self._pause(REFRESH_S)

    def stop(self) -> None:
        """Make every node leave, for at most 8 s; kill the rest, or all of them at a further signal."""
        deadline = time.monotonic() + LEAVE_TIMEOUT_S
        count = self._interruption.count
        by_hand = [child for child in self.children if child.http and child.end_reason()]
        leaving = [child for child in self.children if child.process and not child.end_reason()]
        self._screen.print_line(f"leaving (up to {LEAVE_TIMEOUT_S:g} s); press Ctrl-C again to kill the nodes")
        for child in leaving:
            child.signal(signal.SIGINT)
        _leave_by_http(by_hand, deadline)
        while not all(child.end_reason() for child in leaving):
            if time.monotonic() >= deadline or self._interruption.count != count:
                break
            self._interruption.wait(LOG_PAUSE_S)
            self._show_leaving()
        for child in leaving:
            child.kill()
        returned = [child for child in by_hand if child.left_by_hand]
        self._screen.show(self._watch.leaving_rows(), [_summarize_leaves(leaving + returned)])

    def _start_together(self, children: Sequence[Child]) -> None:
        for child in children:
            try:
                child.start(self._command)
            except OSError as error:
                raise UpError(f"{child.name} cannot be started: {error}") from None
        deadline = time.monotonic() + START_TIMEOUT_S
        for child in children:
            while not child.read_addresses():
                if ended := child.end_reason():
                    raise UpError(f"{child.name} {ended} before it was ready: {child.last_log_line()}")
                if time.monotonic() > deadline:
                    raise UpError(f"{child.name} did not listen within {START_TIMEOUT_S:g} s")
                self._pause(LOG_PAUSE_S)
                self._show_starting()

    def _show_starting(self) -> None:
        if self._is_due():
            for child in self.children:
                child.read_addresses()
            rows = self._watch.rows()
            ready = sum(1 for child in self.children if child.http)
            self._screen.show(rows, [f"starting: {ready} of {len(self.children)} nodes are listening"])

    def _show_leaving(self) -> None:
        if self._is_due():
            self._screen.show(self._watch.leaving_rows(), [])

    def _is_due(self) -> bool:
        """Return whether to draw the screen again, and note that it is drawn now."""
        now = time.monotonic()
        if now - self._shown_at < REFRESH_S:
            return False
        self._shown_at = now
        return True

    def _pause(self, duration_s: float) -> None:
        if self._interruption.wait(duration_s):
            raise _InterruptedError

    def _hints(self, rows: Sequence[ClusterRow]) -> Iterator[str]:
        living = [child for child in self.children if not child.end_reason()]
        gone = [  # the nodes' rows come first
            child for child, row in zip(self.children, rows, strict=False) if child.end_reason() and not row.answers
        ]
        if living:
            shoal, first, victim = shoal_command(), living[0], (gone or living)[-1]
            yield "Press Ctrl-C to stop. Try these in another terminal:"
            yield f"  export SHOAL_HTTP_ADDR={first.http}"
            yield f"  export SHOAL_DATA_DIR={quote_path(first.data_dir)}"
            if not gone:
                yield f"  kill -9 {victim.pid}"
            yield f"  {shoal} members"
            yield f"  {shoal} ui --open"
            yield f"  {shoal} explain {victim.name}"
            yield f"  {shoal} force-leave {victim.name}"
        if any(row.awareness for row in rows):
            yield "degraded: the node is missing acks, so it is slower to suspect others"
        for child in gone:
            ended = child.end_reason()
            yield f"{child.name} was {ended}" if ended.startswith("killed") else f"{child.name} {ended}"
            # one hint, because a pipe prints each hint only once and two commands can have lines in common
            yield "\n    ".join(["  to restart it:", *_break_command(shoal_command(), child.restart_arguments())])


def _summarize_leaves(children: Sequence[Child]) -> str:
    """Return how many nodes have left, and which ended otherwise."""
    others = [child.name for child in children if not child.has_left]
    if not others:
        return f"all {len(children)} nodes have left" if len(children) != 1 else "the node has left"
    left_count = len(children) - len(others)
    return f"{left_count} of {len(children)} nodes have left; stopped without leaving: {', '.join(others)}"


def _break_command(program: str, arguments: Sequence[str]) -> list[str]:
    """Break a command before some of its flags, with backslashes: a terminal's folded line cannot be pasted."""
    parts = [program]
    for argument in arguments:
        if argument.startswith("--"):
            parts.append(argument)
        else:
            parts[-1] += f" {shlex.quote(argument)}"
    lines = parts[:1]
    for flag in parts[1:]:
        if len(lines[-1]) + len(flag) < COMMAND_WIDTH:
            lines[-1] += f" {flag}"
        else:
            lines.append(f"    {flag}")
    return [*(f"{line} \\" for line in lines[:-1]), lines[-1]]


class _InterruptedError(Exception):
    """A signal came during a wait."""


@contextlib.contextmanager
def _base_dir(plan: ClusterPlan) -> Iterator[Path]:
    """Yield a base directory; a temporary one is removed at the end unless it is to be kept."""
    try:
        if plan.base_dir:
            plan.base_dir.mkdir(parents=True, exist_ok=True)
        path = plan.base_dir.resolve() if plan.base_dir else Path(tempfile.mkdtemp(prefix="shoal-up-"))
    except OSError as error:
        raise UpError(f"{plan.base_dir or tempfile.gettempdir()} cannot be used: {error.strerror}") from None
    try:
        yield path
    finally:
        if plan.base_dir or plan.keeps_base_dir:
            print(f"the nodes' data is in {path}", file=sys.stderr)
        else:
            shutil.rmtree(path, ignore_errors=True)


def _leave_by_http(children: Sequence[Child], deadline: float) -> None:
    """Ask the nodes that a person started again to leave: they are not children of this process."""
    if children:
        with ThreadPoolExecutor(ASKED_AT_ONCE_MAX) as pool:
            list(pool.map(_ask_to_leave, children, [deadline] * len(children)))


def _ask_to_leave(child: Child, deadline: float) -> None:
    """Make a process that is not a child leave, and poll until it is gone."""
    with contextlib.suppress(ClientError, OSError):
        token = (child.data_dir / ADMIN_TOKEN_FILE_NAME).read_text().strip()
        client = Client(child.http, token, deadline - time.monotonic())
        client.call("POST", "/v1/cluster/leave")
        child.left_by_hand = True
        while time.monotonic() < deadline:
            time.sleep(LOG_PAUSE_S)
            client.exchange("GET", "/livez")


def _describe(rows: Sequence[ClusterRow]) -> str:
    return "; ".join(f"{row.name} is {row.seen}" for row in rows if not row.is_well)
