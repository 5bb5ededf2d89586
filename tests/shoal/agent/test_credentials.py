"""Secrets that only root can read, as the systemd unit passes them."""

import os
from dataclasses import replace

import pytest
import trio

from shoal.agent.handlers.webhook import check_webhook
from shoal.agent.handlers.webhook_sender import read_secrets
from shoal.agent.http import open_listeners
from shoal.agent.rpc import read_rpc_secret
from shoal.agent.tls import open_tls
from shoal.node.config.config import Config
from shoal.node.config.handlers import parse_spec
from shoal.node.storage.credential import locate_secret
from shoal.protocol.error import InvalidRequest
from tests.api.memory_node import MemoryNode
from tests.support.certificate import make_certificate

SECRET = "A" * 32


@pytest.fixture
def files(tmp_path, monkeypatch):
    """Return a file that the service may not read, and its credential."""
    original, copy = tmp_path / "etc" / "a.secret", tmp_path / "credentials" / "a.secret"
    for path, text in ((original, "unreadable"), (copy, SECRET)):
        path.parent.mkdir()
        path.write_text(text)
        path.chmod(0o600)
    monkeypatch.setenv("CONFIGURATION_DIRECTORY", str(original.parent))
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(copy.parent))
    monkeypatch.setattr(os, "access", lambda path, mode: (path, mode) != (original, os.R_OK))  # root can read anything
    return original, copy


def test_the_rpc_and_webhooks_read_the_credential(files, tmp_path):
    config = Config.lan(data_dir=tmp_path, rpc="127.0.0.1:0", rpc_auth_file=files[0])
    assert read_rpc_secret(config, config.rpc) == SECRET.encode()
    assert read_secrets(files[0]) == (bytes(24),)


def test_tls_reads_the_credential(files, tmp_path):
    certificate, key = make_certificate(tmp_path)
    config = Config.lan(data_dir=tmp_path, http_tls_cert=certificate, http_tls_key=files[0])
    files[1].write_text("\n")
    with pytest.raises(InvalidRequest, match=r"http_tls_key: .*LoadCredential=a\.secret"):
        open_tls(config)
    key.replace(files[1])
    assert open_tls(config) is not None


def test_a_readable_file_wins(files, monkeypatch):
    monkeypatch.setattr(os, "access", lambda *_: True)
    assert locate_secret(files[0]) == files[0]


def test_a_placeholder_is_not_a_secret(files):
    files[1].write_text("\n")
    with pytest.raises(InvalidRequest, match="restart"):
        check_webhook(replace(parse_spec("http://127.0.0.1:1"), secret_file=files[0]))


def test_a_file_in_another_directory_is_not_confused_with_it(files, monkeypatch):
    monkeypatch.setenv("CONFIGURATION_DIRECTORY", "/etc/shoal")
    with pytest.raises(InvalidRequest, match="/etc/shoal"):
        locate_secret(files[0])


def test_a_stale_credential_is_reported_once(files, caplog):
    os.utime(files[1], (1, 1))
    assert locate_secret(files[0]) == locate_secret(files[0]) == files[1]
    assert [record.levelname for record in caplog.records] == ["WARNING"]


async def test_reload_of_a_renewed_certificate_advises_a_restart(files, tmp_path, nursery):
    certificate, key = make_certificate(tmp_path)
    key.replace(files[1])
    config = Config.local(data_dir=tmp_path, http="127.0.0.1:0", http_tls_cert=certificate, http_tls_key=files[0])
    listening = await open_listeners(nursery, MemoryNode(), config, trio.Event())
    listening.prepare_tls(config)
    make_certificate(tmp_path)
    key.replace(files[0])
    os.utime(files[0], (1, 1))  # as after `cp -p`, so that its age does not reveal the change
    with pytest.raises(InvalidRequest, match="systemctl restart"):
        listening.prepare_tls(config)
