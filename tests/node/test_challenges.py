"""The numbers that prove an address."""

import pytest

from shoal import testing


@pytest.mark.slow
async def test_challenges_of_a_real_node_do_not_follow_from_its_generator():
    async with testing.trio_cluster(1) as (node,):
        context = node.engine.context
        state = context.rng.getstate()
        first = [context.number() for _ in range(4)]
        context.rng.setstate(state)
        assert [context.number() for _ in range(4)] != first
