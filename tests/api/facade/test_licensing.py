"""A node's license in the HTTP API: its fields, warnings and renewals."""

import time
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from shoal.api.facade import Facade
from shoal.api.facade.errors import StoreError
from shoal.api.facade.license import Licensing
from shoal.api.facade.metrics import measure
from shoal.node.cluster.license import ClusterLicense
from shoal.node.config.config import Config
from shoal.node.node import Node
from shoal.node.startup import bring_up
from shoal.node.storage.store import Store
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.license import License
from tests.support.licenses import DAY_S, EXPIRY_S, ISSUER, START_MS, cluster_license_of, make_license


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    """Run a single node, with a license."""
    async with bring_up(Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path)) as node:
        node.licensing = ClusterLicense(make_license(), (ISSUER.public_key,), Store.open(tmp_path / "license"))
        yield node


def licensing_of(current: License | None, store: Store) -> Licensing:
    """Return the license of a node with seven members."""
    membership = SimpleNamespace(seats_taken=7)
    return Licensing(Mock(licensing=cluster_license_of(current, store), membership=membership, history=AsyncMock()))


@pytest.fixture
def store(tmp_path: Path) -> Store:
    """Return an open store."""
    return Store.open(tmp_path / "data")


def test_warnings_follow_the_current_time_and_seat_count(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "time", lambda: EXPIRY_S - 3 * DAY_S)
    over, expiry = licensing_of(make_license(), store).warnings()[::-1]
    assert over.startswith("the cluster has 7 members, but license acme allows 5")
    assert expiry == "license acme expires in 3 days, on 2026-12-30"


async def test_renewal_takes_effect_immediately(store: Store) -> None:
    """A malformed license is rejected, and a failed disk write is an error."""
    licensing = licensing_of(make_license(), store)
    assert (await licensing.apply(make_license(1, max_nodes=9).text)).max_nodes == 9
    with pytest.raises(InvalidRequest, match="not newer"):
        await licensing.apply(make_license().text)
    store.close()
    with pytest.raises(StoreError, match="closed"):
        await licensing.apply(make_license(2).text)


async def test_license_warnings_leave_the_node_healthy(node: Node) -> None:
    view = Facade(node)
    assert (view.licensing.current(), view.licensing.seats_taken) == (make_license(), 1)
    assert view.health().warnings == node.licensing.warnings(time.time(), 1)
    node.licensing = cluster_license_of(
        make_license(-1_000, expires_at_ms=START_MS - 999 * int(DAY_S) * 1000), node_store(node)
    )
    health = Facade(node).health()
    assert health.ok
    assert [warning.split(" on ")[0] for warning in health.warnings] == ["license acme expired"]


def node_store(node: Node) -> Store:
    """Return the node's own store."""
    return node._state.store


async def test_license_metrics(node: Node) -> None:
    """They report seats and time left. The time is omitted without an expiry, and both under the open license."""

    def figures() -> dict[str, float]:
        found = {}
        for metric in measure(node):
            if metric.name.startswith("shoal_license"):
                sample = metric.samples[0]
                assert not hasattr(sample, "buckets")
                found[metric.name] = sample.value
        return found

    given = figures()
    assert EXPIRY_S - time.time() - 5 < given.pop("shoal_license_expires_seconds") <= EXPIRY_S - time.time() + 5
    assert given == {"shoal_license_max_nodes": 5.0, "shoal_license_seats_taken": 1.0}
    node.licensing = cluster_license_of(make_license(expires_at_ms=None), node_store(node))
    assert set(figures()) == {"shoal_license_max_nodes", "shoal_license_seats_taken"}
    node.licensing = cluster_license_of(None, node_store(node))
    assert figures() == {}
