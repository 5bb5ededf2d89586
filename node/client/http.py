"""`Client`, with a typed method for each route of the native API."""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self, TypeVar, cast

import msgspec

from shoal.api.native import answers
from shoal.node.client.error import ClientError
from shoal.node.client.event_feed import EventFeed
from shoal.node.client.exchange import DEFAULT_URL, HttpClient, Params, segment
from shoal.node.client.token_file import find_token
from shoal.node.config.text import read_path, unquote, unquote_path

JOIN_TIMEOUT_S = 30.0
"""A join may need a handshake with each of the given addresses."""
ROTATE_TIMEOUT_S = 60.0
"""A rotation waits for all members to confirm the new key."""
WAIT_S = 60.0
"""The default duration of a blocking query."""

_EVENT_TYPES: dict[str, Any] = {"service": answers.ServiceEventAnswer, "check": answers.CheckEventAnswer}

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class ClusterEvent:
    """One item of an agent's event stream."""

    index: int
    """Pass this to `watch` or `member_events` to resume after this event."""
    change: answers.AnyEventAnswer | None
    """None marks a gap: the agent no longer had the events up to `index`, so read the current state again."""


@dataclass(frozen=True, slots=True)
class MemberEvent(ClusterEvent):
    """One change to the member list."""

    change: answers.EventAnswer | None


E = TypeVar("E", bound=ClusterEvent)


class ClusterEvents(Iterator[E]):
    """Iterates over an agent's events until `close` is called, reconnecting when the connection breaks.

    Raises:
        ClientError: if the first connection fails, or the agent rejects a later one.
    """

    def __init__(self, feed: EventFeed, item: type[E]) -> None:
        self._feed = feed
        self._item = item

    def __next__(self) -> E:
        for event in self._feed:
            if event.kind == "gap":
                return self._item(_convert(event.data, dict[str, int])["until"] - 1, None)
            if event.kind != "end":  # the agent repeats the reason when it rejects the next connection
                change = _convert(event.data, _EVENT_TYPES.get(event.kind.partition("-")[0], answers.EventAnswer))
                return self._item(change["index"], change)
        raise StopIteration

    def close(self) -> None:
        """End the iteration, even if another thread is waiting for the next event."""
        self._feed.close()


class MemberEvents(ClusterEvents[MemberEvent]):
    """Iterates over changes to the member list."""

    def __init__(self, feed: EventFeed) -> None:
        super().__init__(feed, MemberEvent)


class Client(HttpClient):
    """A synchronous client for one agent's HTTP API.

        client = Client.from_environ()
        for member in client.members({"status": "failed"})["members"]:
            print(member["name"], member["changed_at"])

    Responses are dicts that have been validated against the types in `shoal.client`. Methods that take a member accept
    its name, `name.region` or ID. For routes without a method of their own, use `request`.

    Each request opens its own connection, so threads can share a client and there is nothing to close. Proxy variables
    are ignored. TLS files are read for every request, so renewed certificates take effect immediately.

    Args:
        url: the agent's address, as `http://host:port` or `https://host:port`.
        token: the API token, if the agent requires one.
        timeout_s: the time limit for each whole request, in seconds. The default is 10.
        ca_file: a PEM file of CA certificates to trust instead of the system's.
        client_cert: a PEM certificate to present, if the agent requires one.
        client_key: its private key, if that is in a separate file.

    Raises:
        RefusedError: from any request, if the agent rejects it.
        UnreachableError: from any request, if no response arrives.
        ClientError: if the URL or a request is invalid, or a response does not have the expected type.
    """

    @classmethod
    def from_environ(cls, environ: Mapping[str, str] = os.environ) -> Self:
        """Create a client from the environment variables that the `shoal` command reads.

        These are SHOAL_HTTP_ADDR, SHOAL_TOKEN, SHOAL_TOKEN_FILE, SHOAL_DATA_DIR, SHOAL_CA_FILE, SHOAL_CLIENT_CERT and
        SHOAL_CLIENT_KEY. If none of them provides a token, the admin token of an agent on this machine is used.

        Raises:
            ClientError: if the URL, a path or the token file is unusable.
        """

        def path(variable: str) -> Path | None:
            try:
                text = unquote_path(environ.get(variable, ""))
                return read_path(text) if text else None
            except ValueError as error:
                raise ClientError(f"{variable}: {error}") from None

        client = cls(
            unquote(environ.get("SHOAL_HTTP_ADDR", "")) or DEFAULT_URL,
            unquote(environ.get("SHOAL_TOKEN", "")),
            ca_file=path("SHOAL_CA_FILE"),
            client_cert=path("SHOAL_CLIENT_CERT"),
            client_key=path("SHOAL_CLIENT_KEY"),
        )
        client.token_origin = "in SHOAL_TOKEN"
        if not client.token:
            found = find_token(client.url, path("SHOAL_TOKEN_FILE"), path("SHOAL_DATA_DIR"))
            client.token, client.token_origin = found
        return client

    def request(
        self,
        method: str,
        path: str,
        params: Params = (),
        body: object = None,
        *,
        answer: type[T],
        timeout_s: float = 0.0,
    ) -> T:
        """Send a request to any route, with `body` as JSON, and decode the response as the type `answer`.

        `answer` can be any type that msgspec supports, such as a TypedDict, a dataclass or `list[str]`. Pass `bytes` to
        get the body unchanged.
        """
        received = self.call(method, path, params, body, timeout_s).body
        return cast(T, received) if answer is bytes else _decode(received, answer)

    # --- members ----------------------------------------------------------------------------------

    def identity(self) -> answers.IdentityAnswer:
        """Return the agent's ID, public key and gossip address. This needs no token."""
        return self.request("GET", "/v1/cluster/identity", answer=answers.IdentityAnswer)

    def members(self, filters: Params = ()) -> answers.MembersAnswer:
        """Return the member list, optionally filtered by `status`, `name` (a glob) and `tag` (`key=value`)."""
        return self.request("GET", "/v1/cluster/members", filters, answer=answers.MembersAnswer)

    def member_events(self, index: int | None = None) -> MemberEvents:
        """Iterate over changes to the member list, from now on or after the `index` of an earlier response or event."""
        return MemberEvents(EventFeed(self, index))

    def watch(self, index: int | None = None, *, kinds: str | Iterable[str] = "member") -> ClusterEvents[ClusterEvent]:
        """Like `member_events`, but for any of the kinds "member", "service" and "check"."""
        return ClusterEvents(EventFeed(self, index, kinds), ClusterEvent)

    def history(self, since: str = "1h") -> answers.HistoryAnswer:
        """Return the membership changes since a duration ago (`15m`) or a timestamp (`2026-11-21T02:28:23Z`)."""
        return self.request("GET", "/v1/cluster/history", {"since": since}, answer=answers.HistoryAnswer)

    def explain(self, member: str) -> answers.ExplanationAnswer:
        """Return the evidence behind a member's status."""
        return self.request("GET", f"/v1/cluster/explain/{segment(member)}", answer=answers.ExplanationAnswer)

    def force_leave(self, member: str, *, prune: bool = False) -> answers.EvictionAnswer:
        """Mark a failed member as left. With `prune`, also remove it from the member list."""
        body = {"node": member, "prune": prune}
        return self.request("POST", "/v1/cluster/force-leave", body=body, answer=answers.EvictionAnswer)

    # --- the agent itself -------------------------------------------------------------------------

    def leave(self, *, stay: bool = False) -> answers.LeaveAnswer:
        """Make the agent leave the cluster gracefully. It then exits, unless `stay` is true."""
        params = {"stay": "true"} if stay else {}
        return self.request("POST", "/v1/cluster/leave", params, answer=answers.LeaveAnswer)

    def tags(self) -> answers.TagsAnswer:
        """Return the agent's own tags."""
        return self.request("GET", "/v1/cluster/tags", answer=answers.TagsAnswer)

    def change_tags(self, changed: Mapping[str, str], deleted: Sequence[str] = ()) -> answers.TagsAnswer:
        """Set and delete some of the agent's tags, and return the resulting tags."""
        body = {"set": dict(changed), "delete": list(deleted)}
        return self.request("PUT", "/v1/cluster/tags", body=body, answer=answers.TagsAnswer)

    def maintenance(self) -> answers.MaintenanceAnswer:
        """Return whether the agent is in maintenance mode, and why."""
        return self.request("GET", "/v1/cluster/maintenance", answer=answers.MaintenanceAnswer)

    def set_maintenance(self, enabled: bool, reason: str = "") -> answers.MaintenanceAnswer:
        """Turn maintenance mode on or off. While it is on, all of the agent's services are critical."""
        body = {"enabled": enabled, "reason": reason}
        return self.request("PUT", "/v1/cluster/maintenance", body=body, answer=answers.MaintenanceAnswer)

    def health(self) -> answers.HealthAnswer:
        """Return whether the agent is ready: it has joined, is not leaving, and can write to its disk."""
        answer = self.exchange("GET", "/readyz")
        if answer.status not in (200, 503):
            self.refuse(answer)
        return _decode(answer.body, answers.HealthAnswer)

    def metrics(self) -> str:
        """Return the agent's metrics in the Prometheus text format."""
        return self.request("GET", "/metrics", answer=bytes).decode()

    # --- services ---------------------------------------------------------------------------------

    def services(self, index: int | None = None, wait_s: float = WAIT_S) -> answers.ServicesAnswer:
        """Return a summary of each service in the cluster.

        Pass the `index` of an earlier response to block until something changes, for at most `wait_s` seconds.
        """
        return self._wait("/v1/cluster/services", [], index, wait_s, answers.ServicesAnswer)

    def instances(
        self,
        service: str,
        *,
        tags: Sequence[str] = (),
        passing: bool = False,
        index: int | None = None,
        wait_s: float = WAIT_S,
    ) -> answers.InstancesAnswer:
        """Return the instances of a service that have all of `tags`, and with `passing` only the healthy ones.

        `index` and `wait_s` work as in `services`.
        """
        params = [("tag", tag) for tag in tags] + ([("passing", "true")] if passing else [])
        return self._wait(f"/v1/cluster/services/{segment(service)}", params, index, wait_s, answers.InstancesAnswer)

    def _wait(self, path: str, params: list[tuple[str, str]], index: int | None, wait_s: float, answer: type[T]) -> T:
        if index is None:
            return self.request("GET", path, params, answer=answer)
        params += [("index", str(index)), ("wait", f"{round(wait_s * 1000)}ms")]
        timeout_s = wait_s * 17 / 16 + self.timeout_s  # the agent adds up to a sixteenth as jitter
        return self.request("GET", path, params, answer=answer, timeout_s=timeout_s)

    # --- keys, revocations and tokens -------------------------------------------------------------

    def keys(self) -> answers.KeysAnswer:
        """Return the IDs and states of the agent's cluster keys. The keys themselves are never returned."""
        return self.request("GET", "/v1/cluster/keys", answer=answers.KeysAnswer)

    def add_key(self) -> answers.KeyAnswer:
        """Create a cluster key and distribute it to all members. Call `use_key` to activate it."""
        return self.request("POST", "/v1/cluster/keys", answer=answers.KeyAnswer)

    def use_key(self, key_id: str, *, force: bool = False) -> answers.KeyAnswer:
        """Switch the cluster to a key. Unless `force` is true, every live member must have confirmed it."""
        path, params = f"/v1/cluster/keys/{segment(key_id)}/use", {"force": "true"} if force else {}
        return self.request("POST", path, params, answer=answers.KeyAnswer)

    def retire_key(self, key_id: str, *, force: bool = False) -> answers.RetiredKeyAnswer:
        """Remove a key everywhere. Unless `force` is true, every live member must have confirmed the active key."""
        path, params = f"/v1/cluster/keys/{segment(key_id)}/retire", {"force": "true"} if force else {}
        return self.request("POST", path, params, answer=answers.RetiredKeyAnswer)

    def rotate(self) -> answers.RotationAnswer:
        """Replace the cluster key in one step. Revoked nodes do not receive the new key."""
        path = "/v1/cluster/keys/rotate"
        return self.request("POST", path, answer=answers.RotationAnswer, timeout_s=ROTATE_TIMEOUT_S)

    def revocations(self) -> answers.RevocationsAnswer:
        """Return the IDs that have been revoked or reinstated."""
        return self.request("GET", "/v1/cluster/revocations", answer=answers.RevocationsAnswer)

    def revoke(self, member_id: str, *, revoked: bool = True) -> answers.RevocationAnswer:
        """Revoke a member ID throughout the cluster, or reinstate it with `revoked=False`."""
        body = {"id": member_id, "revoked": revoked}
        return self.request("POST", "/v1/cluster/revocations", body=body, answer=answers.RevocationAnswer)

    def tokens(self) -> answers.TokensAnswer:
        """Return the agent's tokens without their secrets."""
        return self.request("GET", "/v1/cluster/tokens", answer=answers.TokensAnswer)

    def create_token(
        self, name: str, scopes: Sequence[str], expires_in_s: float | None = None
    ) -> answers.NewTokenAnswer:
        """Create a token, which by default never expires. Only this response contains its secret."""
        body: dict[str, object] = {"name": name, "scopes": list(scopes)}
        if expires_in_s is not None:
            body["expires_in"] = f"{round(expires_in_s * 1000)}ms"
        return self.request("POST", "/v1/cluster/tokens", body=body, answer=answers.NewTokenAnswer)

    def revoke_token(self, token_id: str) -> answers.RevokedTokenAnswer:
        """Revoke a token immediately and permanently."""
        return self.request("DELETE", f"/v1/cluster/tokens/{segment(token_id)}", answer=answers.RevokedTokenAnswer)


def _decode(body: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(body, type=kind)
    except msgspec.DecodeError as error:
        raise _unexpected(error) from None


def _convert(value: object, kind: type[T]) -> T:
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        raise _unexpected(error) from None


def _unexpected(error: Exception) -> ClientError:
    return ClientError(f"the response is not from an agent of this version: {error}")
