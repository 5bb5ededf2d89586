"""Commands escape control characters in responses."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec
import pytest
from click.testing import Result

from shoal.cli import output
from shoal.cli.up_screen import ClusterLines, FinalTable
from shoal.up.watch import ClusterRow
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_1, ID_2, FakeAgent, Reply, listing, member
from tests.shoal.cli.responses import (
    check,
    event,
    evidence,
    instance,
    instances_response,
    service,
    services_response,
    stream,
)

SPITE = (
    "x\n2026-01-01T00:00:00.000Z WARNING member-failed\r\x1b[2J\x07\x7f\x9b31m\u2028\u202e\u2066\u200b"
    "\xa0\u3000\ue000\\"
)
SHOWN = (
    r"x\n2026-01-01T00:00:00.000Z WARNING member-failed\r\x1b[2J\x07\x7f\x9b31m\u2028\u202e\u2066\u200b\xa0\u3000\ue000"
    + "\\\\"
)
COLOUR = re.compile(r"\x1b\[[0-9;]*m")

MEMBERS = listing(
    member(ID_1, "n1", is_local=True, tags={SPITE: SPITE}, version=SPITE),
    member(ID_2, "n2") | {"name": SPITE, "status": SPITE, "address": SPITE, "region": SPITE, "datacenter": SPITE},
)
PEER = {"id": SPITE, "name": SPITE, "public_key": SPITE, "is_local": False, "address": SPITE, SPITE: SPITE}
REVOCATION = {"id": ID_2, "revoked": True, "version": 1, "issuer": SPITE, "at": SPITE}
TOKEN = {"id": SPITE, "name": SPITE, "scopes": [SPITE], "created_at": SPITE, "expires_at": SPITE, "token": SPITE}
LICENSE = {"license_id": SPITE, "identity": SPITE, "issuer": SPITE, "max_nodes": SPITE, "warnings": [SPITE]}
SERVICE = service(SPITE, 0, 0, 1, SPITE)
INSTANCE = instance(ID_1, SPITE, SPITE, check(SPITE, SPITE, SPITE), address=SPITE, id=SPITE, tags=[SPITE])
EVIDENCE = evidence(name=SPITE, address=SPITE, id=SPITE, status=SPITE)
EVIDENCE["entries"] = [
    entry | {"change": SPITE, "status": SPITE, "by": [SPITE], "paths": [SPITE], "text": SPITE}
    for entry in EVIDENCE["entries"]
]

ROUTES: dict[str, Any] = {
    "GET /v1/cluster/members": MEMBERS,
    "GET /v1/cluster/services": services_response(SERVICE),
    "GET /v1/cluster/services/web": instances_response(INSTANCE, service=SPITE),
    "GET /v1/cluster/explain/n2": EVIDENCE,
    "GET /v1/cluster/identity": {SPITE: SPITE, "cluster_id": SPITE},
    "GET /v1/agent/self": {"config": {"NodeName": SPITE}, "stats": {SPITE: {SPITE: [SPITE, {SPITE: SPITE}]}}},
    "GET /v1/agent/health": {SPITE: {"ok": True, "message": SPITE}},
    "GET /v1/peers": [PEER],
    "POST /v1/peers": PEER,
    f"GET /v1/peers/{ID_2}": PEER,
    f"PUT /v1/peers/{ID_2}": PEER,
    f"DELETE /v1/peers/{ID_2}": {SPITE: SPITE},
    "GET /v1/cluster/revocations": {"revocations": [REVOCATION]},
    "POST /v1/cluster/revocations": REVOCATION,
    "POST /v1/cluster/keys/rotate": {"key": SPITE} | {key: [SPITE] for key in ("missing", "away", "left_out", "added")},
    "GET /v1/cluster/keys": {"keys": [{"id": SPITE, "state": SPITE, "shown_count": 1, "member_count": 1}]},
    "POST /v1/cluster/keys": {"id": SPITE},
    "GET /v1/cluster/tokens": {"tokens": [TOKEN]},
    "POST /v1/cluster/tokens": TOKEN,
    "GET /v1/cluster/license": {"license": LICENSE},
    "POST /v1/agent/join": {"num_joined": 0, "error": SPITE},
    "PUT /v1/cluster/tags": {"tags": {SPITE: SPITE}},
    "POST /v1/cluster/leave": {SPITE: SPITE},
}
COMMANDS = (
    "members", "members --detailed", "services", "services web", "explain n2", "info", "health", "peers list",
    "peers add 127.0.0.1:1", f"peers get {ID_2}", f"peers update {ID_2} --name x", f"peers delete {ID_2} --rotate",
    f"peers revoke {ID_2}", "peers revoked", "keys list", "keys add", "token list",
    "token create --name x --scope admin", "license show", "join 127.0.0.1:1", "tags", "tags --set a=b", "leave",
    "force-leave n1", "monitor --count 3",
)  # fmt: skip
SAYING_NOTHING_OF_IT = ("force-leave n1", f"peers revoke {ID_2}", "leave")
"""Commands whose output has none of the agent's text."""


@pytest.fixture(autouse=True)
def _spiteful(agent: FakeAgent) -> None:
    """Return an agent that answers each route with text full of control characters."""
    for route, value in ROUTES.items():
        agent.answer(route, value)
    agent.routes["PUT /v1/agent/force-leave"] = Reply()
    kind = SPITE.replace("\n", "").replace("\r", "")
    data = {"time": SPITE, "name": SPITE, "address": SPITE, "status": SPITE, "incarnation": SPITE, "reason": SPITE}
    spiteful = b"id: 41\nevent: %b\ndata: %b\n\n" % (kind.encode(), msgspec.json.encode(data))
    end = b"id: 42\nevent: end\ndata: %b\n\n" % msgspec.json.encode(data)
    agent.routes["GET /v1/cluster/events"] = stream(spiteful, end, event(43, status=SPITE), holds=True)


def lines_of(text: str) -> Iterator[str]:
    """Return the lines without their colors, after checking that they are printable."""
    for line in COLOUR.sub("", text).removesuffix("\n").split("\n"):
        assert line.isprintable(), ascii(line)
        yield line


def assert_rejected_on_one_line(result: Result) -> None:
    assert (result.exit_code, result.stdout) == (1, "")
    (line,) = lines_of(result.stderr)
    assert line.startswith("shoal: ")


@pytest.mark.slow
@pytest.mark.parametrize("is_terminal", [False, True], ids=["pipe", "terminal"])
@pytest.mark.parametrize("arguments", COMMANDS)
def test_command_escapes_control_characters(
    run: Run, monkeypatch: pytest.MonkeyPatch, arguments: str, is_terminal: bool
) -> None:
    monkeypatch.setattr(output, "is_terminal", lambda: is_terminal)
    monkeypatch.setenv("COLUMNS", "8000")
    if is_terminal:
        monkeypatch.setenv("FORCE_COLOR", "1")
    result = run(*arguments.split())
    shown = [*lines_of(result.stdout), *lines_of(result.stderr)]
    if arguments not in SAYING_NOTHING_OF_IT:
        assert any("member-failed" in line and r"\x1b[2J\x07\x7f\x9b31m\u2028\u202e" in line for line in shown), shown


@pytest.mark.parametrize("arguments", COMMANDS)
def test_json_output_escapes_control_characters_and_round_trips(run: Run, arguments: str) -> None:
    result = run(*arguments.split(), "--json")
    assert any(list(lines_of(result.stdout)))
    list(lines_of(result.stderr))
    if arguments == "peers list":
        assert msgspec.json.decode(result.stdout) == [PEER]


@pytest.mark.slow
@pytest.mark.parametrize("body", [msgspec.json.encode({"error": SPITE, "code": SPITE}), SPITE.encode(), b"\xff\x9b[2J"])
@pytest.mark.parametrize("arguments", COMMANDS)
def test_error_response_is_printed_on_one_line(agent: FakeAgent, run: Run, arguments: str, body: bytes) -> None:
    agent.routes = {route: Reply(500, body) for route in agent.routes}
    assert_rejected_on_one_line(run(*arguments.split()))


INVALID_RESPONSES = (SPITE.encode(), b'"' + SPITE.encode("unicode_escape") + b'"', b"[]", b"{}", b"5")
ACCEPTED = (("peers list", b"[]"), ("leave", b"{}"), (f"peers revoke {ID_2}", b"{}"))
"""A list can be empty, and for the other two commands the status code is the result."""
INVALID_CASES = [
    (arguments, answer)
    for arguments in COMMANDS
    for answer in INVALID_RESPONSES
    if (arguments, answer) not in ACCEPTED and not arguments.startswith("monitor")  # it reconnects when a stream ends
]


@pytest.mark.slow
@pytest.mark.parametrize(("arguments", "answer"), INVALID_CASES)
def test_invalid_response_is_rejected_on_one_line(agent: FakeAgent, run: Run, arguments: str, answer: bytes) -> None:
    agent.routes = {route: Reply(200, answer) for route in agent.routes}
    assert_rejected_on_one_line(run(*arguments.split()))


def rows() -> Sequence[ClusterRow]:
    """Return a row with text that another cluster's node could have sent."""
    return [ClusterRow(SPITE, SPITE, SPITE, SPITE, SPITE, SPITE, 0, responds=True, is_healthy=True)]


def test_up_escapes_control_characters(capsys: pytest.CaptureFixture[str]) -> None:
    ClusterLines().show(rows(), ())
    FinalTable().show_converged(rows())
    shown = list(lines_of(capsys.readouterr().out))[1::2]
    assert shown
    assert all(line.count(SHOWN) >= 6 for line in shown)
