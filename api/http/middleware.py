"""What every request passes before its route: validation, a slot, and the counter of answers.

A layer below Quart, because Quart's own hooks cost more than all of this.

1. `api.http.validation` cleans the target, checks the sender, and reads the body.
2. At most `SERVICE_MAX` requests are in service, the rest wait their turn: HTTP load must not delay the
   failure detector. A complete answer releases its slot before it is sent, so a client that does not read holds
   none; a stream of events releases it once its answer has begun; a request that waits for a change releases it
   meanwhile (`ConcurrencySlot`).
3. Reads are answered here (`api.http.fast_path`), the rest by Quart; so are reads that have to rest (`read_pace`),
   and what is left of a long one (`api.http.steps`).
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from http import HTTPStatus
from time import perf_counter
from typing import Any, Final

import trio

from shoal.api.http.fast_path import BEGUN, SLOT, FastPath, RawRequest
from shoal.api.http.read_pace import ReadPace
from shoal.api.http.responses import NOSNIFF, Problem, RawResponse, refusal_bytes
from shoal.api.http.validation import Receive, RequestRefusal, RequestValidator, Scope, hand_out, read_body
from shoal.protocol.distribution import Distribution

SERVICE_MAX: Final = 64
"""Requests in service at once."""

SERVICE_BUCKETS_S: Final = (0.001, 0.01, 0.1, 1.0)
"""From memory, with a disk, with another node, and what delays the failure detector."""

ASIDE_MAX: Final = 16
"""Requests that wait for other nodes (handshakes, leaves, rotations) at once; they hold none of the slots above."""

LAST_SEND_S: Final = 30.0
"""The end of an answer is not cancelled when the client disconnects, but has a bound."""

DISCARD_S: Final = 30.0
"""How long the rest of an oversized body is read and discarded. Many clients read the response only after they have
sent everything, and would report a broken pipe instead of the 413 if the connection were closed earlier."""
DISCARD_IDLE_S: Final = 2.0
"""Discarding ends early when the client stops sending for this long."""

REPLAY: Final = "shoal.replay"
"""Key of an ASGI scope's `extensions`, set by the server (`api.http.server.replay`): where a replay is offered."""

_REPLAYED_KEYS: Final = ("method", "path", "raw_path", "query_string", "headers", "server")
"""All that an answer may depend on."""

Send = Callable[[Any], Awaitable[None]]
App = Callable[[Any, Any, Any], Awaitable[None]]

ON_END: Final = "shoal.on_end"
"""Key of an ASGI scope: called when the request is over, however it ends."""

RULE: Final = "shoal.rule"
"""Key of an ASGI scope: the route that takes the request, as it is written in the code."""

WAITING: Final = "shoal.waiting"
"""Key of an ASGI scope's `state`: the trio.CancelScopes in which requests wait for a change.

The server cancels them when it is about to stop. A task for each that waits for CLOSING would double their cost.
"""


class RequestCounter:
    """What the listeners of one node count, for its metrics and for the pace of its reads."""

    def __init__(self) -> None:
        self.times: dict[tuple[str, int], Distribution] = {}
        """Seconds in service by route and status; of the statuses that a route has, some three."""
        self.waiting = 0
        """Requests that wait for a change."""
        self.streams = 0
        """Clients that follow the events."""
        self.reads = ReadPace()

    def by_status(self) -> Counter[int]:
        """Return how many answers there were of each status."""
        counts: Counter[int] = Counter()
        for (_, status), times in self.times.items():
            counts[status] += sum(times.counts)
        return counts

    def note(self, rule: str, status: int, served_s: float) -> None:
        """Count an answer; an empty rule: no route took the request."""
        found = self.times.get((rule, status))
        if found is None:
            found = self.times[rule, status] = Distribution(SERVICE_BUCKETS_S)
        found.add(served_s)


class ConcurrencySlot:
    """The slot of one request among those in service."""

    __slots__ = ("_aside", "_is_held", "_places", "_since", "counter", "served_s")

    def __init__(self, places: trio.Semaphore, aside: trio.Semaphore, counter: RequestCounter) -> None:
        self._places = places
        self._aside = aside
        self._is_held = False
        self._since = 0.0
        self.counter = counter
        self.served_s = 0.0
        """For how long it was held: without the time in which the request waited."""

    async def acquire(self) -> None:
        """Wait for a slot, first come first served; only without one."""
        try:
            self._places.acquire_nowait()
        except trio.WouldBlock:
            await self._places.acquire()
        self._is_held = True
        self._since = perf_counter()

    @asynccontextmanager
    async def release_while_waiting(self) -> AsyncIterator[None]:
        """Release the slot to others while this request waits for the network, which may take seconds.

        Raises:
            Problem: 429 TOO_MANY_REQUESTS, `ASIDE_MAX` requests do so already.
        """
        try:
            self._aside.acquire_nowait()
        except trio.WouldBlock:
            sentence = f"{ASIDE_MAX} requests of this kind are under way, that is all there may be: try again later"
            raise Problem(429, "TOO_MANY_REQUESTS", sentence, {"Retry-After": "1"}) from None
        try:
            self.release()
            yield
        finally:
            self._aside.release()
        await self.acquire()

    def release(self) -> None:
        """Release the slot; a second call does nothing."""
        if self._is_held:
            self._is_held = False
            self._places.release()
            self.served_s += perf_counter() - self._since


class Middleware:
    """An ASGI app around another."""

    def __init__(
        self, app: App, validator: RequestValidator, counter: RequestCounter, fast_path: FastPath | None = None
    ) -> None:
        """Wrap `app`, and answer here what `fast_path` can."""
        self._app = app
        self._validator = validator
        self._fast_path = fast_path or FastPath({}, counter.reads)
        self._counter = counter
        self._slots = trio.Semaphore(SERVICE_MAX, max_value=SERVICE_MAX)
        self._aside = trio.Semaphore(ASIDE_MAX, max_value=ASIDE_MAX)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request on, or answer it here."""
        if scope["type"] == "websocket":
            await receive()
            await send({"type": "websocket.close", "code": 1008})
            return
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        refusal, has_body = self._validator.judge(scope)
        if has_body:
            body, too_much = await read_body(scope, receive)
            if body is None:  # the client is gone
                return
            if too_much is not None and too_much.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
                await self._reject_body(too_much, scope, receive, send)
                return
            refusal = too_much or refusal
            receive = hand_out(body, receive)
        if refusal is not None:
            await self._answer_refusal(refusal, scope, receive, send)
            return
        await self._serve(scope, receive, send)

    async def _serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        slot = scope[SLOT] = ConcurrencySlot(self._slots, self._aside, self._counter)
        await slot.acquire()
        try:
            request = RawRequest(scope)
            answer = self._fast_path.answer(request)
            if answer is None:
                await self._pass_on(scope, receive, send, slot)
            else:
                slot.release()
                self._offer_replay(request)
                self._counter.note(request.rule, answer.status, slot.served_s)
                await self._send(answer.status, answer.header_list(), answer.body, send)
        finally:
            slot.release()
            if ON_END in scope:
                scope[ON_END]()

    def _offer_replay(self, request: RawRequest) -> None:
        """Offer the server a function that answers the same request again, where it supports replays."""
        offer = request.scope.get("extensions", {}).get(REPLAY)
        if offer is None:
            return
        kept = RawRequest({key: request.scope[key] for key in _REPLAYED_KEYS})

        def replay() -> RawResponse | None:
            if not self._slots.value:  # all slots are taken: it waits its turn
                return None
            began = perf_counter()
            answer = self._fast_path.answer(kept)
            kept.scope.pop(BEGUN, None)  # a long answer begins anew on the long way
            if answer is not None:
                self._counter.note(kept.rule, answer.status, perf_counter() - began)
            return answer

        offer[REPLAY] = replay

    async def _pass_on(self, scope: Scope, receive: Receive, send: Send, slot: ConcurrencySlot) -> None:
        async def counted_send(message: Any) -> None:
            if message["type"] == "http.response.start":
                message["headers"] = [*message["headers"], NOSNIFF]
                slot.release()  # all is decided, and the client may be slow to read it
                self._counter.note(scope.get(RULE, ""), message["status"], slot.served_s)
                await send(message)
                return
            if not message.get("more_body", False):
                # the server reports a disconnect, at which quart-trio cancels the task that is still in
                # this very call: unshielded, the connection could not be used again
                with trio.move_on_after(LAST_SEND_S, shield=True):
                    await send(message)
                return
            await send(message)

        await self._app(scope, receive, counted_send)

    async def _send(self, status: int, headers: list[tuple[bytes, bytes]], body: bytes, send: Send) -> None:
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body, "more_body": False})

    async def _reject_body(self, refusal: RequestRefusal, scope: Scope, receive: Receive, send: Send) -> None:
        """Respond while the client may still be sending, and let it finish."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_discard_body, receive)  # it starts after the response has, so no 100 Continue is sent
            await self._send_refusal(refusal, scope, send)

    async def _answer_refusal(self, refusal: RequestRefusal, scope: Scope, receive: Receive, send: Send) -> None:
        async with trio.open_nursery() as nursery:
            # the client's remaining body must be read, or hypercorn waits for ever to deliver it
            nursery.start_soon(_discard, receive)
            await self._send_refusal(refusal, scope, send)
            nursery.cancel_scope.cancel()

    async def _send_refusal(self, refusal: RequestRefusal, scope: Scope, send: Send) -> None:
        body, content_type = refusal_bytes(scope["path"], refusal.code, refusal.sentence)
        headers = [
            (b"content-type", content_type.encode()),
            (b"content-length", str(len(body)).encode()),
            NOSNIFF,
        ]
        if refusal.closes:
            headers.append((b"connection", b"close"))
        if refusal.location is not None:
            headers.append((b"location", refusal.location))
        self._counter.note("", refusal.status, 0.0)
        await self._send(refusal.status, headers, body, send)


async def _discard_body(receive: Receive) -> None:
    end = trio.current_time() + DISCARD_S
    with trio.move_on_after(DISCARD_IDLE_S) as waiting:
        while (await receive()).get("more_body", False):
            waiting.deadline = min(end, trio.current_time() + DISCARD_IDLE_S)


async def _discard(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass
