"""Serf's key commands return only once the other members have the change."""

from base64 import b64encode

import pytest

from shoal.api.facade import Facade
from shoal.api.serf import keys
from shoal.api.serf.framing import Fields
from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.node.storage.data_files import KEY_FILE_NAME


@pytest.mark.slow
async def test_use_and_remove_wait_for_the_members(tmp_path):
    def member(name, **changes):
        return open_node(Config.lan(name=name, bind="127.0.0.1:0", http="off", data_dir=tmp_path / name, **changes))

    async with member("n1") as node, member("n2", key_file=tmp_path / "n1" / KEY_FILE_NAME) as peer:
        await peer.join([str(node.address)])
        facade, old = Facade(node), node.keyring.keyring.primary
        request = Fields({b"Key": b64encode(bytes(range(32)))})
        await keys.install_key(facade, request)
        await keys.use_key(facade, request)
        assert peer.keyring.keyring.primary != old
        await keys.remove_key(facade, Fields({b"Key": old.hex().encode()}))
        assert old not in peer.keyring.keyring.key_ids
