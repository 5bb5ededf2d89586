"""Starting the listener for Serf's RPC, on a real socket."""

import socket

import pytest
import trio

from shoal.agent.dry_run import check_on_this_machine, check_start
from shoal.agent.rpc import read_rpc_secret, start_rpc
from shoal.api.serf import server
from shoal.node.config.config import Config
from shoal.protocol.error import InvalidRequest
from tests.api.memory_node import MemoryNode
from tests.api.serf.client import Client


def secret_file(directory, content=b"sesame\n", mode=0o600):
    path = directory / "rpc.secret"
    path.write_bytes(content)
    path.chmod(mode)
    return path


@pytest.mark.parametrize(
    "settings",
    [
        lambda _: {"rpc": "0.0.0.0:0"},
        lambda _: {"acl": True},
        lambda directory: {"rpc_auth_file": directory / "missing"},
        lambda directory: {"rpc_auth_file": secret_file(directory, b"\n")},
        lambda directory: {"rpc_auth_file": secret_file(directory, mode=0o644)},
    ],
    ids=["beyond loopback", "acl", "missing", "empty", "readable"],
)
async def test_the_agent_and_config_check_require_a_usable_secret(tmp_path, nursery, settings):
    config = Config.lan(**{"data_dir": tmp_path, "rpc": "127.0.0.1:0", **settings(tmp_path)})
    with pytest.raises(InvalidRequest, match="--rpc-auth-file") as checked:
        check_start(config)
    with pytest.raises(InvalidRequest) as started:
        await start_rpc(nursery, MemoryNode(), config, config.rpc)
    assert str(checked.value) == str(started.value)
    check_start(config.replace(rpc_auth_file=secret_file(tmp_path)))


def test_the_secret_may_come_from_any_editor(tmp_path):
    config = Config.lan(data_dir=tmp_path, rpc_auth_file=secret_file(tmp_path, b"\xef\xbb\xbfsesame\r\n\r\n"))
    assert read_rpc_secret(config, config.http) == b"sesame"
    secret_file(tmp_path, "sesame".encode("utf-16"))
    with pytest.raises(InvalidRequest, match="save it as UTF-8"):
        read_rpc_secret(config, config.http)


def test_config_check_finds_a_shared_port(tmp_path):
    with pytest.raises(InvalidRequest, match="--rpc"):
        check_on_this_machine(Config.lan(data_dir=tmp_path, http="127.0.0.1:7373", rpc="127.0.0.1"))


async def test_the_listener_probes_for_vanished_clients(tmp_path, nursery, monkeypatch):
    send, accepted = trio.open_memory_channel(1)

    async def record(_, stream):
        await send.send(stream)
        await trio.sleep_forever()

    monkeypatch.setattr(server, "serve_session", record)
    config = Config.lan(data_dir=tmp_path, rpc="127.0.0.1:0")
    async with await trio.open_tcp_stream(*await start_rpc(nursery, MemoryNode(), config, config.rpc)):
        stream = await accepted.receive()
        assert stream.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        if hasattr(socket, "TCP_USER_TIMEOUT"):
            names = (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT, socket.TCP_USER_TIMEOUT)
            idle_s, interval_s, count, timeout_ms = (stream.getsockopt(socket.IPPROTO_TCP, name) for name in names)
            assert idle_s + interval_s * count == timeout_ms / 1000 == 60


async def test_the_listener_uses_the_secret_and_limits_connections(tmp_path, nursery, monkeypatch):
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 1)
    config = Config.lan(data_dir=tmp_path, rpc="127.0.0.1:0", rpc_auth_file=secret_file(tmp_path))
    address = await start_rpc(nursery, node := MemoryNode(), config, config.rpc)
    async with await trio.open_tcp_stream(*address) as first:
        client = Client(first)
        assert await client.call("handshake", {"Version": 1}) == ""
        async with await trio.open_tcp_stream(*address) as second:
            assert await Client(second).is_closed()
        assert await client.call("members") == "Authentication required"
        assert await client.call("auth", {"AuthKey": "sesame"}) == ""
    with pytest.raises(InvalidRequest, match="in use"):
        await start_rpc(nursery, node, config, address)
