"""Turns: many tasks that become ready together share out their work over several rounds of Trio's loop.

Trio runs all tasks that are ready before it looks at a socket or a timer again, and the engine is served once a round.
So small costs add up: a thousand TLS handshakes that began together kept a node from its members for six seconds. A
task that works for somebody outside calls `take_turn` right before that work.
"""

from typing import Final

import trio

ROUND_S: Final = 0.05
"""After so much of a round no further turn begins in it: half of a tenth of the probe interval."""
FRONT_MAX: Final = 32
"""Tasks at the front of the line, which try again in each round; the others sleep. Small turns pass so many a round."""


class _Rounds(trio.abc.Instrument):
    """The rounds of one run of Trio, and the tasks that wait for one with time left."""

    def __init__(self) -> None:
        self._clock = trio.lowlevel.current_clock().current_time
        self._began = self._clock()
        self._places = trio.Semaphore(FRONT_MAX)
        self._front: list[trio.lowlevel.Task] = []
        self._has_first_passed = False
        """Whether the first in line has had its turn in this round, which it gets however long the round is."""

    def after_io_wait(self, timeout: float) -> None:
        """Begin a round."""
        del timeout
        self._began = self._clock()
        self._has_first_passed = False

    @property
    def is_spent(self) -> bool:
        """Whether this round has taken its time."""
        return self._clock() - self._began > ROUND_S

    async def wait(self, *, may_overtake: bool) -> None:
        """Stand in line until this task is the first; if it may overtake, only until a round has time left."""
        task = trio.lowlevel.current_task()
        async with self._places:
            self._front.append(task)
            try:
                await trio.lowlevel.checkpoint()
                while not self._may_pass(task, may_overtake):
                    await trio.lowlevel.checkpoint()
                self._has_first_passed |= self._front[0] is task
            finally:
                self._front.remove(task)

    def _may_pass(self, task: trio.lowlevel.Task, may_overtake: bool) -> bool:
        if self._front[0] is task:
            return not (self.is_spent and self._has_first_passed)
        return may_overtake and not self.is_spent


_rounds: trio.lowlevel.RunVar[_Rounds | None] = trio.lowlevel.RunVar("shoal-rounds", default=None)


def _watch_rounds() -> _Rounds:
    rounds = _Rounds()
    _rounds.set(rounds)
    trio.lowlevel.add_instrument(rounds)
    return rounds


async def take_turn() -> None:
    """Return at once, and be no checkpoint, unless this round has taken `ROUND_S`; else return in a later round.

    So a round takes `ROUND_S` and two turns at most. Nobody sleeps for it, and nobody waits for ever.
    """
    rounds = _rounds.get() or _watch_rounds()
    if rounds.is_spent:
        await rounds.wait(may_overtake=True)


async def take_next_turn() -> None:
    """Return in a later round that has time left; for a task whose work comes in portions."""
    await trio.lowlevel.checkpoint()
    await take_turn()


async def wait_for_line() -> None:
    """Return once all tasks that wait for a turn now have had it; for a task that judges whether others are late."""
    await (_rounds.get() or _watch_rounds()).wait(may_overtake=False)


async def hand_over(data: bytes) -> bytes:
    """Return received bytes in the task's turn, and be no cancellation point: they would be lost."""
    with trio.CancelScope(shield=True):
        await take_turn()
    return data


class TurnTakingStream(trio.abc.Stream):
    """TCP below TLS: what was received is decrypted, or a handshake computed, in its turn."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Receive bytes, and return them in this task's turn."""
        return await hand_over(bytes(await self._stream.receive_some(max_bytes)))

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Send without a turn: the bytes are computed already."""
        await self._stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        """Wait for room in the socket's buffer."""
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        """Close the socket."""
        await self._stream.aclose()
