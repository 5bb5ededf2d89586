"""Endings, guesses and the maintenance bit keep the encoding of the release that introduced them.

A node stores a member's record and an ending in the bytes that it sends, so the rows of a `write_endings` archive also
show what that release puts on the wire.
"""

from contextlib import closing

import pytest

from shoal.node.storage.store import Store
from shoal.protocol.catalog.ending import ENDING_PREFIX, Ending, digest_names
from shoal.protocol.catalog.loss import LOSS_RECORD_PREFIX, REMEMBERED, Loss
from shoal.protocol.wire.statement import decode_statement
from shoal.simulations.processes.agent_process import AgentProcess
from tests.compatibility.archives import unpack
from tests.compatibility.write_endings import stored, stored_values

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("release", ["0.8.0"])]


@pytest.fixture
def expected(tmp_path, release):
    """Unpack the data directories `n1-data` and `stale-data`, and return `expected.json`."""
    return unpack(f"{release}-endings", "data directory", AgentProcess("n1", tmp_path, ()), tmp_path)


def test_endings_and_guesses_decode_as_in_the_release(tmp_path, expected):
    current, outdated = stored(tmp_path / "n1-data"), stored(tmp_path / "stale-data")
    assert (current, outdated) == (expected["n1"]["stored"], expected["stale"]["stored"])

    endings = {name: current["endings"][expected["ids"][name]] for name in ("batch", "retired", "spot")}
    assert {name: (one["service_digests"], one["is_settled"]) for name, one in endings.items()} == {
        "batch": (digest_names(["cron"]).hex(), True),
        "retired": (digest_names([]).hex(), True),
        "spot": (digest_names(["web"]).hex(), False),
    }
    assert current["guesses"]["web"]["fact_version"] == endings["spot"]["fact_version"]
    assert outdated["guesses"]["job"]["fact_version"] == REMEMBERED


@pytest.mark.usefixtures("expected")
@pytest.mark.parametrize(("kind", "prefix"), [(Ending, ENDING_PREFIX), (Loss, LOSS_RECORD_PREFIX)])
def test_records_encode_as_in_the_release(tmp_path, kind, prefix):
    """The release reads these bytes from an upgraded peer, and from its own disk after a rollback."""
    values = list(stored_values(tmp_path / "n1-data", prefix).values())
    assert [kind.decode(value).encode() for value in values] == values != []


@pytest.mark.usefixtures("expected")
@pytest.mark.parametrize("name", ["n1", "stale"])
def test_only_the_parked_member_has_the_maintenance_bit(tmp_path, name):
    with closing(Store.open(tmp_path / f"{name}-data")) as store:
        _, rows = store.load_members()
    records = [decode_statement(row.record) for row in rows.values()]
    assert [record.name for record in records if record.is_in_maintenance] == ["parked"]
