"""Commands handle extreme numbers and strings in responses without a traceback."""

from math import inf, nan
from typing import Any

import msgspec
import pytest

from shoal.cli.output import SECONDS_MAX, format_duration, format_time
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_1, ID_2, FakeAgent, Reply, listing, member
from tests.shoal.cli.responses import check, evidence, instance, instances_response, service, services_response, stream

DIGITS_MAX = 4_300
"""The maximum digits in a JSON number. Longer numbers are rejected as invalid JSON."""
NUMBERS = (1e300, -1e300, 1e17, -1e17, 5e-324, -0.0, -1, 1 << 64, 10 ** (DIGITS_MAX - 1), -(10**400), 0)
TEXTS = ("9" * 5_000, "n" + "0" * 5_000 + "7", "", "1e999", "nan")

ROUTES: dict[str, Any] = {
    "GET /v1/cluster/members": listing(member(ID_1, "n1", is_local=True, rtt_s=1.5), member(ID_2, "n2")),
    "GET /v1/cluster/services": services_response(service("web", 1, 2, 3, "a")),
    "GET /v1/cluster/services/web": instances_response(instance(ID_1, "n1", "warning", check("a", "warning"))),
    "GET /v1/cluster/explain/n2": evidence(),
    "GET /v1/cluster/identity": {"peer_id": ID_1, "version": 1},
    "GET /v1/agent/self": {"config": {"NodeName": "n1", "DataDir": 5}, "stats": {"a": {"b": 1, "c": [2, {"d": 3}]}}},
    "GET /v1/agent/health": {"client": {"ok": True, "message": 1}},
    "GET /v1/peers": [{"id": ID_1, "name": 1, "address": 2, "is_local": False, "created_at": 3}],
    f"GET /v1/peers/{ID_2}": {"id": ID_1, "name": 1, "created_at": 3},
    "GET /v1/cluster/revocations": {
        "revocations": [{"id": ID_2, "revoked": True, "version": 1, "issuer": "2", "at": "3"}]
    },
    "GET /v1/cluster/keys": {"keys": [{"id": "1", "state": "2", "shown_count": 3, "member_count": 4}]},
    "GET /v1/cluster/tokens": {
        "tokens": [{"id": "1", "name": "2", "scopes": ["3"], "created_at": "4", "expires_at": "5"}]
    },
    "GET /v1/cluster/license": {"license": {"license_id": 1, "max_nodes": 2, "seats_taken": 3, "issued_at": 4}},
    "POST /v1/agent/join": {"num_joined": 1, "num_self": 1, "error": "", "warning": ""},
    "PUT /v1/cluster/tags": {"tags": {"a": "1"}},
    "POST /v1/cluster/keys/rotate": {"key": "1", "missing": ["2"], "away": ["3"], "left_out": ["4"]},
    f"DELETE /v1/peers/{ID_2}": {"deleted": True},
}
COMMANDS = (
    "members", "members --detailed", "services", "services web", "explain n2", "info", "health", "peers list",
    f"peers get {ID_2}", f"peers delete {ID_2} --rotate", "peers revoked", "keys list", "token list", "license show",
    "join 127.0.0.1:1", "tags", "tags --set a=b", "force-leave n1", "monitor --count 1",
)  # fmt: skip
EVENT = {
    "time": "2026-11-21T02:28:23Z",
    "name": "n3",
    "address": "127.0.0.1:7943",
    "status": "failed",
    "incarnation": 7,
}


def put_in(value: Any, extreme: object) -> Any:
    """Return the same response with each number replaced by this number, or each text by this text."""
    if isinstance(value, dict):
        return {key: put_in(part, extreme) for key, part in value.items()}
    if isinstance(value, list | tuple):
        return [put_in(part, extreme) for part in value]
    if isinstance(value, bool) or value is None or isinstance(value, str) is not isinstance(extreme, str):
        return value
    return extreme


@pytest.mark.slow
@pytest.mark.parametrize("extreme", [*NUMBERS, *TEXTS], ids=lambda value: repr(value)[:12])
def test_command_survives_extreme_responses(agent: FakeAgent, run: Run, extreme: object) -> None:
    for route, value in ROUTES.items():
        agent.answer(route, put_in(value, extreme))
    agent.routes["PUT /v1/agent/force-leave"] = Reply()
    event = b"id: 7\nevent: member-failed\ndata: %b\n\n" % msgspec.json.encode(put_in(EVENT, extreme))
    agent.routes["GET /v1/cluster/events"] = stream(event, holds=True)
    for arguments in COMMANDS:
        for option in ((), ("--json",)):
            result = run(*arguments.split(), *option)
            assert result.exit_code in (0, 1), (arguments, result.output[-300:])
            assert result.exit_code == 0 or result.stderr.removesuffix("\n").count("\n") == 0, (
                arguments,
                result.stderr,
            )


@pytest.mark.parametrize(
    "seconds", [-1, -1e300, SECONDS_MAX, 1e300, 10**400, inf, -inf, nan], ids=lambda value: repr(value)[:9]
)
def test_extreme_duration_is_shown_as_unknown(seconds: float) -> None:
    """A duration that is negative, or lasts to the year 10,000, is printed as "-"."""
    assert format_duration(seconds) == "-"
    assert format_duration(SECONDS_MAX - 1) == "2932897 d"


@pytest.mark.parametrize(
    "value", [None, 5, 1e300, nan, "", "yesterday", "1969-12-31T23:59:59Z", "2026-02-30T00:00:00Z"]
)
def test_out_of_range_time_is_shown_as_unknown(value: object) -> None:
    assert format_time(value) == "-"
    assert format_time("9999-12-20T00:00:00Z")[:5] == "9999-"
    assert {format_time(f"2026-11-21T02:28:23.{ms:03d}Z")[-3:] for ms in range(1_000)} == {
        f"{ms:03d}" for ms in range(1_000)
    }
