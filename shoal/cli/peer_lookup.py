"""Resolves a peer's name to its ID, and confirms its revocation.

A name can pass to another node while the user is looking at an older list. Irreversible commands therefore reject a
name that recently belonged to another node, and show the ID for confirmation before they accept any other name.
"""

import sys
import time
from collections.abc import Iterator, Sequence

import click

from shoal.api.native.answers import MemberAnswer, MembersAnswer
from shoal.cli.output import format_duration, print_text, read_time
from shoal.cli.root import Failure
from shoal.cli.session import JsonObject, Session
from shoal.client.error import ClientError, UnreachableError
from shoal.client.event_feed import EVENTS_PATH
from shoal.client.exchange import Params
from shoal.client.http import Client
from shoal.client.members import find_member
from shoal.protocol.escape import escape
from shoal.protocol.license.utc_time import DAY_S
from shoal.protocol.ulid import parse_ulid

PEERS_PATH = "/v1/peers"
ROTATION_CHOICE = (
    "--rotate to replace the cluster key (new hosts then need the new key file), "
    "or --keep-key to keep it (the host can then join again under a new ID)"
)
SAME_START_S = 2.0
"""Members that the agent first saw this close together were already in the cluster when it joined."""
EVENTS_SILENCE_MAX_S = 2.0
"""Retained events arrive immediately, so silence means that there are none."""


def fetch_peers(client: Client, params: Params = ()) -> list[JsonObject]:
    """Return the list of the Peers API."""
    return client.request("GET", PEERS_PATH, params, answer=list[JsonObject])


def is_id(text: str) -> bool:
    """Return whether a string is an ID. No valid name looks like one."""
    try:
        parse_ulid(text)
    except ValueError:
        return False
    return True


def find_id(session: Session, text: str) -> str:
    """Return the ID for an ID or a name. Raises Failure if the name is unknown, ambiguous or no longer a peer's."""
    if is_id(text):
        return text
    listed = session.client.members()
    peer_id, _ = _find(session, text, listed)
    if any(row["id"] == peer_id and row["status"] == "left" for row in listed["members"]):
        raise Failure(f"{text} has left, so it is no longer a peer: see `shoal members --detailed`")
    return peer_id


def confirm_id(session: Session, text: str, answer: str | None) -> str:
    """Return the ID of a member, which may have left. A name is confirmed at a prompt, or by its ID as `answer`."""
    if is_id(text):
        if answer is not None and answer.upper() != text.upper():
            raise Failure(f"--yes {answer} does not match {text}: nothing was done")
        return text
    listed = session.client.members()
    (peer_id, address) = _find(session, text, listed)
    shown = escape(text)
    for id, at in _former_holders(session, text, peer_id, listed):
        ago = format_duration(max(0.0, time.time() - at))
        raise Failure(f"{shown} referred to {id} until {ago} ago and now refers to {peer_id}: pass an ID instead")
    if answer is None:
        if not _is_interactive():
            raise Failure(f"{shown} is {peer_id} at {address}: confirm it with --yes {peer_id}")
        print_text(f"{shown} is {peer_id} at {escape(address)}", err=True)
        if not click.confirm("Revoke it?", err=True):
            raise Failure("nothing was done")
    elif answer.upper() != peer_id:
        raise Failure(f"{shown} is {peer_id} at {address}, not {answer}: nothing was done")
    return peer_id


def find_live(rows: Sequence[MemberAnswer], id: str) -> MemberAnswer | None:
    """Return the member with this ID if it is alive or suspect, as one that is restarting also is."""
    return next((row for row in rows if row["id"] == id.upper() and row["status"] in ("alive", "suspect")), None)


def choose_rotation(session: Session, id: str, *, may_prompt: bool, is_signed: bool) -> bool:
    """Return whether to rotate the cluster key when a peer is revoked, for a user who has not said.

    Neither choice is safe for a live peer. If the key is kept, the host can join again. If it is rotated, the key in
    launch templates goes stale.

    Raises:
        Failure: the peer may be live, and nobody can be asked.
    """
    try:
        peer = find_live(session.client.members()["members"], id)
    except UnreachableError:
        raise
    except ClientError as error:
        state = f"cannot tell whether {id} is live ({error})"
    else:
        # Without the operator's signature, the agent refuses to revoke itself, and says what to do instead.
        if peer is None or (peer["is_local"] and not is_signed):
            return False
        state = f"{peer['name']} is live"
    if not (may_prompt and _is_interactive()):
        raise Failure(f"{state}, so nothing was done: add {ROTATION_CHOICE}")
    print_text(f"{escape(state)}. With the current cluster key, the host can join again under a new ID.", err=True)
    print_text("If you rotate the key, update the key file in your launch templates afterward.", err=True)
    return click.confirm("Rotate the cluster key?", default=None, err=True)


def check_joined_since(rows: Sequence[MemberAnswer], id: str, without: Sequence[str], *, may_prompt: bool) -> None:
    """List the members that joined after a peer and would receive the new key, and ask whether to continue.

    If the agent started after both joined, it compares the creation times in their IDs.
    """
    peer = next((row for row in rows if row["id"] == id.upper()), None)
    if peer is None:
        return
    others = [row for row in rows if row["id"] not in (id.upper(), *without) and not row["is_local"]]
    later = [row for row in others if row["status"] != "left" and _joined_after(row, peer)]
    if not later:
        return
    names = ", ".join(f"{row['name']} ({row['id']})" for row in later)
    print_text(f"these members joined after that peer and will get the new key: {escape(names)}", err=True)
    if not (may_prompt and _is_interactive()):
        print_text("to exclude one of them, run `shoal peers delete ID --rotate` afterward", err=True)
        return
    print_text("to exclude one of them, answer no and add `--without ID`", err=True)
    if not click.confirm("Continue?", err=True):
        raise Failure("nothing was done")


def _joined_after(row: MemberAnswer, peer: MemberAnswer) -> bool:
    joined, peer_joined = (read_time(one["first_seen_at"]) or 0.0 for one in (row, peer))
    if abs(joined - peer_joined) < SAME_START_S:
        joined, peer_joined = (read_time(one["created_at"]) or 0.0 for one in (row, peer))
        return joined >= peer_joined
    return joined > peer_joined


def _is_interactive() -> bool:
    return sys.stdin.isatty()


def _find(session: Session, name: str, listed: MembersAnswer) -> tuple[str, str]:
    """Find a member by the display name that `shoal peers list` shows, or by any form of its member name."""
    rows = fetch_peers(session.client)
    ids_found = [row.get("id") for row in rows if row.get("name") == name]
    member = find_member(name, listed["members"])
    # A name that a list shows exactly wins over a derived form, such as `name.region`.
    if member is not None and (member["name"] == name or not ids_found):
        ids_found.append(member["id"])
    addresses = {row["id"]: row["address"] for row in listed["members"] if row["status"] == "left"}
    addresses |= {str(row.get("id")): str(row.get("address")) for row in rows}
    peers = [(id, address) for id, address in addresses.items() if id in map(str, ids_found)]
    if not peers:
        raise Failure(
            f"no member is named {name!r}: `shoal members` lists them. For a host that is no longer listed, "
            "`shoal history NAME --json` shows the ID, and `shoal peers revoke ID` revokes it"
        )
    if len(peers) > 1:
        ids = ", ".join(f"{id} at {address}" for id, address in peers)
        raise Failure(f"{len(peers)} peers are named {name!r}: pass an ID ({ids})")
    if not is_id(peers[0][0]):  # it goes into a URL, and DELETE /v1/peers/self would make the agent leave
        raise ClientError("the response has a peer without an ID: is this a Shoal agent?")
    return peers[0]


def _former_holders(session: Session, name: str, id: str, listed: MembersAnswer) -> Iterator[tuple[str, float]]:
    """Yield each other ID that had this name within the last day, and when."""
    since = time.time() - DAY_S
    wanted = [name]
    member = find_member(name, listed["members"])
    # `n1.global` changes hands together with `n1`, but `n1~7Q2K` has always meant one member.
    if member is not None and member["id"] == id and "~" not in name:
        wanted.append(member["name"])
    for row in (*map(dict, listed["members"]), *_past_events(session, listed["index"])):
        at = read_time(row.get("changed_at", row.get("time")))
        names = (str(row.get("name")).partition("~")[0], row.get("display_name"))
        is_named = any(one in names for one in wanted)
        if is_named and row.get("id") != id and at is not None and at > since:
            yield str(row.get("id")), at


def _past_events(session: Session, until: int) -> Iterator[JsonObject]:
    """Yield the agent's retained member events, up to the index `until`."""
    try:
        for event in session.client.events(EVENTS_PATH, {"index": "0"}, EVENTS_SILENCE_MAX_S):
            if isinstance(event.data, dict):
                yield event.data
            if event.index is not None and event.index >= until:
                return
    except UnreachableError:  # it has no history, so the stream stays silent
        return
