"""`shoal peers`: listing, finding, naming, revoking and reinstating peers."""

import json
import time
from typing import Any

import pytest

from shoal.cli import peer_lookup
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_1, ID_2, ID_3, Asked, FakeAgent, Reply, listing, member, moment
from tests.shoal.cli.responses import revocation

PEERS = "/v1/peers"
MEMBERS = "/v1/cluster/members"
REVOCATIONS = "/v1/cluster/revocations"
ROTATE = "/v1/cluster/keys/rotate"


def peer(id: str, member: str, **changes: Any) -> dict[str, Any]:
    """Return a peer as in the agent's response."""
    return {
        "id": id, "name": member, "public_key": "AAAA", "is_local": False, "address": f"127.0.0.1:794{member[-1]}",
        "created_at": "2026-11-21T02:28:23Z",
    } | changes  # fmt: skip


# --- listing ----------------------------------------------------------------------------------------


def test_peers_list_shows_a_table(agent: FakeAgent, run: Run) -> None:
    rows = [peer(ID_1, "n1", is_local=True), peer(ID_2, "n2", name="evil\x1b[2J")]
    agent.answer(f"GET {PEERS}", rows)
    plain = run("peers", "list")
    assert plain.exit_code == 0
    head, first, second = plain.stdout.splitlines()
    assert head.split() == ["Name", "Id", "Address", "Local", "Created"]
    assert first.split() == ["n1", ID_1, "127.0.0.1:7941", "yes", "2026-11-21T02:28:23Z"]
    assert second.startswith(r"evil\x1b[2J")
    assert json.loads(run("peers", "list", "--json").stdout) == rows
    assert agent.last().params == []


@pytest.mark.parametrize(("flag", "sent"), [("--local", "true"), ("--remote", "false")])
def test_peers_list_filters(agent: FakeAgent, run: Run, flag: str, sent: str) -> None:
    agent.answer(f"GET {PEERS}", [])
    assert run("peers", "list", flag).exit_code == 0
    assert agent.last().params == [("is_local", sent)]


def test_peers_get_shows_all_fields_or_an_error(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"GET {PEERS}/{ID_2}", peer(ID_2, "n2"))
    plain = run("peers", "get", ID_2)
    assert {"n2", ID_2, "no", "AAAA", "127.0.0.1:7942"} <= set(plain.stdout.split())
    assert json.loads(run("peers", "get", ID_2, "--json").stdout) == peer(ID_2, "n2")
    agent.answer(f"GET {PEERS}/{ID_3}", {"error": "there is no peer of this id", "code": "NOT_FOUND"}, 404)
    missing = run("peers", "get", ID_3)
    assert (missing.exit_code, missing.stdout) == (1, "")
    assert "there is no peer of this id" in missing.stderr


@pytest.mark.parametrize("command", ["revoke", "reinstate"])
@pytest.mark.parametrize("id", ["self", "n2", "../cluster/leave", "?x", "%2F", "", ID_2[:-1], f"{ID_2}/"])
def test_revoke_and_reinstate_accept_only_ids(agent: FakeAgent, run: Run, command: str, id: str) -> None:
    result = run("peers", command, id)
    assert (result.exit_code, result.stdout) == (2, "")
    assert "not a peer ID" in result.stderr
    assert agent.asked == []


@pytest.mark.parametrize(
    "command", [("get",), ("update", "--name", "x"), ("delete",), ("delete", "--rotate")], ids=" ".join
)
@pytest.mark.parametrize("name", ["self", "../cluster/leave", "?x", "%2F", "", ID_2[:-1], f"{ID_2}/"])
def test_peers_unknown_name_changes_nothing(agent: FakeAgent, run: Run, command: tuple[str, ...], name: str) -> None:
    """An unknown name is never sent as a path: `/v1/peers/self` would make the agent leave."""
    _listing(agent, member(ID_2, "n2"))
    result = run("peers", *command, name)
    assert (result.exit_code, result.stdout) == (1, "")
    assert result.stderr.startswith(f"shoal: no member is named {name!r}: `shoal members` lists them")
    assert {(asked.method, asked.path) for asked in agent.asked} == {("GET", MEMBERS), ("GET", PEERS)}


# --- names ------------------------------------------------------------------------------------------


def _listing(agent: FakeAgent, *members: dict[str, Any], events: str = "", shown: dict[str, str] | None = None) -> None:
    """Set the agent's members, and as peers those that have not left; `shown` has the peers' display names."""
    agent.answer(f"GET {MEMBERS}", listing(*members))
    alive = [row for row in members if row["status"] != "left"]
    agent.answer(f"GET {PEERS}", [peer(row["id"], row["name"], name=(shown or {}).get(row["id"], row["name"]))
                                  for row in alive])  # fmt: skip
    end = "id: 1\n\n"
    agent.routes["GET /v1/cluster/events"] = Reply(
        200, f"retry: 2000\nid: 0\n\n{events}{end}".encode(), "text/event-stream"
    )


def test_peers_are_found_by_member_name_and_by_display_name(agent: FakeAgent, run: Run) -> None:
    _listing(agent, member(ID_1, "n1", is_local=True), member(ID_2, "n2"), shown={ID_2: "Rack 3"})
    agent.answer(f"GET {PEERS}/{ID_2}", peer(ID_2, "n2"))
    agent.answer(f"PUT {PEERS}/{ID_2}", peer(ID_2, "n2"))
    for name in ("n2", "n2.global", "Rack 3"):
        assert ID_2 in run("peers", "get", name).stdout
        assert run("peers", "update", name, "--name", "x").exit_code == 0


@pytest.mark.parametrize("name", ["n2", "n2.global", ID_2])
def test_peers_delete_revokes_a_member_that_has_left(agent: FakeAgent, run: Run, name: str) -> None:
    _listing(agent, member(ID_1, "n1", is_local=True), member(ID_2, "n2", "left"))
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"error": "there is no peer of this id", "code": "NOT_FOUND"}, 404)
    agent.answer(f"POST {REVOCATIONS}", revocation(ID_2))
    result = run("peers", "delete", name, "--yes", ID_2)
    assert (result.exit_code, result.stdout) == (0, f"{ID_2} is revoked\n")
    assert (agent.last().method, agent.last().path) == ("POST", REVOCATIONS)


def test_peers_get_says_that_a_member_has_left(agent: FakeAgent, run: Run) -> None:
    _listing(agent, member(ID_2, "n2", "left"))
    assert "n2 has left" in run("peers", "get", "n2").stderr


def test_display_name_wins_over_a_name_with_its_region(agent: FakeAgent, run: Run) -> None:
    _listing(agent, member(ID_2, "n2"), member(ID_3, "n3"), shown={ID_3: "n2.global"})
    agent.answer(f"GET {PEERS}/{ID_3}", peer(ID_3, "n3"))
    assert ID_3 in run("peers", "get", "n2.global").stdout


def test_peers_delete_rejects_a_name_that_changed_hands_even_with_its_region(agent: FakeAgent, run: Run) -> None:
    former = member(ID_3, "n2", "left", changed_at=moment(time.time())) | {"name": f"n2~{ID_3[-4:]}"}
    _listing(agent, member(ID_2, "n2"), former)
    result = run("peers", "delete", "n2.global", "--yes", ID_2)
    assert result.exit_code == 1
    assert ID_3 in result.stderr
    assert {asked.method for asked in agent.asked} == {"GET"}


def test_peers_delete_accepts_a_name_that_changed_hands_with_its_suffix(agent: FakeAgent, run: Run) -> None:
    former = member(ID_3, "n2", "left", changed_at=moment(time.time())) | {"name": f"n2~{ID_3[-4:]}"}
    _listing(agent, member(ID_2, "n2"), former)
    agent.routes[f"DELETE {PEERS}/{ID_2}"] = Reply(204)
    run("peers", "delete", f"n2~{ID_2[-4:]}", "--yes", ID_2, "--keep-key")
    assert agent.last().method == "DELETE"


def test_ambiguous_peer_name_requires_an_id(agent: FakeAgent, run: Run) -> None:
    _listing(agent, member(ID_2, "n2"), member(ID_3, "n3"), shown={ID_3: "n2"})
    result = run("peers", "get", "n2")
    assert result.exit_code == 1
    assert f"2 peers are named 'n2': pass an ID ({ID_2} at 127.0.0.1:7942, {ID_3} at 127.0.0.1:7943)" in result.stderr


def test_peers_delete_by_name_requires_yes_with_the_id_in_scripts(agent: FakeAgent, run: Run) -> None:
    _listing(agent, member(ID_1, "n1"), member(ID_2, "n2"))
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"deleted": True})
    for arguments, sentence in {
        (): f"n2 is {ID_2} at 127.0.0.1:7942: confirm it with --yes {ID_2}",
        ("--yes", ID_3): f"n2 is {ID_2} at 127.0.0.1:7942, not {ID_3}: nothing was done",
    }.items():
        refused = run("peers", "delete", "n2", *arguments)
        assert (refused.exit_code, refused.stderr) == (1, f"shoal: {sentence}\n")
    assert {asked.method for asked in agent.asked} == {"GET"}
    assert run("peers", "delete", "n2", "--yes", ID_2.lower(), "--keep-key").stdout == f"{ID_2} is revoked\n"
    assert run("peers", "delete", ID_2, "--yes", ID_3).exit_code == 1


@pytest.mark.parametrize(("typed", "code"), [("y\n", 0), ("n\n", 1), ("\n", 1)])
def test_peers_delete_by_name_prompts_on_a_terminal(
    agent: FakeAgent, run: Run, monkeypatch: pytest.MonkeyPatch, typed: str, code: int
) -> None:
    _listing(agent, member(ID_2, "n2"))
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"deleted": True})
    monkeypatch.setattr(peer_lookup, "_is_interactive", lambda: True)
    result = run("peers", "delete", "n2", "--keep-key", typed=typed)
    assert result.exit_code == code
    assert f"n2 is {ID_2} at 127.0.0.1:7942\nRevoke it? [y/N]: " in result.stderr
    assert ("nothing was done" in result.stderr) is bool(code)
    assert any(asked.method == "DELETE" for asked in agent.asked) is not bool(code)


def test_peers_delete_rejects_a_name_reused_within_a_day(agent: FakeAgent, run: Run) -> None:
    """This holds even if the previous owner is no longer listed."""
    hour_ago = time.time() - 3_600
    event = f'id: 1\nevent: member-leave\ndata: {{"id": "{ID_3}", "name": "n2", "time": "{moment(hour_ago)}"}}\n\n'
    sentence = f"shoal: n2 referred to {ID_3} until 1 h ago and now refers to {ID_2}: pass an ID instead\n"
    for former, events in (([member(ID_3, "n2~8X41", "left", changed_at=moment(hour_ago))], ""), ([], event)):
        _listing(agent, member(ID_2, "n2"), *former, events=events)
        result = run("peers", "delete", "n2", "--yes", ID_2)
        assert (result.exit_code, result.stderr) == (1, sentence)
    _listing(agent, member(ID_2, "n2"), member(ID_3, "n2~8X41", "left", changed_at=moment(hour_ago - 86_400)))
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"deleted": True})
    assert run("peers", "delete", "n2", "--yes", ID_2, "--keep-key").exit_code == 0


def test_invalid_peer_id_in_a_response_is_never_used_in_a_path(agent: FakeAgent, run: Run) -> None:
    """A response whose peer has the id `self` is rejected, as its path would make the agent leave."""
    _listing(agent, member("self", "n2"))
    result = run("peers", "delete", "n2", "--yes", "self")
    assert "is this a Shoal agent?" in result.stderr
    assert {asked.method for asked in agent.asked} == {"GET"}


def test_deleting_the_local_peer_suggests_remove_self(agent: FakeAgent, run: Run) -> None:
    _listing(agent, member(ID_1, "n1", is_local=True))
    sentence = "this is the local peer: use DELETE /v1/peers/self"
    agent.answer(f"DELETE {PEERS}/{ID_1}", {"error": sentence, "code": "CANNOT_DELETE_LOCAL"}, 422)
    assert "this is the local peer: use `shoal peers remove-self`" in run("peers", "delete", ID_1).stderr


# --- adding, naming, leaving ------------------------------------------------------------------------


def test_peers_add_shows_the_new_peer(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"POST {PEERS}", peer(ID_2, "n2"), 201)
    result = run("peers", "add", "10.0.0.2:7946")
    assert (result.exit_code, ID_2 in result.stdout) == (0, True)
    assert agent.last().body == {"address": "10.0.0.2:7946"}


def test_adding_an_existing_member_succeeds(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"POST {PEERS}", {"error": "it is in the cluster already", "code": "ALREADY_EXISTS"}, 409)
    plain, as_json = run("peers", "add", "10.0.0.2:7946"), run("peers", "add", "10.0.0.2:7946", "--json")
    assert (plain.exit_code, plain.stdout) == (0, "10.0.0.2:7946 is already in the cluster\n")
    assert json.loads(as_json.stdout) == {"already": True}


def test_peers_add_by_an_agent_that_left_is_an_error(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"POST {PEERS}", {"error": "this node has left the cluster", "code": "NOT_ACTIVE"}, 409)
    result = run("peers", "add", "10.0.0.2:7946")
    assert (result.exit_code, result.stdout) == (1, "")
    assert "this node has left the cluster" in result.stderr


def test_peers_add_that_fails_prints_the_reason(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"POST {PEERS}", {"error": "10.0.0.2:7946: connection refused", "code": "HANDSHAKE_FAILED"}, 422)
    result = run("peers", "add", "10.0.0.2:7946")
    assert (result.exit_code, result.stdout) == (1, "")
    assert "connection refused" in result.stderr


@pytest.mark.parametrize("name", ["Rack 3", ""])
def test_peers_update_sets_and_clears_the_display_name(agent: FakeAgent, run: Run, name: str) -> None:
    agent.answer(f"PUT {PEERS}/{ID_2}", peer(ID_2, "n2", name=name))
    assert run("peers", "update", ID_2, "--name", name).exit_code == 0
    assert agent.last().body == {"name": name}


def test_peers_update_needs_a_name(agent: FakeAgent, run: Run) -> None:
    assert run("peers", "update", ID_2).exit_code == 2
    assert agent.asked == []


def test_peers_remove_self_explains_how_to_rejoin(agent: FakeAgent, run: Run) -> None:
    answer = {"peer_id": ID_1, "version": 7, "is_active": False, "deactivated_at": "2026-11-21T02:28:23Z"}
    agent.answer(f"DELETE {PEERS}/self", answer)
    assert "`shoal join ADDRESS`" in run("peers", "remove-self").stdout
    assert json.loads(run("peers", "remove-self", "--json").stdout) == answer


# --- revoking ---------------------------------------------------------------------------------------


def _changes(agent: FakeAgent) -> list[str]:
    return [asked.path for asked in agent.asked if asked.method != "GET"]


LIVE = {
    "alive": member(ID_2, "n2"),
    "suspect": member(ID_2, "n2", "suspect"),
    "restarting": member(ID_2, "n2", "suspect", restarting_until=moment(1_700_000_060)),
}


@pytest.mark.parametrize("state", LIVE)
@pytest.mark.parametrize(
    "words", [("delete", ID_2), ("delete", ID_2.lower()), ("delete", "n2", "--yes", ID_2), ("revoke", ID_2)]
)
def test_script_must_choose_what_becomes_of_the_key(
    agent: FakeAgent, run: Run, state: str, words: tuple[str, ...]
) -> None:
    _listing(agent, LIVE[state])
    result = run("peers", *words)
    assert (result.exit_code, result.stdout, _changes(agent)) == (1, "", [])
    assert "--rotate" in result.stderr
    assert "--keep-key" in result.stderr


def test_peer_may_be_live_if_the_members_cannot_be_read(agent: FakeAgent, run: Run) -> None:
    result = run("peers", "delete", ID_2)
    assert (result.exit_code, _changes(agent)) == (1, [])
    assert "--keep-key" in result.stderr


@pytest.mark.parametrize(
    ("options", "typed", "changes"),
    [
        ((), "y\n", [f"{PEERS}/{ID_2}", ROTATE]),
        ((), "n\n", [f"{PEERS}/{ID_2}"]),
        ((), "\ny\n", [f"{PEERS}/{ID_2}", ROTATE]),  # neither choice is the default
        (("--yes", ID_2), "y\n", []),
        (("--rotate", "--keep-key"), "y\n", []),
    ],
)
def test_terminal_is_asked_what_becomes_of_the_key(
    agent: FakeAgent,
    run: Run,
    monkeypatch: pytest.MonkeyPatch,
    options: tuple[str, ...],
    typed: str,
    changes: list[str],
) -> None:
    _listing(agent, member(ID_2, "n2"))
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"deleted": True})
    agent.answer(f"POST {ROTATE}", {"key": "0a0b0c0d"})
    monkeypatch.setattr(peer_lookup, "_is_interactive", lambda: True)
    result = run("peers", "delete", ID_2, *options, typed=typed)
    assert (result.exit_code == 0, _changes(agent)) == (bool(changes), changes)


@pytest.mark.parametrize("command", ["delete", "revoke"])
@pytest.mark.parametrize("listed", [[], [member(ID_2, "n2", "failed")]], ids=["unlisted", "failed"])
def test_peer_that_is_down_needs_no_choice(
    agent: FakeAgent, run: Run, command: str, listed: list[dict[str, Any]]
) -> None:
    _listing(agent, member(ID_3, "n3"), *listed)
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"deleted": True})
    agent.answer(f"POST {REVOCATIONS}", revocation(ID_2))
    result = run("peers", command, ID_2)
    assert (result.exit_code, len(_changes(agent))) == (0, 1)
    assert "under a new ID" in result.stderr


def test_keep_key_changes_no_key_and_says_what_the_host_can_do(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"deleted": True})
    plain = run("peers", "delete", ID_2, "--keep-key")
    assert plain.stdout == f"{ID_2} is revoked\n"
    assert "under a new ID" in plain.stderr
    assert f"shoal peers delete {ID_2} --rotate" in plain.stderr
    assert json.loads(run("peers", "delete", ID_2, "--keep-key", "--json").stdout) == {"deleted": True}
    requests = {(asked.method, asked.path) for asked in agent.asked}
    assert requests == {("GET", MEMBERS), ("DELETE", f"{PEERS}/{ID_2}")}


def test_peers_delete_rotates_the_key_afterwards(agent: FakeAgent, run: Run) -> None:
    """With --rotate the key is replaced after the revocation, and members without the new key are listed."""
    done = {"key": "0a0b0c0d", "retired": ["01020304"], "added": [], "missing": ["n6"], "away": ["n7", "n8"]}
    agent.answer(f"GET {MEMBERS}", {"index": 1, "members": []})
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"deleted": True})
    agent.answer(f"POST {ROTATE}", done | {"left_out": ["n9"]})
    plain = run("peers", "delete", ID_2, "--rotate")
    first, second, *others, last = plain.stdout.splitlines()
    assert last.startswith("join tokens from before the revocation are revoked")
    assert first == f"{ID_2} is revoked"
    assert second == "the cluster key is now 0a0b0c0d; new nodes need a join token or a member's `cluster.key`"
    assert [line.rpartition(": ")[2] for line in others] == ["n6", "n7, n8", "n9"]
    assert [asked.method for asked in agent.asked] == ["GET", "DELETE", "POST"]
    as_json = run("peers", "delete", ID_2, "--rotate", "--json")
    assert json.loads(as_json.stdout) == {"deleted": True, **done, "left_out": ["n9"]}


def test_peers_delete_revokes_every_peer_on_a_full_disk(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"GET {MEMBERS}", {"index": 1, "members": []})
    for route in (f"DELETE {PEERS}/{ID_2}", f"POST {REVOCATIONS}"):
        agent.answer(route, {"code": "NOT_STORED", "error": "not saved yet"}, status=500)
    result = run("peers", "delete", ID_2, "--rotate", "--without", ID_3)
    assert result.exit_code == 1
    assert result.stderr.count("not saved yet") == 2
    assert "key was not replaced" in result.stderr


def came(id: str, member: str, first_seen: float, created_at: int = 5, **changes: Any) -> dict[str, Any]:
    """Return a member with the times that show who joined first."""
    row = {"id": id, "name": member, "status": "alive", "is_local": False}
    return row | {"first_seen_at": moment(first_seen), "created_at": moment(created_at)} | changes


def test_peers_delete_lists_members_that_joined_later(agent: FakeAgent, run: Run) -> None:
    """An agent that is younger than both members compares the timestamps in their IDs."""
    known = [
        came(ID_1, "n1", 50.0, is_local=True),
        came(ID_2, "n2", 100.0),
        came("01HF7YAT03J5H9TKGZ2Q3W8X4H", "older", 20.0, 9),
        came("01HF7YAT04J5H9TKGZ2Q3W8X4J", "later", 300.0, 1),
        came("01HF7YAT05J5H9TKGZ2Q3W8X4K", "same-start-older-id", 100.5, 4),
        came("01HF7YAT06J5H9TKGZ2Q3W8X4M", "same-start-younger-id", 100.5, 6),
        came("01HF7YAT07J5H9TKGZ2Q3W8X4N", "gone", 300.0, status="left"),
        came(ID_3, "unwanted", 300.0),
    ]
    agent.answer(f"GET {MEMBERS}", {"index": 1, "members": known})
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"deleted": True})
    agent.answer(f"POST {REVOCATIONS}", revocation(ID_3))
    agent.answer(f"POST {ROTATE}", {"key": "0a0b0c0d"})
    result = run("peers", "delete", ID_2, "--rotate", "--without", ID_3)
    assert result.exit_code == 0
    shown = result.stderr.splitlines()[0]
    assert "later (01HF7YAT04J5H9TKGZ2Q3W8X4J), same-start-younger-id (01HF7YAT06J5H9TKGZ2Q3W8X4M)" in shown
    assert "--without" not in result.stderr  # too late for that: this run hands out the key
    assert not any(name in shown for name in ("older,", "gone", "unwanted", "same-start-older-id", "n1"))
    assert [(asked.method, asked.path) for asked in agent.asked[1:]] == [
        ("DELETE", f"{PEERS}/{ID_2}"), ("POST", REVOCATIONS), ("POST", ROTATE),
    ]  # fmt: skip
    assert agent.asked[2].body == {"id": ID_3, "revoked": True}


def test_without_option_requires_rotate(agent: FakeAgent, run: Run) -> None:
    assert run("peers", "delete", ID_2, "--without", ID_3).exit_code == 2
    assert run("peers", "delete", ID_2, "--rotate", "--without", "n3").exit_code == 2
    assert agent.asked == []


def test_peers_delete_that_fails_rotates_nothing(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"GET {MEMBERS}", {"index": 1, "members": []})
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"error": "there is no peer of this id", "code": "NOT_FOUND"}, 404)
    agent.answer(f"GET {REVOCATIONS}", {"revocations": [revocation(ID_3), revocation(ID_2, revoked=False)]})
    assert run("peers", "delete", ID_2, "--rotate").exit_code == 1
    assert [asked.method for asked in agent.asked] == ["GET", "DELETE", "GET"]


def test_peers_delete_rotates_for_an_already_revoked_peer(agent: FakeAgent, run: Run) -> None:
    """The first rotation may have failed."""
    agent.answer(f"GET {MEMBERS}", {"index": 1, "members": []})
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"error": "there is no peer of this id", "code": "NOT_FOUND"}, 404)
    agent.answer(f"GET {REVOCATIONS}", {"revocations": [revocation(ID_2)]})
    agent.answer(f"POST {ROTATE}", {"key": "0a0b0c0d"})
    assert run("peers", "delete", ID_2, "--rotate").exit_code == 0
    assert run("peers", "delete", ID_2).exit_code == 1


def test_empty_peer_list_prints_a_message(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"GET {REVOCATIONS}", {"revocations": []})
    agent.answer(f"GET {PEERS}", [])
    assert run("peers", "revoked").stdout == "no revocations\n"
    assert run("peers", "list", "--remote").stdout == "no other peers\n"


def test_incomplete_rotation_prints_the_remaining_steps(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"GET {MEMBERS}", {"index": 1, "members": []})
    agent.answer(f"DELETE {PEERS}/{ID_2}", {"deleted": True})
    agent.answer(f"POST {ROTATE}", {"error": "n3 did not show the new key", "code": "ROTATION_INCOMPLETE"}, 409)
    result = run("peers", "delete", ID_2, "--rotate")
    assert result.exit_code == 1
    assert "n3 did not show the new key" in result.stderr
    assert f"{ID_2} is revoked, but the cluster key was not replaced" in result.stderr


def test_peers_revoke_and_reinstate_any_id(agent: FakeAgent, run: Run) -> None:
    agent.routes[f"POST {REVOCATIONS}"] = lambda asked: Reply(
        200, json.dumps(revocation(ID_3, asked.body["revoked"])).encode()
    )
    assert run("peers", "revoke", ID_3).stdout == f"{ID_3} is revoked\n"
    assert agent.last().body == {"id": ID_3, "revoked": True}
    assert "is reinstated" in run("peers", "reinstate", ID_3).stdout
    assert json.loads(run("peers", "reinstate", ID_3, "--json").stdout)["revoked"] is False


def test_peers_revoked_lists_revocations(agent: FakeAgent, run: Run) -> None:
    revocations = [revocation(ID_2), revocation(ID_3, revoked=False)]
    agent.answer(f"GET {REVOCATIONS}", {"revocations": revocations})
    head, first, second = run("peers", "revoked").stdout.splitlines()
    assert head.split() == ["Id", "State", "Since", "By"]
    assert first.split() == [ID_2, "revoked", "2025-11-13T02:13:21.234Z", ID_1]
    assert "reinstated" in second
    assert json.loads(run("peers", "revoked", "--json").stdout) == revocations


@pytest.mark.parametrize("answer", [{}, [1], "x", None, {"revocations": 5}, {"revocations": ["x"]}])
@pytest.mark.parametrize("arguments", [["list"], ["revoked"]])
def test_malformed_peer_list_is_rejected(agent: FakeAgent, run: Run, arguments: list[str], answer: object) -> None:
    agent.answer(f"GET {PEERS}", answer)
    agent.answer(f"GET {REVOCATIONS}", answer)
    result = run("peers", *arguments)
    assert result.exit_code == 1
    assert "unexpected response" in result.stderr


@pytest.mark.parametrize(
    "arguments", [["get", ID_2], ["add", "x:1"], ["update", ID_2, "--name", "x"], ["delete", ID_2, "--rotate"]]
)
@pytest.mark.parametrize("answer", [[], 5, "x", None])
def test_malformed_peer_is_rejected(agent: FakeAgent, run: Run, arguments: list[str], answer: object) -> None:

    def reply(asked: Asked) -> Reply:
        return Reply(200, json.dumps(answer).encode())

    for method, path in (("GET", f"{PEERS}/{ID_2}"), ("POST", PEERS), ("PUT", f"{PEERS}/{ID_2}"),
                         ("DELETE", f"{PEERS}/{ID_2}"), ("POST", ROTATE)):  # fmt: skip
        agent.routes[f"{method} {path}"] = reply
    agent.answer(f"GET {MEMBERS}", {"index": 1, "members": []})
    result = run("peers", *arguments)
    assert result.exit_code == 1
    assert "is this a Shoal agent?" in result.stderr
