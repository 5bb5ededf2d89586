"""Runs dnsperf against a server on loopback."""

import re
import subprocess
from dataclasses import dataclass
from tempfile import NamedTemporaryFile

from shoal.protocol.error import InvalidRequest

EDNS_PAYLOAD = 4_096
"""The response size that `dnsperf -e` offers."""
END_MAX_S = 30.0


@dataclass(frozen=True, slots=True)
class Load:
    """The outcome of one run."""

    answered_count: int
    duration_s: float
    lost_count: int


def run_dnsperf(port: int, query: str, duration_s: float, outstanding: int, rate: int = 0) -> Load:
    """Repeat a query, such as "web.service.consul A", or several lines of them, over UDP with EDNS.

    Args:
        rate: Queries per second; 0 for as many as possible.

    Raises:
        InvalidRequest: dnsperf failed, or a response was not NOERROR.
    """
    options = ("-s", "127.0.0.1", "-p", str(port), "-e", "-t", "1", "-l", f"{duration_s:g}", "-q", str(outstanding))
    # dnsperf can only repeat its input if that is a regular file.
    with NamedTemporaryFile("w") as file:
        print(query, file=file, flush=True)
        command = ("dnsperf", "-d", file.name, *options, *(("-Q", str(rate)) if rate else ()))
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=duration_s + END_MAX_S)
    answered = re.search(r"Response codes: +NOERROR (\d+) \([\d.]+%\)$", done.stdout, re.MULTILINE)
    elapsed = re.search(r"Run time \(s\): +([\d.]+)", done.stdout)
    lost = re.search(r"Queries lost: +(\d+)", done.stdout)
    if done.returncode or not lost or not answered or not elapsed:
        raise InvalidRequest(f"dnsperf failed for {query.splitlines()[0]}: {done.stderr or done.stdout[-600:]}")
    return Load(int(answered[1]), float(elapsed[1]), int(lost[1]))
