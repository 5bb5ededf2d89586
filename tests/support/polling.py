"""Waiting for a condition. The synchronous functions are shared with the scenarios that run real processes."""

from collections.abc import Callable
from functools import partial

import trio

from shoal.simulations.processes import agent_process
from shoal.simulations.processes.agent_process import SEEN_TIMEOUT_S, SLOW_POLL_S, hold_for

__all__ = ["hold_for", "until", "wait_until"]

wait_until = partial(agent_process.wait_until, poll_max_s=SLOW_POLL_S)


async def until(condition: Callable[[], object], timeout_s: float = SEEN_TIMEOUT_S) -> None:
    """Poll on Trio's clock until the condition holds, or raise `trio.TooSlowError`."""
    with trio.fail_after(timeout_s):
        while not condition():
            await trio.sleep(0.01)
