"""Clearing the frames of canceled work."""

import weakref
from contextlib import suppress

import pytest
import trio

from shoal.node.runtime.frames import ClearedFrames


class Buffer:
    pass


async def test_canceled_work_frees_its_locals():
    references = []

    async def hold():
        buffer = Buffer()
        references.append(weakref.ref(buffer))
        await trio.sleep_forever()

    with trio.CancelScope() as scope:
        scope.cancel()
        try:
            with ClearedFrames():
                await hold()
        except trio.Cancelled:
            assert references[0]() is None
            raise


@pytest.mark.parametrize("is_canceled", [True, False])
async def test_task_that_passed_on_an_error_keeps_running(is_canceled):
    """The scheduler passes `MustWait` to a blocking query in this way, and then runs the jobs of other clients."""
    errors = []
    resume, finished = trio.Event(), trio.Event()

    async def worker(task_status):
        try:
            raise LookupError
        except LookupError as error:
            errors.append(error)
        task_status.started()
        await resume.wait()
        finished.set()

    async with trio.open_nursery() as nursery:
        await nursery.start(worker)
        with suppress(LookupError), trio.CancelScope() as scope, ClearedFrames():
            try:
                raise errors[0]
            except LookupError:
                if is_canceled:
                    scope.cancel()
                    await trio.sleep_forever()
                raise
        resume.set()
    assert finished.is_set()
