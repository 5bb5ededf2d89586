"""A node stores when each contact went missing, so that its retries do not start over with each run."""

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


async def missing_s_after_restart(machine):
    await machine.crash()
    await machine.start()
    return {contact.name: contact.missing_s for contact in machine.node._state.contacts}


@simulated(nodes=3)
async def test_age_of_a_failed_contact_grows_across_restarts(cluster):
    await trio.sleep(100)
    await cluster["n3"].crash()
    for expected_s in (200, 400):
        await trio.sleep(200)
        missing_s = await missing_s_after_restart(cluster["n1"])
        assert missing_s == {"n2": None, "n3": pytest.approx(expected_s, abs=20)}


@simulated(nodes=2)
async def test_contact_that_was_live_at_a_power_cut_ages_from_the_next_start(cluster):
    n1, n2 = cluster["n1"], cluster["n2"]
    await trio.sleep(20)
    await n1.crash()
    await n2.crash()
    await trio.sleep(86_400)
    await n1.start()
    assert [contact.missing_s for contact in n1.node._state.contacts] == [None]
    await trio.sleep(100)
    assert await missing_s_after_restart(n1) == {"n2": pytest.approx(100, abs=20)}
