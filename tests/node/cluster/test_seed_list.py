"""Seeds from a file and from SRV records."""

import dns.message
import dns.rcode
import dns.rrset
import pytest
import trio

from shoal import Config, open_node
from shoal.api.facade import Facade
from shoal.node.cluster.seed_list import FILE_BYTES_MAX, find_unusable_files, resolve_source
from shoal.node.config.seed_source import SrvName, parse_source
from shoal.node.transport.resolver import RESOLVED_MAX, NoSuchName
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from tests.node.cluster.seed_sources import OWN, addresses, config, record_failures, resolve
from tests.support.polling import until


class DnsServer:
    """Serves `records` on loopback. `one.test` has an address in the additional section."""

    def __init__(self):
        self.records, self.queries, self.rcode = [], [], dns.rcode.NOERROR

    async def serve(self, task_status):
        with trio.socket.socket(type=trio.socket.SOCK_DGRAM) as sock:
            await sock.bind(("127.0.0.1", 0))
            self.address = Address(*sock.getsockname())
            task_status.started()
            while True:
                data, peer = await sock.recvfrom(512)
                self.queries.append(query := dns.message.from_wire(data))
                response = dns.message.make_response(query)
                response.set_rcode(self.rcode)
                if self.records:
                    response.answer = [dns.rrset.from_text(query.question[0].name, 0, "IN", "SRV", *self.records)]
                    response.additional = [dns.rrset.from_text("one.test.", 0, "IN", "A", "127.0.0.1")]
                await sock.sendto(response.to_wire(), peer)


@pytest.fixture
async def server(nursery):
    server = DnsServer()
    await nursery.start(server.serve)
    return server


async def test_srv_targets_in_order_of_priority(server):
    server.records = ["2 1 20 named.test.", "1 1 10 one.test.", "1 1 30 .", "1 1 0 one.test.", "3 1 5 gone.test."]
    assert await addresses(SrvName("seeds.test", server.address)) == ["127.0.0.1:10", "127.0.0.9:20"]
    assert server.queries[0].edns == 0
    assert server.queries[0].payload > 512


@pytest.mark.parametrize(("rcode", "is_absent"), [("NOERROR", True), ("NXDOMAIN", True), ("SERVFAIL", False)])
async def test_srv_failure_differs_from_absence(server, rcode, is_absent):
    server.rcode = dns.rcode.from_text(rcode)
    with pytest.raises(InvalidRequest) as raised:
        await addresses(SrvName("seeds.test", server.address))
    assert isinstance(raised.value, NoSuchName) == is_absent


async def test_file_with_comments_duplicates_and_a_bad_entry(tmp_path):
    (file := tmp_path / "seeds").write_bytes(b"\xef\xbb\xbf# all\r\n127.0.0.2 # b\n\n[::1]:5, 127.0.0.2\n?:x\ngone")
    assert await addresses(file) == ["127.0.0.2:7946", "[::1]:5"]


@pytest.mark.parametrize(
    ("text", "is_absent"),
    [(None, True), ("# none", True), ("gone", True), ("failing:x", False), ("#" * (FILE_BYTES_MAX + 1), False)],
    ids=["missing", "empty", "no such name", "a failure", "too large"],
)
async def test_file_without_seeds(tmp_path, text, is_absent):
    if text is not None:
        (tmp_path / "seeds").write_text(text)
    with pytest.raises(InvalidRequest) as raised:
        await addresses(tmp_path / "seeds")
    assert isinstance(raised.value, NoSuchName) == is_absent


async def test_own_address_survives_an_entry_that_fails(tmp_path):
    (tmp_path / "seeds").write_text(f"{OWN} failing:x")
    assert await addresses(tmp_path / "seeds") == [str(OWN)]


@pytest.mark.parametrize("seed", ["file:", "srv+", "srv+a.test:7946", "srv+a..test", "srv+a.test@", "srv+a.test@dns"])
def test_invalid_source_is_a_configuration_error(seed):
    with pytest.raises(InvalidRequest):
        Config.local(join=[seed])


def test_host_named_file_is_still_a_host():
    assert parse_source("file:7946") is None


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["file", "srv"])
async def test_source_is_read_again_until_it_lists_a_member(tmp_path, server, kind, monkeypatch):
    failed = record_failures(monkeypatch)
    (file := tmp_path / "my seeds").write_text("")
    seed = f"file:{file}" if kind == "file" else f"srv+seeds.test@{server.address}"
    async with open_node(config(tmp_path, "a")) as a, open_node(config(tmp_path, "b", join=[seed])) as b:
        with trio.fail_after(20):
            while not failed:
                await trio.sleep(0.01)
            file.write_text(str(a.address))
            server.records = [f"1 1 {a.address.port} one.test."]
            await Facade(b).cluster.wait_joined(10)
        assert Facade(b).cluster.servers() == (str(b.address),)


@pytest.mark.slow
async def test_join_request_cannot_name_a_source(tmp_path, server, monkeypatch):
    failed = record_failures(monkeypatch)
    file = tmp_path / "seeds"
    seeds = [f"file:{file}", f"srv+seeds.test@{server.address}"]
    async with open_node(config(tmp_path, "a")) as a, open_node(config(tmp_path, "b")) as b:
        file.write_text(str(a.address))
        assert not any(attempt.joined for attempt in await b.join(seeds))
        await b.replace_seeds(seeds)
        await until(lambda: set(failed) == set(seeds), 10)
        assert not b.seeds.joined
        assert not server.queries


async def test_seed_file_is_read_only_as_utf_8(tmp_path):
    file = tmp_path / "seeds"
    file.write_bytes(b'\xef\xbb\xbf127.0.0.2 # caf\xc3\xa9\r\n\xef\xbb\xbf"127.0.0.3"\r\n\r\n')
    assert await addresses(file) == ["127.0.0.2:7946", "127.0.0.3:7946"]
    for encoding in ("utf-16", "latin-1"):
        file.write_text("127.0.0.2 # café\n", encoding)
        with pytest.raises(InvalidRequest, match="save it as UTF-8"):
            await addresses(file)


@pytest.mark.parametrize(
    ("entry", "has_joined", "warns"), [("gone.test", False, True), ("gone.test", True, False), ("a:b:c", True, True)]
)
async def test_a_member_does_not_warn_of_a_retired_name(tmp_path, caplog, entry, has_joined, warns):
    (tmp_path / "seeds").write_text(f"{OWN} {entry}")
    assert await resolve_source(tmp_path / "seeds", resolve, has_joined=has_joined) == [OWN]
    assert any(record.levelname == "WARNING" for record in caplog.records) == warns


@pytest.mark.parametrize("extra", [0, 1])
async def test_seeds_beyond_the_limit_are_reported(tmp_path, caplog, extra):
    """A repeated entry does not count toward the limit."""

    async def resolve_port(entry):
        return [Address("127.0.0.1", int(entry.partition(":")[2]))]

    file = tmp_path / "seeds"
    file.write_text("host:1\n" * 10 + "".join(f"host:{n + 1}\n" for n in range(RESOLVED_MAX + extra)))
    assert len(await resolve_source(file, resolve_port)) == RESOLVED_MAX
    assert caplog.text.count("only the first 4,096") == extra
    assert ["only the first 4,096" in line for line in find_unusable_files([f"file:{file}"])] == [True] * extra
