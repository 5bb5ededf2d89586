"""The types of check that an agent runs against an address, with the keys of each.

The parser of requests and the rules for files both read `NETWORK_TYPES`. A type therefore cannot be parsed without
also being reported when another type overrides it, as HTTP does in `{"HTTP": ..., "TCP": ...}`.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final, NamedTuple

from shoal.protocol.catalog.check import CheckKind
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.fields import Fields


class NetworkType(NamedTuple):
    """A type of check. Its `key`, such as "tcp", selects it and holds its address."""

    kind: CheckKind
    options: tuple[str, ...]
    """The other keys that it reads, in snake_case."""
    read: Callable[[CheckDefinition, Fields], CheckDefinition]
    """Returns the definition with this type's address and options filled in."""

    @property
    def key(self) -> str:
        """The key that selects this type, in snake_case."""
        return self.kind.value


def _read_tls(check: CheckDefinition, fields: Fields) -> CheckDefinition:
    return replace(check, tls_skip_verify=fields.flag("tlsskipverify"), tls_server_name=fields.text("tlsservername"))


def _read_http(check: CheckDefinition, fields: Fields) -> CheckDefinition:
    return replace(
        _read_tls(check, fields),
        http=fields.text("http"),
        headers=tuple(fields.texts_map("header").items()),
        method=fields.text("method") or "GET",
        body=fields.text("body"),
        disable_redirects=fields.flag("disableredirects"),
    )


def _read_tcp(check: CheckDefinition, fields: Fields) -> CheckDefinition:
    uses_tls = fields.flag("tcpusetls")
    if uses_tls:
        check = _read_tls(check, fields)
    return replace(check, tcp=fields.text("tcp"), tcp_use_tls=uses_tls)


def _read_grpc(check: CheckDefinition, fields: Fields) -> CheckDefinition:
    return replace(_read_tls(check, fields), grpc=fields.text("grpc"), grpc_use_tls=fields.flag("grpcusetls"))


TLS_OPTIONS: Final = ("tls_server_name", "tls_skip_verify")
NETWORK_TYPES: Final = (
    NetworkType(CheckKind.HTTP, (*TLS_OPTIONS, "method", "header", "body", "disable_redirects"), _read_http),
    NetworkType(CheckKind.TCP, (*TLS_OPTIONS, "tcp_use_tls"), _read_tcp),
    NetworkType(CheckKind.GRPC, (*TLS_OPTIONS, "grpc_use_tls"), _read_grpc),
)
"""If a request has several of these, the first wins."""
NETWORK_FIELDS: Final = tuple(dict.fromkeys(name for one in NETWORK_TYPES for name in (one.key, *one.options)))
