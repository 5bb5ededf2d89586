"""Data directories that earlier versions wrote: today's node goes on with all that is in them.

`earlier/` has one for each version of the database. An agent of that time ran in it, named n1, beside n2 and n3. It got
the tag rack=a1 and, as far as it knew them: n3 was revoked and the cluster's key rotated, a token created, the service
web1 registered with a check and put in maintenance, and the external node `printer` registered.
"""

import sqlite3
import tarfile
from pathlib import Path

import pytest

from shoal import Config, open_node
from shoal.node.storage.error import StoreError
from shoal.node.storage.schema import MIGRATIONS
from shoal.node.storage.state import open_state
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.swim.keys.key_file import parse_key_file
from tests.node.catalog_feed import external_names

EARLIER = Path(__file__).with_name("earlier")
REVOCATIONS, SERVICES, EXTERNAL_NODES = 2, 3, 5
"""The versions that brought them."""


def unpack(version: int, directory: Path) -> Path:
    """Unpack the directory of a version."""
    with tarfile.open(EARLIER / f"schema_{version}.tar.xz") as archive:
        for file in archive:
            (directory / file.name).write_bytes(archive.extractfile(file).read())  # type: ignore[union-attr]
            (directory / file.name).chmod(0o600)
    return directory


def test_each_schema_version_has_a_fixture() -> None:
    """When you add a migration, add a directory written by the version before it."""
    assert {one.name for one in EARLIER.iterdir()} == {f"schema_{n + 1}.tar.xz" for n in range(len(MIGRATIONS))}


@pytest.mark.end_to_end
@pytest.mark.parametrize("version", range(1, len(MIGRATIONS) + 1))
async def test_node_keeps_all_state_from_an_earlier_version(version: int, tmp_path: Path) -> None:
    directory = unpack(version, tmp_path)
    keys = parse_key_file((directory / "cluster.key").read_text())
    id = (directory / "identity.key").read_bytes()[8:24]
    for _ in range(2):
        async with open_node(Config.local(name="n1", bind="127.0.0.1:0", data_dir=directory)) as node:
            assert node.local.id == id
            assert node.tags()["rack"] == "a1"
            assert (node.driver.keyring.cluster_id, node.driver.keyring.key_ids) == (keys.cluster_id, keys.key_ids)
            revoked = [one for one in node.membership.revocations.listing() if one.revoked]
            assert len(revoked) == (version >= REVOCATIONS)
            tokens = {token.stored.name for token in node.tokens.list()}
            assert tokens == {"admin.token", *["monitoring"] * (version >= REVOCATIONS)}
            assert list(node.services.services()) == ["web1"] * (version >= SERVICES)
            if version >= SERVICES:
                check = node.services.check("ttl1")
                assert check is not None
                assert (check.status, check.output) == (CheckStatus.PASSING, "fine")
                assert len(node.services.checks()) == 2, "the check of the maintenance"
            names = external_names(node.catalog)
            assert names == ["printer"] * (version >= EXTERNAL_NODES)


async def test_directory_from_a_newer_version_is_rejected_and_unchanged(tmp_path: Path) -> None:
    directory = unpack(len(MIGRATIONS), tmp_path)
    path = directory / "state.db"
    with sqlite3.connect(path) as database:
        database.execute(f"PRAGMA user_version = {len(MIGRATIONS) + 1}")
    database.close()
    before = path.read_bytes()
    with pytest.raises(StoreError, match="was written by a newer version of Shoal: run that version or a newer one"):
        await open_state(directory)
    assert path.read_bytes() == before
