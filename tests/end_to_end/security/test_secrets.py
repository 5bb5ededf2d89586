"""No response or log line reveals a key or an identity, even with an admin token."""

import json
import os
import socket
import time
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from shoal.node.storage.data_files import KEY_FILE_NAME
from shoal.protocol.swim.keys.key_file import parse_key_file
from shoal.protocol.wire.key_change import derive_key_id
from shoal.simulations.processes.agent_process import AgentProcess
from tests.api.route_table import ARGUMENTS, CONSUL_ROUTES, ROUTES, concrete
from tests.end_to_end.security.secret_search import secrets_of, spellings
from tests.support.consul_cluster import CONSUL
from tests.support.http import connect
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

STREAMS = (
    "/v1/cluster/events?index=0", "/v1/agent/monitor?loglevel=debug", "/v1/cluster/queries", "/v1/cluster/messages",
)  # fmt: skip
"""Responses without an end: they are read during all other requests."""
ENDINGS = {
    ("POST", "/v1/cluster/leave"), ("PUT", "/v1/agent/leave"), ("DELETE", "/v1/peers/self"),
    ("DELETE", "/v1/peers/<path:peer_id>"), ("POST", "/v1/cluster/revocations"), ("PUT", "/v1/agent/reload"),
    ("POST", "/v1/cluster/reload"),
}  # fmt: skip
"""Requests that would end the node or its peer."""
READ_WITHIN_S = 15.0


@dataclass
class Reader:
    """Makes requests to one listener with the admin token, and keeps each byte that it gets."""

    url: str
    token: str
    read: bytearray = field(default_factory=bytearray)
    asked: int = 0

    def ask(self, method: str, target: str, body: object = None) -> int:
        """Make a request; return the status."""
        data = body if isinstance(body, bytes) else None if body is None else json.dumps(body).encode()
        with closing(connect(self.url, READ_WITHIN_S)) as connection:
            connection.request(method, target, data, {"Authorization": f"Bearer {self.token}"})
            answer = connection.getresponse()
            self.read += f"{answer.status} {answer.reason} {answer.getheaders()}\n".encode() + answer.read() + b"\n"
            self.asked += 1
            return answer.status

    def follow(self, target: str) -> socket.socket:
        """Begin to read a response without an end."""
        parts = urlsplit(self.url)
        stream = socket.create_connection((parts.hostname or "", parts.port or 0), timeout=READ_WITHIN_S)
        head = f"GET {target} HTTP/1.1\r\nHost: {parts.netloc}\r\nAuthorization: Bearer {self.token}\r\n\r\n"
        stream.sendall(head.encode())
        first = stream.recv(65_536)
        assert b" 200 " in first.splitlines()[0], first
        self.read += first
        return stream

    def take(self, stream: socket.socket) -> None:
        """Keep what arrived meanwhile."""
        stream.setblocking(False)
        with suppress(BlockingIOError):
            while chunk := stream.recv(65_536):
                self.read += chunk
        stream.close()


def test_keys_and_identities_never_appear_in_responses_or_logs(tmp_path: Path, closed_address: str) -> None:
    options = ("--profile", "local", "--log-level", "debug", *CONSUL)
    n1 = AgentProcess("n1", tmp_path, options)
    n2 = AgentProcess("n2", tmp_path, (*options, "--key-file", str(n1.data_dir / KEY_FILE_NAME)))
    given = os.urandom(32)
    try:
        n1.start()
        first = parse_key_file((n1.data_dir / KEY_FILE_NAME).read_text())
        n2.start(join=[n1.gossip])
        wait_until("they know each other", lambda: n1.sees("n2", "alive") and n2.sees("n1", "alive"))
        readers = [Reader(n1.url, n1.token), Reader(str(n1.listening["consul_http"]), n1.token)]
        followed = [(readers[0], readers[0].follow(STREAMS[0]))] + [(readers[1], readers[1].follow(s)) for s in STREAMS]
        for reader in readers:  # a key that a client sends is not repeated either, whether it is accepted or refused
            for body in ({"key": b64encode(given).decode()}, {"key": b64encode(given).decode()[:-3]}, {}):
                reader.ask("POST", "/v1/cluster/keys", body)
        for reader, routes in zip(readers, (ROUTES, CONSUL_ROUTES), strict=True):
            _use_all(reader, routes, n1, n2, closed_address)
        assert n1.shoal("keys", "list", "--json").returncode == 0
        time.sleep(0.2)  # so that the streams have the events of the last request
        for reader, stream in followed:
            reader.take(stream)
    finally:
        n1.kill()
        n2.kill()
    places = {
        "answers of --http": bytes(readers[0].read), "answers of --consul-http": bytes(readers[1].read),
        **{f"{path.name}": path.read_bytes() for agent in (n1, n2) for path in (agent.log_path, agent.stderr_path)},
    }  # fmt: skip
    assert min(reader.asked for reader in readers) > 40
    assert b"join" in places["answers of --consul-http"]
    secrets = secrets_of(n1) | secrets_of(n2) | {"the key given": given}
    secrets |= {"the first key": first.key_for(first.primary) or b""}
    assert len(set(secrets.values())) >= 7, "two of each node's, the first key, the one given, and that of the rotation"
    taken = f'"id":"{derive_key_id(given).hex()}"'.encode()
    assert taken in readers[0].read, "it was accepted, and is shown by its id"
    for what, secret in secrets.items():
        for spelling in spellings(secret):
            for place, text in places.items():
                assert spelling not in text, f"{what} is in {place}"


def test_search_finds_encoded_secrets() -> None:
    secret = os.urandom(32)
    for before in range(4):
        blob = bytes(before) + secret + b"behind"
        for text in (blob, blob.hex().encode(), b64encode(blob), urlsafe_b64encode(blob), repr(blob).encode()):
            assert any(spelling in text for spelling in spellings(secret))
        assert not any(spelling in b64encode(os.urandom(200)) for spelling in spellings(secret))


def _use_all(
    reader: Reader, routes: Mapping[str, Mapping[str, object]], n1: AgentProcess, n2: AgentProcess, closed: str
) -> None:
    """Request every route with every method, but those that end a node, with valid and invalid arguments."""
    arguments = ARGUMENTS | {"/v1/agent/servers": f"?address={closed}"}
    for method, rule in [(method, rule) for rule, methods in routes.items() for method in methods]:
        is_stream = method == "GET" and any(rule == stream.partition("?")[0] for stream in STREAMS)
        if is_stream or (method, rule) in ENDINGS:
            continue
        segments = (closed, n2.gossip) if rule.startswith("/v1/agent/join/") else ("nobody", "n1", n1.id, n2.id)
        for segment in segments if "<" in rule else ("",):
            target = concrete(rule, segment) + arguments.get(rule, "")
            for body in (None, {}, {"Name": "web", "key": 5}, b"\xff") if method != "GET" else (None,):
                reader.ask(method, target, body)
