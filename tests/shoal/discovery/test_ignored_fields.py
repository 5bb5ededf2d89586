"""Every way to register a service from Python rejects an unknown field, and warns once about one without effect."""

import asyncio
import linecache
import socket
import warnings
from contextlib import contextmanager
from functools import partial

import pytest
import trio
from click.testing import CliRunner

import shoal
from shoal import aio
from shoal.cli.root import shoal as command
from shoal.client.error import RefusedError
from shoal.discovery.asgi import OfferedApp
from shoal.discovery.offer import Offer
from tests.support.polling import wait_until

pytestmark = pytest.mark.slow

URL = "http://127.0.0.1:1/"


@contextmanager
def recording():
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("ignore")
        warnings.simplefilter("always", UserWarning)
        yield caught


@contextmanager
def one_warning(field="method"):
    with recording() as caught:
        yield
    [warning] = caught
    assert field in str(warning.message)
    assert warning.filename == __file__
    assert field in linecache.getline(__file__, warning.lineno)


def test_blocking_cluster(cluster):
    with one_warning():
        cluster.register("web", 80, checks=[{"ttl": "1h", "method": "GET"}])
    assert len(cluster.instances("web")) == 1


@pytest.mark.parametrize("fields", [{"check_http": URL}, {"checks": [{"ttl": "1h", "check_http": URL}]}])
def test_unknown_field_is_an_error(cluster, source, fields):
    for register in (source.register, partial(Offer, source), partial(OfferedApp, object(), source)):
        with pytest.raises((shoal.InvalidRequest, RefusedError), match="check_http"):
            register("web", 80, **fields)
    assert not cluster.instances("web")


def test_field_of_a_check(source):
    with one_warning("method"):
        source.register("web", 80, checks=[{"ttl": "1h", "method": "GET"}])


def test_asyncio_cluster(config):
    async def main():
        async with aio.Cluster(config) as cluster:
            await cluster.register("web", 80, checks=[{"ttl": "1h", "method": "GET"}])

    with one_warning():
        asyncio.run(main())


async def test_trio_node(config):
    async with shoal.open_node(config) as node:
        with one_warning():
            await node.register("web", 80, checks=[{"ttl": "1h", "method": "GET"}])


@pytest.mark.parametrize("run", [trio.run, lambda main: asyncio.run(main())], ids=["trio", "asyncio"])
def test_async_client(cluster, run):
    async def main():
        await shoal.AsyncClient(cluster.http_url).register("web", 80, checks=[{"ttl": "1h", "method": "GET"}])

    with one_warning("method"):
        run(main)


def test_offer(cluster, source):
    with socket.create_server(("127.0.0.1", 0)) as server, one_warning("method"):
        _, port = server.getsockname()
        offer = Offer(source, "web", port, checks=[{"tcp": f"127.0.0.1:{port}", "interval": "1h", "method": "GET"}])
        with offer:
            wait_until("it is registered", lambda: cluster.instances("web"), 10)


def test_offered_app(source):
    with one_warning():
        OfferedApp(object(), source, "web", 80, checks=[{"tcp": "127.0.0.1:1", "interval": "1h", "method": "GET"}])


async def test_warning_as_an_error_does_not_stop_the_node(config):
    async with shoal.open_node(config) as node:
        with warnings.catch_warnings(action="error", category=UserWarning), pytest.raises(UserWarning):
            await node.register("web", 80, checks=[{"ttl": "1h", "method": "GET"}])
        await node.register("db", 5432)


@pytest.mark.parametrize("name", ["web", "not.in.dns"])
def test_valid_fields_get_no_warning(source, name):
    with recording() as caught:
        source.register(name, 80, tags=["v1"], enable_tag_override=False, checks=[{"TTL": "1h"}])
    assert not caught


def test_tag_override_is_a_field_without_effect(source):
    with one_warning("enable_tag_override"):
        source.register("web", 80, enable_tag_override=True)


def test_command_prints_its_own_warning_only(cluster, tmp_path):
    file = tmp_path / "web.json"
    file.write_text('{"service": {"name": "web", "port": 80, "check": {"ttl": "1h", "method": "GET"}}}')
    with recording() as caught:
        result = CliRunner().invoke(command, ["services", "register", "--file", str(file), "--http", cluster.http_url])
    assert (result.exit_code, result.stderr.count("method"), caught) == (0, 1, [])
