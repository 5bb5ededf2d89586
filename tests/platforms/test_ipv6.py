"""IPv6 addresses: brackets before a port, and the zone of a link-local address."""

import errno
import json
import re
import shutil
import socket
import subprocess
import sys
from dataclasses import replace

import pytest

import shoal
from shoal import blocking
from shoal.api.http.server.listener import ListenConfig, listen
from shoal.cli.services import _join_address
from shoal.embedding.instance import Instance
from shoal.node.runtime.sockets import bind_socket
from shoal.node.transport.udp import bind_pair
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from tests.support import ROOT

JOINED = [
    ("fd00::1", 80, "[fd00::1]:80"),
    ("[fd00::1]", 80, "[fd00::1]:80"),
    ("fe80::1%eth0", 80, "[fe80::1%eth0]:80"),
    ("fd00::1", 0, "fd00::1"),
    ("10.0.0.1", 80, "10.0.0.1:80"),
    ("db.internal", 80, "db.internal:80"),
]

ZONED_PROGRAM = """
import json, socket, sys, trio, shoal
from shoal.api.facade import Facade
from shoal.agent.http import start_http
from shoal.client.http import Client
from shoal.node.transport.resolver import is_own_host

async def main(host, directory):
    bind = f"[{host}]:0"
    first = shoal.Config.local(
        name="a", data_dir=f"{directory}/a", bind=bind, advertise="[::1]:0", http=bind, http_allow_open=True
    )
    async with shoal.open_node(first) as node, trio.open_nursery() as nursery:
        gossip = node.driver.datagrams.address
        assert gossip.host == host and is_own_host(host)
        await (await trio.open_tcp_stream(*gossip)).aclose()
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as sender:
            sender.sendto(b"x", socket.getaddrinfo(*gossip)[0][4])
        with trio.fail_after(10):
            while not node.driver.datagrams.traffic.datagrams_in:
                await trio.sleep(0.01)
        http = (await start_http(nursery, Facade(node), first, trio.Event())).http
        assert http.host == host
        assert await trio.to_thread.run_sync(Client(f"http://{http}").get, "/v1/agent/members")
        nursery.cancel_scope.cancel()

for number, zone in enumerate(("lo", "1")):
    trio.run(main, f"fe80::1%{zone}", f"{sys.argv[1]}/{number}")
"""


def test_instance_address_has_brackets(tmp_path):
    with blocking.Cluster(shoal.Config.local(name="a", data_dir=tmp_path, bind="127.0.0.1:0")) as cluster:
        member = replace(cluster.local, address="[fd00::2]:7946")
    for host, port, expected in [*JOINED, ("", 80, "[fd00::2]:80"), ("", 0, "fd00::2")]:
        service = shoal.Service(id="web", name="web", address=host, port=port)
        assert Instance(member, service, shoal.CheckStatus.PASSING).address == expected


@pytest.mark.parametrize(("host", "port", "expected"), JOINED)
def test_command_line_shows_brackets(host, port, expected):
    assert _join_address(host, port) == expected


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")
def test_dashboard_shows_brackets():
    source = (ROOT / "api/ui/files/checks.js").read_text()
    function = re.search(r"function endpoint\(.*?^}", source, re.M | re.S)[0]
    program = f"{function} for (const [a, port] of {json.dumps(JOINED)}) console.log(endpoint({{ address: a, port }}))"
    shown = subprocess.run(["node", "-e", program], capture_output=True, text=True, check=True).stdout
    assert shown.split() == [expected for _, _, expected in JOINED]


@pytest.mark.end_to_end
def test_link_local_address_with_a_zone_can_be_bound(tmp_path):
    """In a private network namespace, gossip and HTTP listen on an address whose zone is a name or an index."""
    setup = 'ip link set lo up && ip address add fe80::1/64 dev lo nodad && exec "$@"'
    isolated = ["unshare", "--map-root-user", "--net", "sh", "-c", setup, "sh"]
    if not shutil.which("unshare") or subprocess.run([*isolated, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs a network namespace with IPv6")
    subprocess.run([*isolated, sys.executable, "-c", ZONED_PROGRAM, tmp_path], check=True, timeout=120)


@pytest.mark.skipif(not socket.has_ipv6 or sys.platform != "linux", reason="needs IPv6 on Linux")
@pytest.mark.parametrize(("host", "cause"), [("fe80::1%nosuch0", "interface 'nosuch0'"), ("fe80::1", "zone")])
async def test_bad_zone_is_named(host, cause):
    with pytest.raises(InvalidRequest, match=cause):
        bind_pair(Address(host, 0))
    with pytest.raises(InvalidRequest, match=cause):
        listen(ListenConfig(Address(host, 0), beyond_loopback=True))


def test_http_on_every_address_works_on_a_kernel_without_ipv6(monkeypatch):
    def bind_ipv4_only(address, *arguments):
        if ":" in address.host:
            raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
        return bind_socket(address, *arguments)

    monkeypatch.setattr("shoal.node.runtime.sockets.bind_socket", bind_ipv4_only)
    with listen(ListenConfig(Address("::", 0), beyond_loopback=True)) as endpoint:
        assert endpoint.address.host == "0.0.0.0"
