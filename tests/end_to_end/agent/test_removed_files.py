"""An agent keeps working after an upgrade has removed its files, because it imports nothing once it serves.

The agent reaches Shoal, the libraries and the standard library only through symbolic links. Removing those has the same
effect on it as removing a copy of the files. It also reports each attempt to import, in case it survives the failure.
"""

import json
import os
import re
import signal
import socket
import ssl
import sys
import sysconfig
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection
from types import SimpleNamespace

import dns.message
import dns.query
import dns.rrset
import h2.exceptions
import msgpack
import pytest
import trio

from shoal.agent.libraries import UNUSED
from shoal.client import Client
from shoal.client.error import ClientError
from shoal.protocol.address import parse_address
from shoal.protocol.catalog.check import CheckKind
from shoal.simulations.processes.agent_process import AgentProcess, ExpectationFailed, run_shoal, wait_until
from tests.api.dns.upstream import Upstream
from tests.node.services.checks import grpc_server, sample
from tests.support import ROOT
from tests.support.certificate import make_certificate
from tests.support.webhook_receiver import receiving_webhooks

pytestmark = pytest.mark.end_to_end

TIMEOUT_S = 30
ANY_PORT = "127.0.0.1:0"
RPC_SECRET = "0123456789abcdef0123456789abcdef"
REPORTING_AGENT = """
import logging, os, sys
class Reporter:
    def find_spec(name, *_):
        os.write(2, f"import {name}\\n".encode())
    def filter(record):
        if record.getMessage().startswith("listening "):
            os.write(2, b"listening\\n")
        return True
sys.meta_path.insert(0, Reporter)
logging.getLogger("shoal.agent").addFilter(Reporter)
from shoal.cli import main
main()
"""
INSTALLATION = {"python": sys.base_prefix, "shoal": ROOT, "libraries": sysconfig.get_path("purelib")}


def linked_agent(name, directory, *options, **environ):
    """Return an agent whose code is reached through the links in a directory of its own."""
    links = directory / f"{name}-links"
    links.mkdir()
    for part, target in INSTALLATION.items():
        (links / part).symlink_to(target)
    environ |= {"PYTHONHOME": f"{links}/python", "PYTHONPATH": f"{links}/shoal{os.pathsep}{links}/libraries"}
    command = (sys.executable, "-S", "-P", "-c", REPORTING_AGENT)
    return AgentProcess(name, directory, options, command=command, environ=environ)


@contextmanager
def removed_files(agent):
    """Remove the agent's code. After the block, stop the agent and check that it has needed none of it."""
    assert "import shoal.agent.run\n" in agent.stderr()
    for link in (agent.directory / f"{agent.name}-links").iterdir():
        link.unlink()
    try:
        yield
    finally:  # a late import explains a failure of the block
        agent.send_signal(signal.SIGTERM)
        code = agent.wait_end()
        _, late = agent.stderr().split("listening\n")
        assert not late
        assert not (errors := agent.contained_errors()), errors[0]["exception"]
        assert code == 0


async def _answer_as_docker(stream, head):
    body = b"" if b"/start " in head else b'{"Id": "a", "ExitCode": 0, "Running": false}'
    status = b"201 Created" if b"/exec " in head else b"200 OK"
    await stream.send_all(b"HTTP/1.1 %s\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))


@asynccontextmanager
async def serving_targets(directory):
    """Yield the addresses of a server for each kind of check."""
    certificate = make_certificate(directory)

    def with_tls(protocol):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*certificate)
        context.set_alpn_protocols([protocol])
        return partial(trio.SSLStream, ssl_context=context, server_side=True, https_compatible=True)

    ok = sample.answer_with(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
    health = grpc_server.Server(grpc_server.HEAD, grpc_server.SERVING, grpc_server.OK)

    async def serve_only_http2(stream):
        with suppress(h2.exceptions.ProtocolError):  # a check tries HTTP/1.1 first
            await health.serve(with_tls("h2")(stream))

    docker = str(directory / "docker.sock")
    async with (
        sample.serving(ok) as http,
        sample.serving(ok, with_tls("http/1.1")) as https,
        sample.serving(_answer_as_docker, path=docker),
        grpc_server.serving(health.serve) as grpc,
        grpc_server.serving(serve_only_http2) as http2,
    ):
        yield SimpleNamespace(http=http.port, https=https.port, http2=http2, grpc=grpc, docker=docker)


def run_every_check(consul, targets):
    insecure = {"TLSSkipVerify": True}
    periodic = {
        "http": {"HTTP": f"http://localhost:{targets.http}/"},
        "https": {"HTTP": f"https://127.0.0.1:{targets.https}/", **insecure},
        "http2": {"HTTP": f"https://127.0.0.1:{targets.http2}/", **insecure},
        "tcp": {"TCP": f"127.0.0.1:{targets.http}"},
        "grpc": {"GRPC": f"127.0.0.1:{targets.grpc}"},
        "script": {"Args": ["true"]},
        "docker": {"DockerContainerID": "web", "Args": ["true"]},
        "hung": {"Args": ["sleep", "20"], "Timeout": "50ms", "Status": "passing", "ServiceID": "slow"},
    }
    checks = {name: {**fields, "Interval": "1s"} for name, fields in periodic.items()}
    checks |= {"ttl": {"TTL": "10m"}, "alias": {"AliasService": "web"}}
    assert {kind.value for kind in CheckKind if kind.value} <= checks.keys()
    for name in ("web", "slow"):
        consul.call("PUT", "/v1/agent/service/register", body={"Name": name, "Port": 80})
    for name, fields in checks.items():
        consul.call("PUT", "/v1/agent/check/register", body={"Name": name, **fields})
    consul.call("PUT", "/v1/agent/check/pass/ttl")

    def not_passing():
        found = consul.get("/v1/agent/checks")
        return {name: check["Output"] for name, check in found.items() if check["Status"] != "passing"}

    with suppress(ExpectationFailed):
        wait_until("only the hung script fails", lambda: not_passing().keys() == {"hung"}, TIMEOUT_S)
    assert not_passing().keys() == {"hung"}, not_passing()
    consul.call("PUT", "/v1/agent/check/deregister/hung")


def read_every_route(url, token):
    """Request the dashboard, and each route of the listener's OpenAPI document that can be read."""
    client = Client(url, token)
    assets = re.findall(r'"(/ui/\S+\.(?:js|css))"', client.call("GET", "/ui/").body.decode())
    assert assets
    for path in (*assets, "/docs", "/metrics", "/v1/cluster/status"):
        assert client.call("GET", path).body
    # Where Consul accepts a GET in place of a PUT, it changes something: it joins an address, for example.
    paths = client.get("/openapi.json")["paths"]
    routes = [path for path, methods in paths.items() if "get" in methods and "put" not in methods]
    for route in (*routes, "/v1/agent/membres"):
        with closing(HTTPConnection(url.partition("//")[2], timeout=TIMEOUT_S)) as connection:
            headers = {"Authorization": f"Bearer {token}", "Accept-Encoding": "gzip"}
            connection.request("GET", re.sub(r"\{.*?\}", "web", route), headers=headers)
            connection.getresponse()  # it may be a stream or an error; `removed_files` finds internal errors


def submit_form(url, token):
    """Return the status for a multipart body, whose parser the agent does not load."""
    body = b'--a\r\nContent-Disposition: form-data; name="Name"\r\n\r\nweb\r\n--a--\r\n'
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "multipart/form-data; boundary=a"}
    with closing(HTTPConnection(url.partition("//")[2], timeout=TIMEOUT_S)) as connection:
        connection.request("PUT", "/v1/agent/service/register", body, headers)
        return connection.getresponse().status


def resolve(agent, name, type, send=dns.query.udp, additional=()):
    server = parse_address(agent.listening["dns"], 0)
    query = dns.message.make_query(name, type, use_edns=0)
    query.additional += additional
    response = send(query, server.host, port=server.port, timeout=TIMEOUT_S)
    return [str(record) for records in response.answer for record in records]


def list_members_by_rpc(agent):
    server = parse_address(agent.listening["rpc"], 0)
    requests = (
        *({"Command": "handshake", "Seq": 1}, {"Version": 1}),
        *({"Command": "auth", "Seq": 2}, {"AuthKey": RPC_SECRET}),
        *({"Command": "members-filtered", "Seq": 3}, {"Name": "h.*"}),
    )
    with socket.create_connection((server.host, server.port), TIMEOUT_S) as connection:
        connection.sendall(b"".join(map(msgpack.packb, requests)))
        with connection.makefile("rb", buffering=0) as stream:
            members = next(reply["Members"] for reply in msgpack.Unpacker(stream, raw=False) if "Members" in reply)
    return [member["Name"] for member in members]


def add_handlers(consul, config_dir):
    """Reload files with the agent's first handlers, and wait until an event reaches them."""
    output = config_dir.parent / "event"
    with receiving_webhooks() as (address, received):
        (config_dir / "handlers.toml").write_text(
            f'[[handler]]\nname = "script"\nevents = ["user"]\nscript = "cat > {output}"\n'
            f'[[handler]]\nname = "webhook"\nevents = ["user"]\nurl = "http://{address}/hook"\n'
        )
        (config_dir / "db.hcl").write_text('service { name = "db" }')
        (config_dir / "cache.json").write_text(json.dumps({"service": {"name": "cache"}}))
        consul.call("PUT", "/v1/agent/reload")
        assert {"db", "cache"} <= consul.get("/v1/agent/services").keys()
        consul.call("PUT", "/v1/event/fire/deploy", {"node": "h.*"})
        wait_until("both handlers have run", lambda: received["/hook"] and output.exists())
    (config_dir / "typo.toml").write_text('log_levl = "debug"')
    assert b"log_level" in consul.exchange("PUT", "/v1/agent/reload").body


def use_production_host(directory, targets):
    """The host inherits TLS and the DNS and Consul listeners from a join token."""
    etc, config_dir = directory / "etc", directory / "conf.d"
    config_dir.mkdir()
    assert run_shoal("init", "--tls", str(etc)).returncode == 0
    listeners = ("--consul-http", ANY_PORT, "--dns", ANY_PORT)
    signer = linked_agent("signer", directory, "--config", str(etc / "shoal.toml"), *listeners)
    (etc / "rpc.secret").touch(0o600)
    (etc / "rpc.secret").write_text(RPC_SECRET)
    rpc = ("--rpc", ANY_PORT, "--rpc-auth-file", str(etc / "rpc.secret"))
    options = ("--config-dir", str(config_dir), "--enable-script-checks", *rpc)
    host = linked_agent("host", directory, *options, DOCKER_HOST=f"unix://{targets.docker}")
    with ExitStack() as stack:
        stack.callback(signer.kill)
        stack.callback(host.kill)
        signer.start()
        stack.enter_context(removed_files(signer))
        host.start("--join-token", run_shoal("join-token", "create", "--data-dir", str(signer.data_dir)).stdout.strip())
        stack.enter_context(removed_files(host))
        imported = set(re.findall(r"^import (\S+)$", host.stderr(), re.MULTILINE))
        assert not imported & {*UNUSED, "dns.message", "dns.rdata"}

        consul_url, http_url = (host.listening[key].replace("https", "http") for key in ("consul_http", "http"))
        consul = Client(consul_url, host.token)
        run_every_check(consul, targets)
        for url in (http_url, consul_url):
            read_every_route(url, host.token)
        assert submit_form(consul_url, host.token) == 400
        assert consul.get("/v1/catalog/nodes", {"filter": "Node matches `^h`"})[0]["Node"] == "host"
        unusual = [dns.rrset.from_text("a.", 0, "IN", "MX", "1 b.")]
        for send in (dns.query.udp, dns.query.tcp):
            assert resolve(host, "web.service.consul", "A", send, unusual) == ["127.0.0.1"]
        assert list_members_by_rpc(host) == ["host"]
        add_handlers(consul, config_dir)
        over_tls = Client(host.url, host.token, ca_file=etc / "ca.pem")
        wait_until("it serves a signed certificate", lambda: _responds(over_tls))


def _responds(client):
    try:
        return client.call("GET", "/livez")
    except ClientError:
        return None


async def test_production_host_works_without_its_files(short_tmp_path):
    async with serving_targets(short_tmp_path) as targets:
        await trio.to_thread.run_sync(use_production_host, short_tmp_path, targets)


def use_optional_parts(directory, recursor, seeds):
    host = linked_agent(
        "host", directory, "--http-server", "hypercorn", "--dns", ANY_PORT, "--dns-recursor", recursor.address
    )
    seeds.records = [f"1 1 {parse_address(host.bind, 0).port} localhost."]
    # The agent parses a recursor's records only if the reply also has one of the agent's own names.
    recursor.records = ["1 mail.example."]
    recursor.extra = [dns.rrset.from_text("web.service.consul.", 0, "IN", "A", "192.0.2.1")]
    with ExitStack() as stack:
        stack.callback(host.kill)
        host.start(join=[f"srv+seeds.example@{seeds.address}"])
        stack.enter_context(removed_files(host))

        wait_until("it has looked up its seeds", lambda: seeds.queries)
        read_every_route(host.url, host.token)
        assert resolve(host, "example", "MX") == recursor.records


@pytest.mark.long
async def test_hypercorn_recursors_and_srv_seeds_work_without_their_files(tmp_path, nursery):
    await trio.to_thread.run_sync(use_optional_parts, tmp_path, Upstream(nursery), Upstream(nursery))
