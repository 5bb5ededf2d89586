"""`shoal config check` passes exactly when a real agent starts."""

import socket

import pytest
import trio

from shoal.agent import run as agent_run
from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.node.storage.key_file import write_key_file
from shoal.protocol.error import InvalidRequest
from tests.support.certificate import make_certificate


def _content(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def config(tmp_path):
    return Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path / "data")


@pytest.fixture
def starts(run, config, monkeypatch, tmp_path):
    """Return a function that tells whether the agent starts with some flags, and asserts that the check agrees."""

    async def listen_and_exit(self):
        async with trio.open_nursery() as nursery:
            await self._start_listeners(nursery, nursery)
            nursery.cancel_scope.cancel()

    monkeypatch.setattr(agent_run._Agent, "run", listen_and_exit)

    def compare(*arguments):
        flags = ("--name=n1", "--bind=127.0.0.1:0", "--http=off", f"--data-dir={config.data_dir}", *arguments)
        before = _content(tmp_path)
        check = run("config", "check", *flags)
        assert _content(tmp_path) == before
        agent = run("agent", *flags)
        assert check.exit_code == (2 if agent.exit_code else 0), (check.output, agent.output)
        return agent.exit_code == 0

    return compare


@pytest.mark.slow
def test_size_limit_of_tags_is_the_same_to_the_byte(starts):
    fits, too_long = 1_800, 2_048
    while too_long - fits > 1:
        length = (fits + too_long) // 2
        if starts("--tag=a=" + "x" * 2_000, "--tag=b=" + "x" * length):
            fits = length
        else:
            too_long = length
    assert 1_800 < fits < 2_047


@pytest.mark.parametrize(
    "flag", ["--advertise=0.0.0.0", "--advertise=[::1]", "--advertise=[fe80::1]", "--bind=203.0.113.9:0"]
)
def test_unusable_address(flag, starts):
    assert not starts(flag)


def test_listeners_on_one_port(starts):
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    assert not starts(f"--bind={address}", f"--http={address}")


@pytest.mark.parametrize("name", ["file", "file/data", "x" * 300], ids=len)
def test_unusable_data_directory(name, starts, tmp_path):
    (tmp_path / "file").touch()
    assert not starts(f"--data-dir={tmp_path / name}")


@pytest.mark.parametrize("name", ["identity.key", "admin.token", "state.db"])
def test_damaged_file_in_the_data_directory(name, starts, config):
    assert starts()
    (config.data_dir / name).write_text("damaged")
    assert not starts()


@pytest.mark.slow
def test_key_file_of_another_cluster(starts, config, tmp_path):
    async def meet_a_peer():
        own = config.replace(key_file=tmp_path / "a")
        async with open_node(own) as node, open_node(own.replace(name="n2", data_dir=tmp_path / "n2")) as peer:
            await node.join([str(peer.address)])

    for name in "ab":
        write_key_file(tmp_path / name)
    assert starts()
    assert starts(f"--key-file={tmp_path / 'b'}")
    assert starts(f"--key-file={tmp_path / 'a'}")
    trio.run(meet_a_peer)
    assert not starts(f"--key-file={tmp_path / 'b'}")


@pytest.mark.slow
def test_stored_tags_count_and_a_running_agent_is_allowed(starts, run, config):
    async def set_tags():
        async with open_node(config) as node:
            await node.set_tags({"a": "x" * 2_000})
            flags = (f"--bind={node.address}", f"--data-dir={config.data_dir}")
            for tag, code in (("b=x", 0), ("b=" + "x" * 2_000, 2)):
                result = await trio.to_thread.run_sync(run, "config", "check", *flags, "--tag", tag)
                assert result.exit_code == code, result.output

    trio.run(set_tags)
    assert not starts("--tag=b=" + "x" * 2_000)


async def test_tag_limit_counts_only_user_tags(config):
    async with open_node(config) as node:
        await node.set_tags({f"k{number}": "" for number in range(30)})
        await node.set_tags({"new": ""}, ["k0"])
        with pytest.raises(InvalidRequest, match=r"31\D+30"):
            await node.set_tags({"extra": ""})
        with pytest.raises(InvalidRequest, match=r"31\D+30"):
            node.prepare_tags({"extra": ""})


def test_world_writable_data_directory(starts, config):
    assert starts()
    config.data_dir.chmod(0o777)
    assert not starts()


@pytest.mark.slow
def test_tls_files_saved_on_windows(starts, tmp_path):
    certificate, key = make_certificate(tmp_path)
    for path in (certificate, key):
        path.write_text(path.read_text() + "# Zürich\n", encoding="utf-8-sig", newline="\r\n")
    files = (f"--http-tls-cert={certificate}", f"--http-tls-key={key}", f"--http-tls-client-ca={certificate}")
    assert starts("--http=127.0.0.1:0", *files)


def test_check_does_not_need_the_network_to_be_up(run, config, monkeypatch):
    monkeypatch.setattr("shoal.node.transport.resolver.default_route_host", lambda _: None)
    assert run("config", "check", f"--data-dir={config.data_dir}").exit_code == 0
