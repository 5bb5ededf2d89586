"""Checks that run a program in a Docker container: create an exec, start it, then read its exit code."""

import os
from collections.abc import Callable
from typing import Any
from urllib.parse import quote

import msgspec
import trio

from shoal.node.process.inherited import close_in_children
from shoal.node.services.checks.exchange import Ask, HttpExchange
from shoal.node.services.checks.response_head import NoHttp
from shoal.node.services.checks.result import CheckResult, Tail, critical, exit_status, reason_of, show_duration
from shoal.node.services.checks.script import program_timeout_s
from shoal.protocol.catalog.definition import CheckDefinition

DEFAULT_SOCKET = "/var/run/docker.sock"
SOCKET_VARIABLE = "DOCKER_HOST"
_UNIX = "unix://"
_FRAME_HEAD_SIZE = 8
"""The stream (1 byte), three zeros, and the size of what follows (4 bytes, big-endian)."""
ANSWER_SIZE_MAX = 65_536


class DockerRefused(Exception):
    """Docker refused a request. The text is one sentence."""


async def check_docker(definition: CheckDefinition) -> CheckResult:
    """Run the check's program in its container once: exit code 0 passing, 1 warning, else critical.

    A program that exceeds its time goes on in its container: Docker's API cannot end it.
    """
    timeout_s = program_timeout_s(definition)
    try:
        with trio.fail_after(timeout_s):
            return await _run(definition)
    except trio.TooSlowError:
        return critical(f"Timed out ({show_duration(timeout_s)}) running check")
    except DockerRefused as error:
        return critical(str(error))
    except (OSError, NoHttp, trio.BrokenResourceError) as error:
        return critical(f"Docker cannot be asked: {reason_of(error)}")


async def _run(definition: CheckDefinition) -> CheckResult:
    container = quote(definition.docker_container, safe="")
    wanted = {"AttachStdout": True, "AttachStderr": True, "Cmd": list(definition.args)}
    made = await _call("POST", f"/containers/{container}/exec", wanted, (201,))
    id = made.get("Id")
    if not isinstance(id, str) or not id.isalnum():
        raise DockerRefused("Docker made an exec without an id")
    tail = Tail(definition.output_size)
    frames = _Frames(tail)
    await _talk("POST", f"/exec/{id}/start", {"Detach": False, "Tty": False}, (200, 101), frames.add, float("inf"))
    found = await _call("GET", f"/exec/{id}/json", None, (200,))
    code = found.get("ExitCode")
    if type(code) is not int:
        raise DockerRefused("Docker does not tell the exit code")
    return CheckResult(exit_status(code), tail.text())


async def _call(method: str, path: str, body: object, wanted: tuple[int, ...]) -> dict[str, Any]:
    """Return the JSON object that Docker answers.

    Raises:
        DockerRefused: another status, or another kind of body.
    """
    answer = bytearray()
    await _talk(method, path, body, wanted, answer.extend, ANSWER_SIZE_MAX)
    try:
        return msgspec.json.decode(answer, type=dict[str, Any])
    except msgspec.DecodeError:
        raise DockerRefused("what Docker answered is no JSON object") from None


async def _talk(
    method: str,
    path: str,
    body: object,
    wanted: tuple[int, ...],
    take_body: Callable[[bytes], None],
    received_max: float,
) -> None:
    data = b"" if body is None else msgspec.json.encode(body)
    headers = [("Host", "docker"), ("Connection", "close")]
    if data:
        headers += [("Content-Type", "application/json"), ("Content-Length", str(len(data)))]
    exchange = HttpExchange(Ask(method, path.encode(), headers, data))
    received = bytearray()

    def take(part: bytes) -> None:
        if exchange.reply.status in wanted:
            take_body(part)
        else:
            received.extend(part[: ANSWER_SIZE_MAX - len(received)])

    stream = await trio.open_unix_socket(_socket_path())
    close_in_children(stream.socket)
    try:
        await exchange.run(stream, take, received_max=received_max)
    finally:
        await trio.aclose_forcefully(stream)
    if exchange.reply.status not in wanted:
        raise DockerRefused(f"Docker answered {exchange.reply.status}: {_message(bytes(received))}")


def _socket_path() -> str:
    """Return the path of Docker's socket.

    Raises:
        DockerRefused: `DOCKER_HOST` is no Unix socket.
    """
    host = os.environ.get(SOCKET_VARIABLE, "")
    if host and not host.startswith(_UNIX):
        raise DockerRefused(
            f"{SOCKET_VARIABLE} is {host}: only a Unix socket is spoken to, as in unix://{DEFAULT_SOCKET}"
        )
    return host.removeprefix(_UNIX) or DEFAULT_SOCKET


def _message(answer: bytes) -> str:
    try:
        return str(msgspec.json.decode(answer, type=dict[str, Any]).get("message", ""))
    except msgspec.DecodeError:
        return answer[:200].decode(errors="replace")


class _Frames:
    """Splits the frames in which Docker sends the two outputs of a program."""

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
                data = data[len(part) :]
                continue
            missing = _FRAME_HEAD_SIZE - len(self._head)
            self._head += data[:missing]
            data = data[missing:]
            if len(self._head) == _FRAME_HEAD_SIZE:
                self._left = int.from_bytes(self._head[4:], "big")
                self._head.clear()
