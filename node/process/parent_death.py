"""Makes a child process exit when its parent does, even if the parent is killed.

The parent puts its PID in SHOAL_DIE_WITH_PARENT. On Linux the kernel then sends a signal (PR_SET_PDEATHSIG). Elsewhere,
a thread polls the parent's PID.
"""

import os
import signal
import sys
import threading
import time
from collections.abc import MutableMapping
lazy import ctypes

VARIABLE = "SHOAL_DIE_WITH_PARENT"
PR_SET_PDEATHSIG = 1
"""From <linux/prctl.h>."""
POLL_INTERVAL_S = 0.2


def die_with_parent(environ: MutableMapping[str, str] = os.environ) -> None:
    """Tie this process to the parent named in the environment, if any, and remove the variable.

    The signal is SIGKILL, which also ends a stopped process. A killed node loses no acknowledged write.
    """
    parent_id = environ.pop(VARIABLE, "")
    if not parent_id.isdecimal():
        return
    if sys.platform == "linux":
        ctypes.CDLL(None, use_errno=True).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    else:
        threading.Thread(target=_watch, args=(int(parent_id),), name="parent-death", daemon=True).start()
    if os.getppid() != int(parent_id):  # the parent had already exited
        os._exit(1)


def _watch(parent_id: int) -> None:
    while os.getppid() == parent_id:  # an orphan is adopted by another process
        time.sleep(POLL_INTERVAL_S)
    os._exit(1)
