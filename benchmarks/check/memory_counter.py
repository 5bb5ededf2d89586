"""Report what a process has in memory, whenever it receives `SIGNAL`.

`memory` installs this file as `sitecustomize`, so it imports only the standard library.
"""

import gc
import os
import signal
import sys
from types import FrameType

REPORT_VARIABLE = "COUNTED_MEMORY_FILE"
SIGNAL = signal.SIGPROF
"""The agent has its own handlers for SIGUSR1 and SIGUSR2."""


def _report(_number: int, _frame: FrameType | None) -> None:
    gc.collect()
    packages = [name.partition(".")[0] for name in tuple(sys.modules)]
    library_modules = sum(package != "shoal" and package not in sys.stdlib_module_names for package in packages)
    with open(os.environ[REPORT_VARIABLE], "w", encoding="utf-8") as report:  # noqa: PTH123 (pathlib is Shoal's to import)
        report.write(f"{sys.getallocatedblocks()} {library_modules}\n")


if __name__ == "sitecustomize":
    signal.signal(SIGNAL, _report)
