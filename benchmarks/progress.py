"""Report the progress of long measurements on stderr."""

import sys
from time import monotonic

REPORT_INTERVAL_S = 5.0


class Progress:
    """Prints lines prefixed with the name of the measurement."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._reported_at = monotonic()

    def report(self, text: str) -> None:
        """Write a line."""
        self._reported_at = monotonic()
        sys.stderr.write(f"{self._subject}: {text}\n")
        sys.stderr.flush()

    def report_sometimes(self, text: str) -> None:
        """Write a line at most once every five seconds."""
        if monotonic() - self._reported_at >= REPORT_INTERVAL_S:
            self.report(text)
