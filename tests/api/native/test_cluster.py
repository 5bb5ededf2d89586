"""The routes of the node: members, evidence, tags and leave."""

import base64
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from shoal.api.facade.metrics import measure
from shoal.node.version import VERSION
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.values.evidence import PathKind, PathResult, PathTried
from shoal.protocol.ulid import format_ulid
from tests.api.http_client import ADMIN, fetch, fetch_app, make_app
from tests.api.memory_node import (
    CLUSTER_ID,
    MemoryNode,
    identity,
    member_id,
)
from tests.api.observe import snapshot


async def test_identity_has_only_what_an_invitation_needs() -> None:
    answer = (await fetch(MemoryNode(), "GET", "/v1/cluster/identity")).json
    assert answer == {
        "peer_id": member_id(1),
        "public_key": base64.b64encode(identity(1).public_key).decode(),
        "license_id": "",
        "cluster_id": format_ulid(CLUSTER_ID),
        "version": VERSION,
        "address": "127.0.0.1:4647",
    }


async def test_members_show_suspicion() -> None:
    """The native list has every status, and the index from which to follow events."""
    view = MemoryNode()
    view.set_status(2, Status.SUSPECT)
    view.node.engine.round_trip_s = {identity(2).id: 0.00125}.get
    answer = (await fetch(view, "GET", "/v1/cluster/members")).json
    assert answer["index"] == view.node.event_log.index
    assert answer["local_id"] == member_id(1)
    assert [member["status"] for member in answer["members"]] == ["alive", "suspect", "alive"]
    assert answer["members"][0]["rtt_s"] is None
    assert answer["members"][1]["rtt_s"] == 0.00125


async def test_members_and_counts_are_always_current() -> None:
    view = MemoryNode()
    app = make_app(view)
    first = (await fetch_app(app, "GET", "/v1/cluster/members")).json
    view.node.engine.context.awareness.apply_delta(3)
    second = (await fetch_app(app, "GET", "/v1/cluster/members?pretty")).json
    assert (first["awareness"], second["awareness"]) == (0, 3)
    assert first["members"] == second["members"]
    view.set_status(3, Status.FAILED)
    assert (await fetch_app(app, "GET", "/v1/cluster/members")).json["members"][2]["status"] == "failed"


@pytest.mark.parametrize(
    ("query", "shown"),
    [
        ("status=failed", ["n3"]),
        ("status=failed&status=suspect", ["n2", "n3"]),
        ("name=n1", ["n1"]),
        ("name=n*", ["n1", "n2", "n3"]),
        ("name=N1", []),
        ("name=n[12]", []),
        ("name=?2&name=n3", ["n2", "n3"]),
        ("tag=role%3Dweb", ["n2"]),
        ("tag=role", ["n2", "n3"]),
        ("tag=role&tag=zone%3Da&pretty", ["n3"]),
        ("tag=role%3D", []),
        ("status=alive&tag=role", []),
    ],
)
async def test_members_are_filtered(query: str, shown: list[str]) -> None:
    """Repeated filters of one kind are ORed, except for tags. Tags and different kinds are ANDed."""
    view = MemoryNode()
    view.change_member(2, tags={"role": "web"})
    view.change_member(3, tags={"role": "db", "zone": "a"})
    view.set_status(2, Status.SUSPECT)
    view.set_status(3, Status.FAILED)
    answer = (await fetch(view, "GET", f"/v1/cluster/members?{query}")).json
    assert [member["name"] for member in answer["members"]] == shown
    assert answer["index"] == view.node.event_log.index


@pytest.mark.parametrize(
    ("query", "sentence"),
    [
        ("stauts=failed", "unknown filter 'stauts': use status, name or tag"),
        ("status=dead", "unknown status 'dead': use one of alive, suspect, failed, left"),
        ("status=", "unknown status '': use one of alive, suspect, failed, left"),
        ("&".join(["name=n1"] * 9 + ["tag=a"] * 8), "too many name and tag filters: 17 (the limit is 16)"),
        ("name=" + "[" * 161, "the name filter is too long: 161 characters (the limit is 160)"),
        ("name=%zz", "invalid percent escape in query parameter name"),
    ],
)
async def test_misspelled_filter_is_rejected(query: str, sentence: str) -> None:
    """Ignoring it would list every member."""
    answer = await fetch(MemoryNode(), "GET", f"/v1/cluster/members?{query}")
    assert (answer.status, answer.json["error"]) == (400, sentence)


@pytest.mark.parametrize("node", ["n2", "n2.global", member_id(2)])
async def test_explain_finds_a_member_by_name_or_id(node: str) -> None:
    view = MemoryNode()
    view.set_status(2, Status.FAILED)
    answer = (await fetch(view, "GET", f"/v1/cluster/explain/{node}")).json
    assert (answer["id"], answer["status"], answer["forgotten"]) == (member_id(2), "failed", 0)
    assert [entry["by"] for entry in answer["entries"] if entry["status"] == "suspect"] == [["n1"]]


async def test_explain_and_metrics_follow_a_watch_connection() -> None:
    """An open connection is reported, and its close becomes evidence that blames nobody."""
    view = MemoryNode()
    engine, now = view.node.engine, view.node.driver.now

    async def observe() -> tuple[Any, list[float]]:
        metrics = [one for one in measure(view.node) if one.name.startswith("shoal_watch_connections")]
        answer = await fetch(view, "GET", "/v1/cluster/explain/n2")
        return answer.json, [sample.value for one in metrics for sample in one.samples]

    engine.watches.handle_timer(now)
    [dial] = [one for one in engine.context.drain() if isinstance(one, Dial) and one.to == identity(2).id]
    answer, values = await observe()
    assert (answer["watched"], values) == (False, [0, 0, 0])

    engine.watches.handle_opened(now, dial.stream, dial.to, None)
    answer, values = await observe()
    assert (answer["watched"], values) == (True, [0, 1, 0])

    engine.watches.handle_closed(now, dial.stream, "reset by a proxy")
    answer, values = await observe()
    assert (answer["watched"], answer["fails_in_s"], values) == (False, None, [0, 0, 1])
    last = answer["entries"][-1]
    assert (last["change"], last["status"], last["by"]) == ("watch-closed", "alive", [])
    assert "reset by a proxy" in last["text"]


@pytest.mark.slow
async def test_restarting_member_is_alive_with_a_deadline() -> None:
    view = MemoryNode()
    view.change_member(2, stop_grace_s=10)
    members = (await fetch(view, "GET", "/v1/cluster/members")).json["members"]
    assert [(one["name"], one["status"]) for one in members if one["restarting_until"]] == [("n2", "alive")]
    answer = (await fetch(view, "GET", "/v1/cluster/explain/n2")).json
    assert (answer["entries"][-1]["change"], answer["fails_in_s"]) == ("restarting", pytest.approx(10))


@pytest.mark.parametrize(("grace", "timeout_s"), [("0s", 0.0), ("0.5s", 0.55), ("1m", 60.5)])
async def test_explain_uses_the_restart_grace(grace: str, timeout_s: float) -> None:
    """The deadline of an exited process and the reason for its failure follow the setting."""
    view = MemoryNode(restart_grace=grace)
    engine, now, id = view.node.engine, view.node.driver.now, identity(2).id
    engine.suspicions.accuse(now, view.node.membership.get(id), (PathTried(PathKind.STREAM, PathResult.REFUSED),))
    answer = (await fetch(view, "GET", "/v1/cluster/explain/n2")).json
    assert answer["fails_in_s"] == pytest.approx(timeout_s)

    view.set_status(2, Status.FAILED)
    answer = (await fetch(view, "GET", "/v1/cluster/explain/n2")).json
    assert answer["fails_in_s"] is None
    assert grace in answer["entries"][-1]["text"]


@pytest.mark.parametrize(("setting", "timeout_s"), [("2s", 2), ("1m", 60)])
async def test_explain_uses_the_host_timeout(setting: str, timeout_s: float) -> None:
    view = MemoryNode(host_timeout=setting)
    member, paths = view.node.membership.get(identity(2).id), (PathTried(PathKind.STREAM, PathResult.SILENCE),)
    view.node.engine.suspicions.accuse(view.node.driver.now, member, paths)
    assert (await fetch(view, "GET", "/v1/cluster/explain/n2")).json["fails_in_s"] == pytest.approx(timeout_s)

    view.set_status(2, Status.FAILED)
    answer = (await fetch(view, "GET", "/v1/cluster/explain/n2")).json
    assert f"host timeout of {setting}" in answer["entries"][-1]["text"]


@pytest.mark.parametrize("node", ["n9", "a/b", "%00", "%ff", "x" * 500, "n2%2F", "..%2F..%2Fetc", "%F0%9F%90%9F"])
async def test_explain_returns_404_for_an_unknown_member(node: str) -> None:
    answer = await fetch(MemoryNode(), "GET", f"/v1/cluster/explain/{node}")
    assert (answer.status, answer.json["code"]) == (404, "NOT_FOUND")
    assert "\n" not in answer.json["error"]


@pytest.mark.parametrize(("query", "stay"), [("", False), ("?stay=true", True), ("?stay=0", False)])
async def test_leave(query: str, stay: bool) -> None:
    """The admin's token makes the node leave; with `stay` the process goes on."""
    view = MemoryNode()
    answer = await fetch(view, "POST", f"/v1/cluster/leave{query}", ADMIN)
    assert answer.json == {"left": True, "stay": stay}
    assert (view.node.is_leaving, view.node.ending.is_set()) == (True, not stay)


async def test_leave_rejects_an_invalid_stay() -> None:
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "POST", "/v1/cluster/leave?stay=perhaps", ADMIN)
    assert answer.status == 400
    assert answer.json == {"error": "stay: 'perhaps' is neither true nor false", "code": "INVALID_REQUEST"}
    assert snapshot(view) == before


async def test_tags_are_set_and_deleted_in_one_request() -> None:
    view = MemoryNode()
    answer = await fetch(view, "PUT", "/v1/cluster/tags", ADMIN, b'{"set": {"zone": "b"}, "delete": ["rack"]}')
    assert answer.json == {"tags": {"zone": "b"}}
    assert view.node.tags() == {"zone": "b"}


async def test_delete_removes_an_override_and_reset_returns_to_the_configured_value() -> None:
    view = MemoryNode()
    view.node.prepare_tags({"role": "web"})()
    await view.node.set_tags({"role": "db"})
    answer = await fetch(view, "PUT", "/v1/cluster/tags", ADMIN, b'{"delete": ["role"]}')
    assert answer.json == {"tags": {}}
    answer = await fetch(view, "PUT", "/v1/cluster/tags", ADMIN, b'{"reset": ["role"]}')
    assert answer.json == {"tags": {"role": "web"}}


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"{",
        b"[]",
        b"null",
        b"\xff\xfe",
        b'{"set": {"a": 1}}',
        b'{"set": null}',
        b'{"delete": "a"}',
        b'{"set": {"a": "\xff"}}',
        b'{"set": {"a": "\\ud800"}}',
        b'{"set": {"a": "1"}, "delete": ["a"]}',
        b'{"set": {"region": "moon"}}',
        b'{"x": ' + b"[" * 100_000 + b"]" * 100_000 + b"}",
        b"[" * 200_000,
    ],
)
async def test_invalid_tags_body_changes_nothing(body: bytes) -> None:
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "PUT", "/v1/cluster/tags", ADMIN, body)
    assert (answer.status, answer.json["code"]) == (400, "INVALID_REQUEST")
    assert snapshot(view) == before


@pytest.mark.parametrize(
    ("body", "sentence"),
    [
        (b"", "the body is empty: expected JSON"),
        (b"{", "the body is not JSON"),
        (b'{"set":{"a":"\\ud800"}}', "the body is not JSON"),
        (b'{"set":{"a":"\xff"}}', "the body is not UTF-8"),
        (
            b'{"set":' + b"[" * 100_000,
            "invalid request body: expected `object`, got `array` - at `$.set`",
        ),
        (b'{"sett":{"a":"b"}}', "invalid request body: object contains unknown field `sett`"),
    ],
)
async def test_tags_errors_do_not_expose_parser_jargon(body: bytes, sentence: str) -> None:
    """Unknown fields are rejected too."""
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "PUT", "/v1/cluster/tags", ADMIN, body)
    assert (answer.status, answer.json["error"]) == (400, sentence)
    assert snapshot(view) == before


async def test_reload_reports_changes_and_required_restarts() -> None:
    """A rejected reload is 422 with the reason."""
    view = MemoryNode()
    view._reload = AsyncMock(
        return_value=SimpleNamespace(
            changes=("service web: removed",), restart=("bind",), overridden_tags={"role": "web"}
        )
    )
    answer = await fetch(view, "POST", "/v1/cluster/reload", ADMIN)
    assert (answer.status, answer.json) == (
        200,
        {"changes": ["service web: removed"], "restart": ["bind"], "overridden_tags": {"role": "web"}},
    )
    view._reload.side_effect = InvalidRequest("log_level: 'loud' is not debug")
    answer = await fetch(view, "POST", "/v1/cluster/reload", ADMIN)
    assert answer.status == 422
    assert answer.json == {"error": "log_level: 'loud' is not debug", "code": "CONFIGURATION_REFUSED"}


async def test_unknown_native_path_returns_a_json_404() -> None:
    answer = await fetch(MemoryNode(), "GET", "/v1/cluster/nothing")
    assert (answer.status, answer.json["code"]) == (404, "NOT_FOUND")
