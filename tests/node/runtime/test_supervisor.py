"""Restarts, the log, and failing a test run. `tests/shoal/test_planted_errors.py` checks the policy on whole nodes."""

import inspect
from itertools import pairwise

import pytest
import trio

from shoal import testing
from shoal.node.runtime.supervisor import CORE_MODULES, RESTART_MAX_S, InternalError, Supervisor
from shoal.node.services.publisher import ServicePublisher
from shoal.node.storage.state import State
from shoal.node.storage.store import Store
from shoal.node.transport.driver import Driver
from shoal.protocol.swim.engine import Engine
from shoal.simulations.operations import simulate

CORE_CALLS = (Engine.handle_timer, Driver.perform, ServicePublisher.drop_service, State.probe_disk, Store.put_meta)


def divide():
    return 1 / 0


async def test_restarts_back_off_and_start_over_after_a_long_run(autojump_clock, contained_errors):
    starts = []

    async def task():
        starts.append(trio.current_time())
        if len(starts) == 16:
            return "done"
        await trio.sleep(RESTART_MAX_S if len(starts) == 14 else 0)
        return divide()

    assert await Supervisor().supervise(task) == "done"
    gaps = [round(later - earlier, 3) for earlier, later in pairwise(starts)]
    assert gaps[:4] == [0.1, 0.2, 0.4, 0.8]
    assert gaps[-4:] == [60, 60, 60.1, 0.2]


async def test_cancellation_passes_through_together_with_an_error(autojump_clock, contained_errors):
    async def fail_in_cleanup():
        try:
            await trio.sleep_forever()
        finally:
            divide()

    async def task():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(fail_in_cleanup)
            await trio.sleep_forever()

    with trio.move_on_after(1) as scope:
        await Supervisor().supervise(task)
    assert scope.cancelled_caught
    assert [type(error) for _, error in contained_errors] == [ZeroDivisionError]


def test_every_error_is_counted_but_few_are_logged(caplog, contained_errors):
    supervisor = Supervisor()
    for number in range(500):
        assert not supervisor.call(lambda number: {}[number], number)
    [errors] = supervisor.errors.values()
    assert (errors.count, errors.last_type) == (500, "KeyError")
    assert caplog.text.count("Traceback") == 1


def test_contained_error_fails_a_simulation(contained_errors):
    async def script(cluster):
        cluster["n1"].node.supervisor.call(divide)

    with pytest.raises(InternalError) as raised:
        simulate(script, 1)
    assert isinstance(raised.value.__cause__, ZeroDivisionError)


async def test_contained_error_fails_a_test_cluster(contained_errors):
    with pytest.raises(InternalError):
        async with testing.trio_cluster(1) as nodes:
            nodes[0].supervisor.call(divide)


@pytest.mark.parametrize("method", CORE_CALLS, ids=lambda method: method.__qualname__)
async def test_bug_in_the_core_ends_the_node_wherever_its_module_is(autojump_clock, method):
    """Without an instance, each method fails in its own frame, so no other module of the core can cover for it."""
    parameters = inspect.signature(method).parameters.values()
    arguments = [[None] for one in parameters if one.default is one.empty]
    supervisor = Supervisor()
    supervisor.call(method, *arguments)
    with trio.fail_after(1), pytest.raises(AttributeError):
        await supervisor.run()


def test_every_module_of_the_core_is_checked():
    assert {method.__module__ for method in CORE_CALLS} == CORE_MODULES
