"""The checks listed with service instances: all of them, or only the worst if there would be millions."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.api.facade import service_health
from shoal.api.facade.catalog import CatalogNode
from shoal.api.facade.service_health import limit_repeats, read_instances, worst_status
from shoal.protocol.address import Address
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.listed import Indexed, ListedCheck
from shoal.protocol.catalog.service import Service
from tests.support.work import finish

NODES = [CatalogNode("", id, id, Address("10.0.0.1", 1), "dc1", {}, False, None, 0, 0) for id in ("a", "b", "c")]

_checks = st.lists(st.tuples(st.sampled_from(CheckStatus), st.sampled_from(("", "0", "1"))), max_size=6)


def check(node: str, number: int, status: CheckStatus, service_id: str) -> ListedCheck:
    """Return a check of a service, or (without one) of a node."""
    return ListedCheck(Check(str(number), "", status, service_id=service_id), node)


@pytest.mark.slow
@given(
    st.lists(_checks, min_size=3, max_size=3), st.lists(st.integers(0, 4), min_size=3, max_size=3), st.integers(1, 40)
)
def test_instance_has_the_worst_status_of_its_checks(
    published: list[list[tuple[CheckStatus, str]]], offered: list[int], repeated_max: int
) -> None:
    """Omitting checks never changes the status. Within the limit, all are shown in order."""
    checks = {
        node.member_id: [check(node.name, number, *one) for number, one in enumerate(some)]
        for node, some in zip(NODES, published, strict=True)
    }
    offers = [
        (node, [Indexed(Service(str(id), "web"), 0, 0) for id in range(count)])
        for node, count in zip(NODES, offered, strict=True)
    ]
    instances = finish(read_instances(offers, lambda node: checks[node.member_id]))
    assert len(instances) == sum(offered)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(service_health, "REPEATED_MAX", repeated_max)
        finish(limit_repeats([one.node_checks for one in instances]))
    of_nodes = {id: [one for one in some if not one.check.service_id] for id, some in checks.items()}
    is_cut = sum(len(of_nodes[one.node.member_id]) for one in instances) > repeated_max
    repeated = 0
    for one in instances:
        node = one.node
        own = [each for each in checks[node.member_id] if each.check.service_id == one.service.value.id]
        shown, every = one.checks, of_nodes[node.member_id] + own
        assert one.status is worst_status(shown) is worst_status(every)
        assert is_cut or shown == every
        repeated += len(shown) - len(own)
    assert repeated <= max(repeated_max, len(instances))
