"""A first start that fails leaves the file system as it found it, and a later one loses nothing."""

import socket
from pathlib import Path

import pytest

from shoal.agent.run import run_agent
from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.node.storage.key_file import write_key_file
from shoal.protocol.error import InvalidRequest


@pytest.fixture(params=["bind", "http", "consul_http", "advertise"])
def fail_start(request):
    """Return a function that runs an agent whose start fails because of one setting."""
    with socket.create_server(("127.0.0.1", 0)) as holder:
        bad = "0.0.0.0:0" if request.param == "advertise" else f"127.0.0.1:{holder.getsockname()[1]}"

        async def run(data_dir):
            settings = {"bind": "127.0.0.1:0", "http": "off", request.param: bad}
            assert await run_agent(Config.local(name="n1", data_dir=data_dir, **settings)) == 1

        yield run


def contents(directory: Path):
    return {path: path.is_file() and path.read_bytes() for path in directory.rglob("*")}


async def test_new_directories_are_removed(tmp_path, fail_start):
    await fail_start(tmp_path / "lib" / "data")
    assert contents(tmp_path) == {}


@pytest.mark.parametrize("mode", [0o700, 0o1777], ids=["private", "shared"])
async def test_existing_files_stay(tmp_path, fail_start, mode):
    data_dir = tmp_path / "data"
    data_dir.mkdir()
    data_dir.chmod(mode)
    (data_dir / "notes.txt").write_text("mine")
    write_key_file(data_dir / "cluster.key")
    before = contents(tmp_path)
    await fail_start(data_dir)
    assert contents(tmp_path) == before


@pytest.mark.parametrize("has_database", [True, False])
async def test_existing_node_keeps_its_identity(tmp_path, fail_start, has_database):
    config = Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")
    async with open_node(config) as node:
        before = node.local.id, node.driver.keyring.cluster_id
        await node.set_tags({"role": "web"})
    if not has_database:
        (tmp_path / "state.db").unlink()
    await fail_start(tmp_path)
    async with open_node(config) as node:
        assert (node.local.id, node.driver.keyring.cluster_id) == before
        assert node.tags() == ({"role": "web"} if has_database else {})


async def test_embedded_start_leaves_nothing(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as holder:
        config = Config.local(name="n1", data_dir=tmp_path / "data", bind=f"127.0.0.1:{holder.getsockname()[1]}")
        with pytest.raises(InvalidRequest, match="in use"):
            async with open_node(config):
                pass
    assert contents(tmp_path) == {}


async def test_error_in_the_program_is_not_a_failed_start(tmp_path):
    with pytest.raises(InvalidRequest):
        async with open_node(Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")) as node:
            await node.set_tags({"dc": "reserved"})
    assert {"identity.key", "state.db"} <= {path.name for path in tmp_path.iterdir()}
