"""A registration can end with the run, instead of being restored from the data directory."""

import logging

import pytest

import shoal
from shoal import blocking

pytestmark = pytest.mark.slow


@pytest.fixture
def config(tmp_path):
    return shoal.Config.local(name="a", bind="127.0.0.1:0", data_dir=tmp_path / "a")


def ports(cluster):
    return [one.port for name in ("web", "db") for one in cluster.instances(name)]


def test_temporary_service_ends_with_the_run_and_a_stored_one_is_logged(config, caplog):
    caplog.set_level(logging.INFO, "shoal")
    with blocking.Cluster(config) as cluster:
        cluster.register("web", 8001, checks={"ttl": "1h"}, is_temporary=True)
        cluster.set_service_maintenance("web", True)
        cluster.register("db", 5432)
        assert ports(cluster) == [8001, 5432]
    for _ in range(2):
        with blocking.Cluster(config) as cluster:
            assert ports(cluster) == [5432]
            assert cluster.read(lambda node: node.services.checks()) == {}
    restored = [one.fields["id"] for one in caplog.records if one.getMessage().startswith("service-restored")]
    assert restored == ["db", "db"]
    assert "could not be restored" not in caplog.text


@pytest.mark.parametrize("is_temporary", [True, False])
def test_latest_registration_decides(config, is_temporary):
    with blocking.Cluster(config) as cluster:
        cluster.register("web", 8001, is_temporary=not is_temporary)
        cluster.register(shoal.Service("web", "web", port=8001), is_temporary=is_temporary)
    with blocking.Cluster(config) as cluster:
        assert ports(cluster) == ([] if is_temporary else [8001])
