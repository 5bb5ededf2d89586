"""A service with TLS that passes an HTTP, TCP or gRPC check."""

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import trio

from shoal.protocol.catalog.definition import CheckDefinition
from tests.node.services.checks import grpc_server, sample

KINDS = ("http", "tcp", "grpc")


@dataclass
class TlsService:
    """The port of a service, and what it saw in each handshake."""

    kind: str
    context: ssl.SSLContext
    port: int = 0
    server_names: list[str | None] = field(default_factory=list)
    clients: list[str] = field(default_factory=list)
    """The common names of the client certificates."""

    def check(self, host: str = "127.0.0.1", **fields: object) -> CheckDefinition:
        """Return a check of the service."""
        address = f"{host}:{self.port}"
        if self.kind == "http":
            return sample.definition(http=f"https://{address}/", **fields)
        return sample.definition(**{self.kind: address, f"{self.kind}_use_tls": True}, **fields)


@asynccontextmanager
async def serving_tls(kind: str, files: tuple[Path, Path], client_ca: Path | None = None) -> AsyncIterator[TlsService]:
    """Serve a certificate on loopback. With `client_ca`, require a client certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    service = TlsService(kind, context)
    context.load_cert_chain(*files)
    context.set_groups("X25519:P-256")  # a system that prefers another group would ask for a second ClientHello
    context.sni_callback = lambda _socket, name, _context: service.server_names.append(name)
    if kind == "tcp":  # in TLS 1.3, the client's handshake ends before the server has checked its certificate
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    if client_ca is not None:
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(client_ca)

    async def serve(tcp: trio.SocketStream) -> None:
        stream = trio.SSLStream(tcp, context, server_side=True, https_compatible=True)
        await stream.do_handshake()
        if client := stream.getpeercert():
            service.clients.append(client["subject"][0][0][1])
        if kind == "grpc":
            await grpc_server.Server(grpc_server.HEAD, grpc_server.SERVING, grpc_server.OK).serve(stream)
        elif await sample.read_request(stream, sample.Server()):
            await stream.send_all(b"HTTP/1.1 204 No Content\r\n\r\n")

    async with grpc_server.serving(serve) as service.port:
        yield service
