"""A check of a service with a private CA and client certificates passes after `shoal config import`."""

import json

import pytest

import shoal
from shoal.node.config.importer import import_files
from shoal.node.config.load import load
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks.tls_service import serving_tls
from tests.support.certificate import Authority
from tests.support.polling import until

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("block", [None, "defaults", "internal_rpc"])
async def test_imported_check_passes(block, tmp_path):
    ca = Authority.make(tmp_path / "private")
    certificate, key = ca.issue("agent")
    files = {"ca_file": str(ca.certificate), "cert_file": str(certificate), "key_file": str(key)}
    async with serving_tls("http", ca.issue("web"), ca.certificate) as service:
        check = {"name": "web", "http": f"https://127.0.0.1:{service.port}/", "interval": "1s"}
        consul = {"enable_agent_tls_for_checks": True, "check": check} | ({"tls": {block: files}} if block else files)
        (tmp_path / "consul.json").write_text(json.dumps(consul | {"bind_addr": "127.0.0.1"}))
        translation, _ = import_files([tmp_path / "consul.json"])
        (tmp_path / "shoal.toml").write_text(translation.as_toml())
        imported = load({"config": str(tmp_path / "shoal.toml"), "data_dir": str(tmp_path / "data")}, {}).config
        config = imported.replace(bind="127.0.0.1:0", http="off", consul_http="off", dns="off")
        async with shoal.open_node(config) as node:
            await until(lambda: node.services.check("web").status is CheckStatus.PASSING)
    assert set(service.clients) == {"agent"}
