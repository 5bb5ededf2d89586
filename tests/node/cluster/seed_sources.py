"""Helpers for the tests of seed sources."""

from shoal import Config
from shoal.node.cluster.seed_list import resolve_source
from shoal.node.storage.key_file import write_key_file
from shoal.node.transport.resolver import NoSuchName
from shoal.protocol.address import Address, parse_address
from shoal.protocol.error import InvalidRequest

OWN = Address("127.0.0.1", 1)


async def resolve(text):
    if text.startswith("gone"):
        raise NoSuchName(text)
    try:
        return [parse_address(text.replace("named.test.", "127.0.0.9"), 7946)]
    except ValueError as error:
        raise InvalidRequest(str(error)) from None


async def addresses(source):
    return [str(address) for address in await resolve_source(source, resolve)]


def record_failures(monkeypatch):
    """Return a list that gets the seed of each failed attempt."""
    failed = []
    monkeypatch.setattr("shoal.node.cluster.seeds._warn", lambda seed, _: failed.append(seed))
    return failed


def config(tmp_path, name, **settings):
    key_file = tmp_path / "key"
    if not key_file.exists():
        write_key_file(key_file)
    return Config.local(name=name, data_dir=tmp_path / name, bind="127.0.0.1:0", key_file=key_file, **settings)
