"""Which frames `ClearedFrames` clears."""

import weakref

import pytest

from shoal.node.runtime.frames import ClearedFrames


class Buffer:
    pass


def test_finished_frame_is_cleared_and_a_suspended_one_runs_on():
    references = []

    def fail():
        buffer = Buffer()
        references.append(weakref.ref(buffer))
        raise ExceptionGroup("inner", [ValueError()])

    def handle():
        try:
            fail()
        except ExceptionGroup as error:
            yield error
        yield "still running"

    handler = handle()
    outer = ExceptionGroup("outer", [ValueError()])
    outer.__context__ = next(handler)
    assert references[0]() is not None
    with pytest.raises(ExceptionGroup), ClearedFrames():
        raise outer
    assert references[0]() is None
    assert next(handler) == "still running"
