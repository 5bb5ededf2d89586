"""One client's session: the handshake, authentication, and the dispatch of its requests in order."""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from hmac import compare_digest
from math import inf
from typing import Final

import trio

from shoal.api.facade import Facade
from shoal.api.facade.client_memory import Account
from shoal.api.facade.errors import Backpressure, InvalidRequest, StoreError, TooManyQueries
from shoal.api.facade.journal import requested_via
from shoal.api.facade.log import LogHistory
from shoal.api.serf import cluster, keys
from shoal.api.serf.cluster import Rejected
from shoal.api.serf.connection import BUFFER_SIZE_MAX, Connection, Disconnect
from shoal.api.serf.framing import FEED_SIZE_MAX, VALUE_SIZE_MAX, Fields, Record
from shoal.api.serf.monitor import follow_log, parse_level
from shoal.api.serf.query import run_query
from shoal.api.serf.streams import EventStream, PendingQueries, Replays
from shoal.protocol.error import MalformedMessage, first_error

VERSION: Final = 1
LOGIN_TIMEOUT_S: Final = 30.0
"""The time allowed for the handshake and, if there is a secret, for authentication."""
LOGIN_VALUE_SIZE_MAX: Final = 16 << 10
"""Bytes in a header or body before authentication, not counting the secret. The largest event fits, so that a client
that has forgotten to authenticate is told so."""
CONNECTION_SIZE: Final = 2 * BUFFER_SIZE_MAX + 4 * FEED_SIZE_MAX
"""The memory that a connection takes besides its requests and responses: mostly its buffers."""
STREAM_SIZE: Final = 8 << 10
"""The memory of a task that sends records."""
STREAMS_MAX: Final = 64
"""Event streams per connection. The node limits queries, and there is at most one monitor."""

_log: Final = logging.getLogger("shoal.rpc")


@dataclass(frozen=True, slots=True)
class Shared:
    """What the sessions of one listener share."""

    facade: Facade
    secret: bytes = field(default=b"", repr=False)
    """Empty if clients need not authenticate."""
    log_history: LogHistory = field(default_factory=LogHistory)
    replays: Replays = field(default_factory=Replays)
    logging_in: dict[Account, None] = field(default_factory=dict)
    """The connections that have not completed the handshake and authentication, oldest first."""


@dataclass(frozen=True, slots=True)
class Command:
    """A command that has a single response."""

    run: Callable[[Facade, Fields], Awaitable[Record | None]]
    error_body: Record | None = None
    """Sent with an error, because clients wait for a body whenever the command has one."""


COMMANDS: Final = {
    "members": Command(cluster.members, {"Members": []}),
    "members-filtered": Command(cluster.members, {"Members": []}),
    "join": Command(cluster.join, {"Num": 0}),
    "leave": Command(cluster.leave),
    "force-leave": Command(cluster.force_leave),
    "tags": Command(cluster.tags),
    "event": Command(cluster.event),
    "stats": Command(cluster.stats),
    "get-coordinate": Command(cluster.get_coordinate, cluster.NO_COORDINATE),
    "list-keys": Command(keys.list_keys),
    "install-key": Command(keys.install_key),
    "use-key": Command(keys.use_key),
    "remove-key": Command(keys.remove_key),
}
WITHOUT_BODY: Final = frozenset({"members", "leave", "stats", "list-keys"})
"""The commands whose request is only a header."""


async def serve_session(shared: Shared, stream: trio.abc.HalfCloseableStream) -> None:
    """Serve a client until it disconnects or misbehaves, or until the agent needs its slot or its memory."""
    with shared.facade.client_memory.open_account(CONNECTION_SIZE) as account:
        shared.logging_in[account] = None
        try:
            await _serve_connection(shared, Connection(stream, account))
        finally:
            shared.logging_in.pop(account, None)


async def _serve_connection(shared: Shared, connection: Connection) -> None:
    try:
        async with trio.open_nursery() as writer:
            writer.start_soon(connection.write_forever)
            try:
                async with trio.open_nursery() as streams:
                    await _Session(shared, connection, streams).run()
                    streams.cancel_scope.cancel()
            except* EOFError:
                pass
            except* MalformedMessage as group:
                _log.warning("closing an RPC connection: %s", first_error(group))
            await connection.finish()
            writer.cancel_scope.cancel()
    except* trio.BrokenResourceError:
        pass
    except* Disconnect as disconnects:
        _log.warning("closing an RPC connection: %s", first_error(disconnects))


class _Session:
    """The state of one connection, and the commands that depend on it."""

    def __init__(self, shared: Shared, connection: Connection, nursery: trio.Nursery) -> None:
        self._shared = shared
        self._connection = connection
        self._nursery = nursery
        self._has_handshake = False
        self._is_authenticated = not shared.secret
        self._login = trio.move_on_after(LOGIN_TIMEOUT_S)
        self._streams: dict[int, trio.CancelScope] = {}
        self._monitors: dict[int, trio.CancelScope] = {}
        self._queries = PendingQueries()
        self._handlers: dict[str, Callable[[int, Fields], Awaitable[None]]] = {
            "handshake": self._handshake,
            "auth": self._auth,
            "stream": self._stream,
            "monitor": self._monitor,
            "stop": self._stop,
            "query": self._query,
            "respond": self._respond,
            **{name: partial(self._run_command, command) for name, command in COMMANDS.items()},
            "join": self._join,
        }

    async def run(self) -> None:
        """Serve requests until the connection should be closed."""
        try:
            with self._login:
                while await self._serve_request():
                    if self._has_handshake and self._is_authenticated and self._login.deadline < inf:
                        self._complete_login()
        finally:
            self._handlers.clear()  # they refer to this session, and a cycle would keep its buffers in memory

    def _complete_login(self) -> None:
        self._login.deadline = inf
        account = self._connection.account
        self._shared.logging_in.pop(account, None)
        if self._shared.secret:
            account.record_token()

    async def _receive(self) -> Fields:
        if self._is_authenticated:
            return await self._connection.receive(VALUE_SIZE_MAX)
        # In an array of numbers, a byte of the secret can take two.
        return await self._connection.receive(LOGIN_VALUE_SIZE_MAX + 2 * len(self._shared.secret))

    async def _serve_request(self) -> bool:
        """Serve one request, and return whether the connection stays open."""
        header = await self._receive()
        name = header.data("Command").decode(errors="replace")
        seq = header.seq("Seq")
        del header  # its unknown fields may be large, and the body may never arrive
        if name != "handshake" and not self._has_handshake:
            await self._connection.send(seq, error="Handshake required")
            return False
        if name not in self._handlers:
            await self._connection.send(seq, error="Unsupported command")
            return False
        request = Fields() if name in WITHOUT_BODY else await self._receive()
        with self._connection.account.claim_buffer(request.size):
            return await self._dispatch(name, seq, request)

    async def _dispatch(self, name: str, seq: int, request: Fields) -> bool:
        if not self._is_authenticated and name not in ("handshake", "auth"):
            await self._connection.send(seq, error="Authentication required")
            return True
        error_body = COMMANDS[name].error_body if name in COMMANDS else None
        try:
            with requested_via(f"Serf RPC {name}"):
                await self._handlers[name](seq, request)
        except Rejected as error:
            await self._connection.send(seq, error.body or error_body, str(error))
            return not error.closes
        except (InvalidRequest, StoreError, Backpressure, TooManyQueries) as error:
            await self._connection.send(seq, error_body, str(error))
        return True

    async def _run_command(self, command: Command, seq: int, request: Fields) -> None:
        await self._connection.send(seq, await command.run(self._shared.facade, request))

    async def _handshake(self, seq: int, request: Fields) -> None:
        if request.integer("Version") != VERSION:
            raise Rejected("Unsupported IPC version")
        if self._has_handshake:
            raise Rejected("Handshake already performed")
        self._has_handshake = True
        await self._connection.send(seq)

    async def _auth(self, seq: int, request: Fields) -> None:
        if not compare_digest(request.data("AuthKey"), self._shared.secret):
            raise Rejected("Invalid authentication token")
        self._is_authenticated = True
        await self._connection.send(seq)

    async def _join(self, seq: int, request: Fields) -> None:
        replay = request.flag("Replay")
        await self._run_command(COMMANDS["join"], seq, request)
        if replay:
            self._shared.replays.request()

    async def _stream(self, seq: int, request: Fields) -> None:
        stream = EventStream(self._connection, seq, self._shared.facade, request.text("Type"))
        if seq in self._streams:
            raise Rejected("Stream with given sequence exists")
        if len(self._streams) >= STREAMS_MAX:
            raise Rejected(f"this connection has reached its limit of {STREAMS_MAX} streams: stop one first")
        self._streams[seq] = await self._start(partial(stream.run, self._queries, self._shared.replays))

    async def _monitor(self, seq: int, request: Fields) -> None:
        level = parse_level(request.text("LogLevel"))
        if self._monitors:
            raise Rejected("Monitor already exists")
        self._monitors[seq] = await self._start(
            partial(follow_log, self._connection, seq, self._shared.log_history, level)
        )

    async def _stop(self, seq: int, request: Fields) -> None:
        for running in (self._streams, self._monitors):
            if (scope := running.pop(request.seq("Stop"), None)) is not None:
                scope.cancel()
        await self._connection.send(seq)

    async def _query(self, seq: int, request: Fields) -> None:
        await self._start(partial(run_query, self._connection, seq, self._shared.facade, request), request.size)

    async def _respond(self, seq: int, request: Fields) -> None:
        self._queries.respond(request.integer("ID"), request.data("Payload"))
        await self._connection.send(seq)

    async def _start(self, run: Callable[[trio.TaskStatus[None]], Awaitable[None]], size: int = 0) -> trio.CancelScope:
        """Start a task that sends records, and return a scope that stops it. Errors before it has started propagate.

        `size` is the memory of the request, if the task keeps it.
        """
        scope = trio.CancelScope()
        account = self._connection.account

        async def run_in_scope(task_status: trio.TaskStatus[None]) -> None:
            with scope, account.claim_overhead(STREAM_SIZE), account.claim_buffer(size):
                await run(task_status)

        await self._nursery.start(run_in_scope)
        return scope
