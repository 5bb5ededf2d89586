"""Docker checks: create an exec in the container, start it, and read its exit code."""

import os
from collections.abc import Callable
from math import inf
from typing import Any
from urllib.parse import quote

import msgspec
import trio

from shoal.node.process.inherited import close_in_children
from shoal.node.services.checks.result import CheckResult, Tail, critical, exited, timed_out, timeout_of
from shoal.node.services.checks.secrets import secrets_of
from shoal.node.transport.http.client import HttpClient, encode_request
from shoal.node.transport.http.dial import reason_of
from shoal.node.transport.http.response_head import HttpError
from shoal.protocol.catalog.definition import CheckDefinition

DEFAULT_SOCKET = "/var/run/docker.sock"
_FRAME_HEAD_SIZE = 8
"""The stream (1 byte), three zeros, and the size of what follows (4 bytes, big-endian)."""
RESPONSE_SIZE_MAX = 65_536


class DockerError(Exception):
    """Docker rejected a request, or its response is unusable."""


async def check_docker(definition: CheckDefinition, service_name: str = "") -> CheckResult:
    """Run the check's program once. After a timeout it keeps running, because Docker's API cannot stop an exec."""
    secrets = secrets_of(definition, service_name=service_name)
    try:
        with trio.move_on_after(timeout_of(definition)):
            return await _run(definition, Tail(definition.output_size, secrets))
    except DockerError as error:
        return critical(secrets.mask(str(error)))
    except (OSError, HttpError, trio.BrokenResourceError) as error:
        return critical(f"cannot reach Docker: {reason_of(error)}")
    return timed_out(timeout_of(definition))


async def _run(definition: CheckDefinition, tail: Tail) -> CheckResult:
    options = {"AttachStdout": True, "AttachStderr": True, "Cmd": definition.args}
    id = (await _call(f"/containers/{quote(definition.docker_container, safe='')}/exec", options)).get("Id")
    if not isinstance(id, str) or not id.isalnum():
        raise DockerError("Docker created an exec without an ID")
    await _call(f"/exec/{id}/start", {"Detach": False, "Tty": False}, _Frames(tail).add)
    code = (await _call(f"/exec/{id}/json")).get("ExitCode")
    if type(code) is not int:
        raise DockerError("Docker did not report an exit code")
    return exited(code, tail.text())


async def _call(path: str, body: object = None, on_data: Callable[[bytes], None] | None = None) -> dict[str, Any]:
    """Send a GET, or a POST if there is a body. Return the JSON response, unless `on_data` consumes it."""
    host = os.environ.get("DOCKER_HOST") or "unix://"
    if not host.startswith("unix://"):
        raise DockerError(f"DOCKER_HOST is {host}, but only a Unix socket is supported, as in unix://{DEFAULT_SOCKET}")
    method, data = ("GET", b"") if body is None else ("POST", msgspec.json.encode(body))
    headers = [("Host", "docker"), ("Connection", "close"), ("Content-Type", "application/json")]
    response = bytearray()
    async with await trio.open_unix_socket(host.removeprefix("unix://") or DEFAULT_SOCKET) as stream:
        close_in_children(stream.socket)
        client = HttpClient(stream)
        status = (await client.request(encode_request(method, path, headers, data))).status
        if on_data is not None and status in (101, 200):
            await client.read_body(on_data, inf)
            return {}
        await client.read_body(response.extend, RESPONSE_SIZE_MAX)
    try:
        decoded = msgspec.json.decode(response, type=dict[str, Any])
    except msgspec.DecodeError:
        decoded = {"message": response[:200].decode(errors="replace")}
    if status not in (200, 201):
        raise DockerError(f"Docker responded with {status}: {decoded.get('message', '')}")
    return decoded


class _Frames:
    """Demultiplexes the frames in which Docker sends stdout and stderr."""

    def __init__(self, tail: Tail) -> None:
        self._tail = tail
        self._head = bytearray()
        self._left = 0

    def add(self, data: bytes) -> None:
        """Add received bytes, in pieces of any size."""
        while data:
            if self._left:
                part = data[: self._left]
                self._tail.add(part)
                self._left -= len(part)
            else:
                part = data[: _FRAME_HEAD_SIZE - len(self._head)]
                self._head += part
            data = data[len(part) :]
            if len(self._head) == _FRAME_HEAD_SIZE:
                self._left = int.from_bytes(self._head[4:], "big")
                self._head.clear()
