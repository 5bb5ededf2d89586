"""`shoal status` on an agent of the previous release and on one of this checkout includes the report of the other."""

import time

import pytest
import trio

from shoal import Config, open_node
from shoal.node.tls.x509 import create_authority
from tests.api.http_client import fetch
from tests.support.polling import until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


@pytest.mark.parametrize("has_ca", [False, True])
async def test_each_version_reads_the_report_of_the_other(old, tmp_path, has_ca):
    key_file = old.data_dir / "cluster.key"
    config = Config.lan(name="new", data_dir=tmp_path / "new", bind="127.0.0.1:0", key_file=key_file, join=[old.gossip])
    if has_ca:
        (tmp_path / "ca.pem").write_text(create_authority(("consul",), time.time())[0])
        config = config.replace(http_tls_ca=tmp_path / "ca.pem")
    async with open_node(config) as node:
        await until(lambda: len(node.members()) == 2 and not node.is_partial and old.sees("new", "alive"))
        ours = (await fetch(node.facade, "GET", "/v1/cluster/status")).json
        theirs = await trio.to_thread.run_sync(old.get, "/v1/cluster/status")
    for status in (ours, theirs):
        assert (status["responded"], status["outdated"], status["unresponsive"]) == (2, [], [])
        assert "cas-differ" not in [one["kind"] for one in status["findings"]]
    assert old.drops("malformed") == 0
