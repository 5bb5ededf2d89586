"""Resolves the seeds `file:PATH`, `srv+NAME` and `exec:COMMAND`. Each acts like a single DNS name with many addresses.

They read files, query DNS servers and run programs, so only the node's own configuration may name them, never a join
request or a stored seed.
"""

import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from pathlib import Path

import trio

from shoal.node.cluster.seed_command import run_seed_command
from shoal.node.config.seed_source import SeedCommand, SeedSource, parse_source
from shoal.node.config.text import unquote
from shoal.node.process.regular_file import read_start
from shoal.node.runtime.decoding import EncodingError, decode_text
from shoal.node.runtime.host import prefer_thread
from shoal.node.transport.resolver import RESOLVED_MAX, NoSuchName
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
lazy from shoal.node.transport.srv import lookup_srv  # dnspython takes 60 ms and 4 MiB to import

FILE_BYTES_MAX = 256 * 1_024
"""Also limits the output of a command."""

_log = logging.getLogger("shoal.join")


async def resolve_source(
    source: SeedSource, resolve: Callable[[str], Awaitable[list[Address]]], *, has_joined: bool = False
) -> list[Address]:
    """Read a source and resolve its entries. An entry that fails is logged and skipped.

    To a node that `has_joined`, a name that does not exist is a retired host, and no cause for a warning.

    Raises:
        NoSuchName: the source does not exist or is empty.
        InvalidRequest: it cannot be read, or its entries cannot be resolved.
    """
    if isinstance(source, Path):
        label = str(source)
        entries = await prefer_thread(partial(_read_file, source), abandon_on_cancel=True)
    elif isinstance(source, SeedCommand):
        label = f"the output of {source}"
        entries = _split_entries(await run_seed_command(source, FILE_BYTES_MAX), label)
    else:
        label = source.name
        entries = await lookup_srv(source.name, source.server)
    found: dict[str, list[Address]] = {entry: [] for entry in entries[:RESOLVED_MAX]}
    errors: list[InvalidRequest] = []

    async def resolve_entry(entry: str) -> None:
        try:
            found[entry] = await resolve(entry)
        except InvalidRequest as error:
            errors.append(error)

    async with trio.open_nursery() as nursery:
        for entry in found:
            nursery.start_soon(resolve_entry, entry)
    addresses = list(dict.fromkeys(address for some in found.values() for address in some))
    failures = [error for error in errors if not isinstance(error, NoSuchName)]
    if failures and not addresses:
        raise InvalidRequest(f"{label}: {failures[0]}")
    if not addresses:
        raise NoSuchName(f"{label}: {errors[0]}" if errors else f"{label} lists no seeds")
    if errors:
        level = logging.DEBUG if has_joined and not failures else logging.WARNING
        _log.log(level, "skipped %d of the seeds in %s: %s", len(errors), label, (failures or errors)[0])
    if max(len(entries), len(addresses)) > RESOLVED_MAX:
        _log.warning("%s", _describe_excess(label))
    return addresses[:RESOLVED_MAX]


def _describe_excess(label: str) -> str:
    return f"only the first {RESOLVED_MAX:,} seeds in {label} are used: list fewer, since a node needs only one to join"


def find_unusable_files(seeds: Iterable[str]) -> Iterator[str]:
    """Yield the problem with each seed file that is unreadable or too long. A missing one may not be written yet."""
    for source in map(parse_source, seeds):
        if isinstance(source, Path):
            try:
                if len(_read_file(source)) > RESOLVED_MAX:
                    yield f"join: {_describe_excess(str(source))}"
            except InvalidRequest as error:
                if not isinstance(error, NoSuchName):
                    yield f"join: {error}"


def _read_file(path: Path) -> list[str]:
    """Return the distinct words of a seed file, without comments."""
    try:
        content = read_start(path, FILE_BYTES_MAX + 1)
    except OSError as error:
        kind = NoSuchName if isinstance(error, FileNotFoundError) else InvalidRequest
        raise kind(f"cannot read {path}: {error.strerror}") from None
    if len(content) > FILE_BYTES_MAX:
        raise InvalidRequest(f"{path} is larger than {FILE_BYTES_MAX // 1_024} KiB")
    return _split_entries(content, str(path))


def _split_entries(content: bytes, label: str) -> list[str]:
    try:
        lines = decode_text(content).splitlines()
    except EncodingError as error:
        raise InvalidRequest(f"{label} is {error}") from None
    words = (word for line in lines for word in line.partition("#")[0].replace(",", " ").split())
    entries = filter(None, map(unquote, words))  # also drops the byte order marks of concatenated files
    return list(dict.fromkeys(entries))
