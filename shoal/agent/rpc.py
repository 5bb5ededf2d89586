"""Starts the listener for Serf's RPC. Imported only if it is enabled."""

import logging
from socket import SOCK_STREAM

import trio

from shoal.agent.activation import NO_SOCKETS, Inherited
from shoal.api.facade import Facade
from shoal.api.serf.server import serve
from shoal.api.serf.session import Shared
from shoal.node.config.config import Config
from shoal.node.config.parse import reported_at
from shoal.node.runtime.endpoint import Endpoint
from shoal.node.runtime.sockets import describe_bind_error, listen_tcp
from shoal.node.storage.credential import locate_secret
from shoal.node.storage.file import decode_secret
from shoal.node.storage.secret_file import parse_secret
from shoal.protocol.address import Address, is_loopback
from shoal.protocol.error import InvalidRequest

_log = logging.getLogger("shoal.rpc")


def read_rpc_secret(config: Config, address: Address) -> bytes:
    """Return the secret that clients must send, as `decode_secret` reads it. It is empty if none is configured.

    Raises:
        InvalidRequest: the file is unusable, or the settings require a secret and there is none.
    """
    path = config.rpc_auth_file
    if path is None:
        if not is_loopback(address.host):
            raise InvalidRequest(
                f"--rpc {address} would let anyone on the network control this node: "
                "use a loopback address, or require a secret with --rpc-auth-file"
            )
        if config.acl:
            raise InvalidRequest("--rpc would bypass --acl: require a secret with --rpc-auth-file")
        return b""
    with reported_at("--rpc-auth-file"):
        secret = parse_secret(locate_secret(path), decode_secret)
    if not secret:
        raise InvalidRequest(f"--rpc-auth-file: {path} is empty: write the secret into it")
    return secret


async def start_rpc(
    nursery: trio.Nursery, facade: Facade, config: Config, address: Address, inherited: Inherited = NO_SOCKETS
) -> Address:
    """Open the listener, and return the address that it is bound to.

    Raises:
        InvalidRequest: as `read_rpc_secret`, or the address cannot be bound.
    """
    shared = Shared(facade, read_rpc_secret(config, address))
    try:
        listening = inherited.endpoints.get((address, SOCK_STREAM)) or Endpoint.of(listen_tcp(address), address)
    except OSError as error:
        raise InvalidRequest(describe_bind_error(error, address, "the RPC server")) from None
    bound = listening.address
    await nursery.start(serve, shared, listening)
    if not is_loopback(bound.host):
        _log.warning("the RPC listener on %s is not encrypted: anyone on the network path can read its secret", bound)
    return bound
