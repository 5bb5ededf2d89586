"""The child processes of benchmarks: other products' nodes, servers, and nested benchmark commands."""

import ctypes
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence

from shoal.node.process.parent_death import PR_SET_PDEATHSIG
from shoal.simulations.processes.child import child_environ

KILL_TIMEOUT_S = 10.0


class Process(subprocess.Popen[bytes]):
    """A child in its own process group, out of Ctrl-C's reach. It is killed when its `with` block ends."""

    def __init__(
        self,
        command: Sequence[str],
        stdout: int = subprocess.PIPE,
        stderr: int | None = None,
        environ: Mapping[str, str] | None = None,
        *,
        is_foreign: bool = False,
    ) -> None:
        """Start the program with `environ` added to a clean environment. Raises OSError on failure.

        Shoal's own programs exit when their parent dies. `is_foreign` arranges that for any other program, and is
        safe only while this process has a single thread.
        """
        super().__init__(
            command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, env={**child_environ(), **(environ or {})},
            process_group=0, preexec_fn=_dying_with_parent() if is_foreign else None,
        )  # fmt: skip

    def close(self) -> None:
        """Kill the process if it is still running, and reap it."""
        self.kill()
        self.wait(KILL_TIMEOUT_S)
        if self.stdout is not None:
            self.stdout.close()

    def __exit__(self, *_: object) -> None:
        self.close()


def _dying_with_parent() -> Callable[[], None] | None:
    """Return a `preexec_fn` that makes the kernel kill the child when this process dies."""
    if sys.platform != "linux":
        return None
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    parent = os.getpid()

    def prepare() -> None:
        prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != parent:  # the parent died before the prctl call
            os._exit(1)

    return prepare
