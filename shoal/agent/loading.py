"""Loads all the code that an agent may run, before it serves.

An upgrade replaces or removes the files under a running agent. A later import would fail, or mix two releases. For
example, the first HTTP check after `pip install --upgrade` would load a module that does not fit the others, and stay
critical until a restart.

So the agent resolves every `lazy` import of its modules, of their libraries and of the standard library, except those
that its configuration rules out. A new `lazy` import is therefore loaded unless somebody lists it here. Code that a
request or a reload can turn on is never ruled out.

tests/end_to_end/agent/test_removed_files.py fails if a serving agent tries to import anything.
"""

import sys
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from types import LazyImportType, ModuleType
from typing import Final

from shoal.agent import libraries
from shoal.agent.libraries import is_within
from shoal.node.config.config import Config
from shoal.node.config.seed_source import SrvName, parse_source

AGENT_PACKAGES: Final = ("shoal.agent", "shoal.api", "shoal.node", "shoal.protocol")
"""The rest of Shoal, such as the command line, has done its part when the agent starts."""
IMPORTED_BY_FUNCTIONS: Final = (
    "encodings.idna",
    "encodings.punycode",
    "encodings.unicode_escape",
    "encodings.utf_8_sig",
    "re2",  # optional; filters of requests, events and queries
)
"""Modules that no `lazy` statement names, because a function or the codec registry imports them."""

_searched: set[str] = set()
"""The modules whose lazy imports have been found. A forked agent would copy their memory by searching them again."""
_unresolved: list[LazyImportType] = []


def load_code(config: Config) -> None:
    """Import whatever an agent with a configuration may run. Call this again if the configuration gains settings.

    A module that cannot be imported is skipped. The code that needs it reports the error, or does without it.
    """
    for name in IMPORTED_BY_FUNCTIONS:
        with suppress(ImportError):
            import_module(name)
    if _has_srv_seeds(config):
        import_module("dns._trio_backend")
    if _has_srv_seeds(config) or _has_recursors(config):
        import_module("dns.rdata").load_all_types()  # otherwise each type of record is imported on first sight
    _resolve_lazy_imports(tuple(_unused_modules(config)))


def _unused_modules(config: Config) -> Iterator[str]:
    """Yield the modules that an agent never runs, given the settings that only a restart can change."""
    yield from libraries.UNUSED
    yield from ("shoal.node.config.advertised", "shoal.node.config.consul.candidates")  # `shoal config import`
    if not config.serves_http:
        yield "shoal.agent.http"
    if config.consul_http is None:
        yield "shoal.api.consul"
    if config.http_server != "hypercorn":
        yield "shoal.api.http.server.hypercorn_connection"
    if config.rpc is None:
        yield "shoal.agent.rpc"
    if config.dns is None:
        yield "shoal.agent.dns"
    if not _has_recursors(config):
        yield from ("shoal.api.dns.chain", "shoal.api.dns.forwarder")
    if not _has_srv_seeds(config):
        yield "shoal.node.transport.srv"
    if config.discover is None:
        yield "shoal.node.transport.mdns"
    if not config.has_ca:
        yield from ("cryptography", "shoal.node.tls.renewal", "shoal.node.tls.signer", "shoal.node.tls.x509")


def _has_recursors(config: Config) -> bool:
    return config.dns is not None and bool(config.dns_recursors)


def _has_srv_seeds(config: Config) -> bool:
    return any(isinstance(parse_source(seed), SrvName) for seed in config.join)


def _resolve_lazy_imports(unused: tuple[str, ...]) -> None:
    """Resolve the lazy imports of the loaded modules, then those of the modules that this has loaded, and so on."""
    while True:
        _unresolved.extend(_find_lazy_imports())
        wanted = [lazy for lazy in _unresolved if not is_within(_target(lazy), unused)]
        if not wanted:
            return
        _unresolved[:] = [lazy for lazy in _unresolved if is_within(_target(lazy), unused)]
        for lazy in wanted:
            with suppress(ImportError):
                lazy.resolve()


def _find_lazy_imports() -> Iterator[LazyImportType]:
    """Yield the unresolved imports of the modules that have not been searched yet."""
    for name in sorted(sys.modules.keys() - _searched):
        _searched.add(name)
        module = sys.modules.get(name)
        is_other_program = is_within(name, ("shoal",)) and not is_within(name, AGENT_PACKAGES)
        # Reading the namespace of an object that only poses as a module, as cffi's do, creates all of its attributes.
        if type(module) is ModuleType and not is_other_program:
            yield from [value for value in vars(module).values() if type(value) is LazyImportType]


def _target(lazy: LazyImportType) -> str:
    """Return the dotted name that a lazy import stands for. Only its text has it: `<lazy_import 'a.b.c'>`."""
    return repr(lazy).split("'")[1]
