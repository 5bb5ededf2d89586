"""Run trials on a Dask cluster. Needs the optional `dask` extra, and Shoal installed on every worker."""

import logging
import re
import time
from contextlib import suppress
from importlib import import_module
from typing import Any

from shoal.protocol.error import InvalidRequest
from shoal.simulations.campaign.pool import Placed
from shoal.simulations.campaign.trial import LOST, Trial, describe, failed_result, run_trial

MISSING = "a scheduler needs dask.distributed: pip install distributed"
ADDRESS = re.compile(r"(?:tcp|tls)://[^/\s]+:\d{1,5}")
CONNECT_S = 10
"""The timeout for connecting to the scheduler, and then again for the first worker to appear."""
IN_FLIGHT_PER_THREAD = 4
"""Runs in flight per worker thread. A few suffice, because a run takes longer than a network round trip."""
IN_FLIGHT_LEAST = 8
COUNT_PERIOD_S = 5.0
"""How often to refresh the worker count, since workers come and go."""


class DaskPool:
    """Submits runs to the scheduler's workers, including those that join later."""

    def __init__(self, address: str) -> None:
        """Connect to the scheduler.

        Raises:
            InvalidRequest: distributed is not installed, or the scheduler is unreachable or has no workers.
        """
        try:
            distributed: Any = import_module("distributed")  # untyped and optional
        except ImportError:
            raise InvalidRequest(MISSING) from None
        logging.getLogger("distributed").setLevel(logging.CRITICAL)  # failures raise InvalidRequest instead
        self._client = _connect(distributed, address)
        try:
            self._client.wait_for_workers(1, timeout=CONNECT_S)
        except OSError, TimeoutError:
            self._client.close()
            raise InvalidRequest(f"the scheduler at {address} has no worker after {CONNECT_S} s") from None
        self._done = distributed.as_completed(loop=self._client.loop)
        self._submitted: dict[str, tuple[int, Trial]] = {}
        self._in_flight_max, self._counted_at = IN_FLIGHT_LEAST, float("-inf")

    @property
    def in_flight_max(self) -> int:
        """A few runs per worker thread."""
        now = time.monotonic()
        if now - self._counted_at >= COUNT_PERIOD_S:
            self._counted_at = now
            threads = sum(self._client.nthreads().values())
            self._in_flight_max = max(IN_FLIGHT_LEAST, threads * IN_FLIGHT_PER_THREAD)
        return self._in_flight_max

    def __enter__(self) -> DaskPool:
        return self

    def __exit__(self, *_: object) -> None:
        """Cancel the unfinished runs and disconnect, leaving the cluster running."""
        with suppress(OSError, TimeoutError):
            self._client.cancel(list(self._done.futures), force=True)
        self._client.close()

    def submit(self, place: int, trial: Trial) -> None:
        """Hand a run to the scheduler."""
        future = self._client.submit(run_trial, trial, pure=False)
        self._submitted[future.key] = (place, trial)
        self._done.add(future)

    def collect(self) -> list[Placed]:
        """Wait for results. A run is lost if it was rejected or if its workers kept dying."""
        return [self._take(future) for future in self._done.next_batch(block=True)]

    def _take(self, future: Any) -> Placed:
        place, trial = self._submitted.pop(future.key)
        if future.status == "finished":
            return place, future.result()
        error = future.exception() if future.status == "error" else None
        text = f"the Dask cluster did not complete the run: {describe(error) if error else future.status}"
        return place, failed_result(trial, LOST, text)


def _connect(distributed: Any, address: str) -> Any:
    """Connect a client.

    Raises:
        InvalidRequest: the address is invalid or unreachable.
    """
    if ADDRESS.fullmatch(address) is None:  # a client with a malformed address hangs when it is discarded
        raise InvalidRequest(f"{address!r} is not a scheduler address such as tcp://10.0.0.1:8786")
    try:
        return distributed.Client(address, timeout=CONNECT_S, set_as_default=False)
    except OSError, TimeoutError, OverflowError:
        raise InvalidRequest(f"no Dask scheduler answers at {address}") from None
