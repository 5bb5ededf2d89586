"""Count function calls, which are unaffected by other load on the machine and need no external tool.

`start` also installs a copy of this file as `sitecustomize`, which Python imports when a process starts. The file must
therefore import nothing from Shoal, and as little as possible from the standard library.
"""

import os
import sys
import threading
from types import FrameType

REPORT_VARIABLE = "BENCHMARK_START_REPORT"
"""Names the file that receives a line for each stage: its name, its calls and the loaded modules, separated by tabs."""
STAGE_ENDS = {
    "ForkServer.__init__": "launcher",
    "StartRequest.apply": "fork server",
    "Notifier.ready": "node",
}
"""The stages of `shoal up`, by the function whose call ends them. Work that overlaps with an end can vary a count."""
SEPARATE_PARTS = {
    "build_http_app": "HTTP app",
    "build_consul_app": "Consul app",
}
"""Functions that get a line of their own. They make most of a node's calls, and would hide a regression in the rest."""


class CallCounter:
    """A profile function for `sys.setprofile` that counts the calls of Python and built-in functions."""

    def __init__(self) -> None:
        self.calls = 0

    def on_event(self, frame: FrameType, event: str, argument: object) -> None:
        if event in ("call", "c_call"):
            self.calls += 1


class StageCounter(CallCounter):
    """Reports the count at the end of each stage of `shoal up`, and starts a new count."""

    def __init__(self, report_path: str) -> None:
        super().__init__()
        self._report_path = report_path
        self._calls_before_part = 0

    def on_event(self, frame: FrameType, event: str, argument: object) -> None:
        super().on_event(frame, event, argument)
        function = frame.f_code.co_qualname
        if event == "call" and function in STAGE_ENDS:
            self._report(STAGE_ENDS[function], self.calls)
            self.calls = 0
        elif event == "call" and function in SEPARATE_PARTS:
            self._calls_before_part = self.calls
        elif event == "return" and function in SEPARATE_PARTS:
            self._report(SEPARATE_PARTS[function], self.calls - self._calls_before_part)
            self.calls = self._calls_before_part

    def _report(self, name: str, calls: int) -> None:
        with open(self._report_path, "a", encoding="utf-8") as report:  # noqa: PTH123 (pathlib is Shoal's to import)
            report.write(f"{name}\t{calls}\t{len(sys.modules)}\n")


if __name__ == "sitecustomize":
    counter = StageCounter(os.environ[REPORT_VARIABLE])
    threading.setprofile(counter.on_event)
    sys.setprofile(counter.on_event)
