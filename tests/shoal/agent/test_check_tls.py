"""The CA and the client certificate of health checks: in embedded nodes, at a reload and in `config check`."""

import os
import shutil
import socket
import ssl
from contextlib import suppress
from dataclasses import replace

import pytest
import trio

import shoal
from shoal.agent.dry_run import check_start
from shoal.agent.handlers.webhook_sender import DeliveryFailed, post
from shoal.node.config.handlers import parse_spec
from shoal.node.services.checks.tcp import check_tcp
from shoal.node.transport.http import tls
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.error import InvalidRequest
from tests.node.services.checks import grpc_server, sample
from tests.node.services.checks.tls_service import KINDS, serving_tls
from tests.shoal.agent.reload_harness import reloading
from tests.support.certificate import Authority

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("no_authority_bundle")]


@pytest.fixture
def ca(tmp_path):
    return Authority.make(tmp_path / "private")


def _settings(ca, client="agent"):
    certificate, key = ca.issue(client)
    return {"check_tls_ca": ca.certificate, "check_tls_cert": certificate, "check_tls_key": key}


def _config(data_dir, **settings):
    return shoal.Config.local(data_dir=data_dir, bind="127.0.0.1:0", **settings)


def _toml(settings):
    return "".join(f'{key} = "{path}"\n' for key, path in settings.items())


async def _passes(node, check):
    """Run a check on a node, and remove it."""
    await node.services.register_check(replace(check, interval_s=3600.0))
    await node.services._results._runner.run_each_once()
    status = node.services.check(check.id).status
    await node.services.deregister_check(check.id)
    return status is CheckStatus.PASSING


@pytest.mark.parametrize("kind", KINDS)
async def test_each_node_of_a_process_has_its_own(kind, ca, tmp_path):
    settings = _settings(ca)
    async with (
        serving_tls(kind, ca.issue("web"), ca.certificate) as service,
        shoal.open_node(_config(tmp_path / "a", **settings)) as equipped,
        shoal.open_node(_config(tmp_path / "b", **settings | {"check_tls_ca": None})) as wary,
        shoal.open_node(_config(tmp_path / "c")) as plain,
    ):
        assert await _passes(equipped, service.check())
        assert not await _passes(equipped, service.check(tls_server_name="other.internal"))
        assert not await _passes(wary, service.check())
        assert await _passes(wary, service.check(tls_skip_verify=True))
        assert not await _passes(plain, service.check(tls_skip_verify=True))


async def _check_tls13_server(ca, client_issuer, behavior="waits"):
    """Run a TCP check against a server that requires a certificate from `ca`. `behavior` follows its handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(*ca.issue("web"))
    context.load_verify_locations(ca.certificate)

    async def serve(tcp):
        with tcp.socket.dup() as duplicate:
            blocking = socket.socket(fileno=duplicate.detach())
        blocking.settimeout(10)
        await trio.to_thread.run_sync(serve_blocking, blocking)
        if behavior == "hangs":
            await trio.sleep_forever()

    def serve_blocking(tcp):
        """Unlike Trio, a blocking socket sends the alert when a handshake fails."""
        with suppress(OSError), context.wrap_socket(tcp, server_side=True) as stream:
            if behavior == "greets":
                stream.sendall(b"220 ready\r\n")
            if behavior in ("waits", "greets"):
                stream.recv(1)

    client = tls.ClientTls.load(ca.certificate.read_text(), client_issuer and client_issuer.issue("agent"))
    async with grpc_server.serving(serve) as port:
        return await check_tcp(sample.definition(tcp=f"127.0.0.1:{port}", tcp_use_tls=True, timeout_s=1.0), client)


async def test_tcp_check_fails_if_a_tls13_server_rejects_the_certificate(ca, tmp_path):
    result = await _check_tls13_server(ca, Authority.make(tmp_path / "other"))
    assert result.status is CheckStatus.CRITICAL
    assert "alert" in result.output


@pytest.mark.parametrize("behavior", ["waits", "greets", "closes", "hangs"])
async def test_tcp_check_passes_if_a_tls13_server_accepts_the_certificate(ca, behavior):
    assert (await _check_tls13_server(ca, ca, behavior)).status is CheckStatus.PASSING


async def test_tcp_check_without_a_certificate_ends_with_its_own_handshake_as_in_consul(ca):
    assert (await _check_tls13_server(ca, None)).status is CheckStatus.PASSING


async def test_system_cas_stay_trusted(ca, tmp_path, monkeypatch):
    public = Authority.make(tmp_path / "public")
    monkeypatch.setenv("SSL_CERT_FILE", str(public.certificate))
    config = _config(tmp_path / "a", check_tls_ca=ca.certificate)
    async with shoal.open_node(config) as node:
        for issuer in (public, ca):
            async with serving_tls("http", issuer.issue("web")) as service:
                assert await _passes(node, service.check())


async def test_webhooks_do_not_use_them(ca, tmp_path, monkeypatch):

    monkeypatch.setattr(tls.SYSTEM_TLS, "_contexts", {})
    config = _config(tmp_path / "a", **_settings(ca))
    async with shoal.open_node(config) as node, serving_tls("http", ca.issue("web")) as service:
        assert await _passes(node, service.check())
        with pytest.raises(DeliveryFailed, match="certificate verify failed"):
            await post(parse_spec(service.check().http), "id", b"{}")


async def test_reload_applies_new_paths_and_new_contents(ca, tmp_path):
    first, second = _settings(ca, "first"), _settings(ca, "second")
    async with serving_tls("http", ca.issue("web"), ca.certificate) as service, reloading(tmp_path, "") as me:
        assert not await _passes(me.node, service.check())
        await me.write(_toml(first))
        assert await _passes(me.node, service.check())

        shutil.copy(second["check_tls_cert"], first["check_tls_cert"])
        with pytest.raises(InvalidRequest, match="does not match"):
            await me.write(_toml(first))
        assert await _passes(me.node, service.check(tls_skip_verify=True))

        shutil.copy(second["check_tls_key"], first["check_tls_key"])
        await me.write(_toml(first))
        assert await _passes(me.node, service.check())
        await me.write("")
        assert not await _passes(me.node, service.check())
    assert service.clients == ["first", "first", "second"]


@pytest.mark.parametrize("setting", ["check_tls_ca", "check_tls_cert", "check_tls_key"])
@pytest.mark.parametrize("damage", ["missing", "empty", "corrupt"])
async def test_bad_file_is_named_before_anything_starts(setting, damage, ca, tmp_path):
    settings = _settings(ca)
    path = settings[setting]
    lines = path.read_text().splitlines()
    if damage == "missing":
        path.unlink()
    else:
        path.write_text("" if damage == "empty" else f"{lines[0]}\nAAAA\n{lines[-1]}\n")
    config = _config(tmp_path / "data", **settings)
    with pytest.raises(InvalidRequest, match=f"^{setting}: .*{path.name}"):
        check_start(config)
    with pytest.raises(InvalidRequest, match=f"^{setting}: .*{path.name}"):
        async with shoal.open_node(config):
            pass
    assert not config.data_dir.exists()


async def test_key_that_only_root_can_read_comes_from_systemd(ca, tmp_path, monkeypatch):
    settings = _settings(ca)
    original = settings["check_tls_key"]
    credentials = tmp_path / "credentials"
    credentials.mkdir()
    shutil.copy(original, credentials)
    original.write_text("unreadable")
    monkeypatch.setenv("CONFIGURATION_DIRECTORY", str(original.parent))
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(credentials))
    monkeypatch.setattr(os, "access", lambda path, mode: (path, mode) != (original, os.R_OK))  # root can read anything
    async with (
        serving_tls("http", ca.issue("web"), ca.certificate) as service,
        reloading(tmp_path, _toml(settings)) as me,
    ):
        assert await _passes(me.node, service.check())
        ca.issue("agent")
        with pytest.raises(InvalidRequest, match="systemctl restart"):
            await me.write(_toml(settings))
