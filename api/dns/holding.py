"""Holds the queries that queued up during a restart until the new process has synced its catalog."""

from typing import Final

import trio

from shoal.api.dns.query import DnsQuery
from shoal.api.dns.records import Answer, decode_name
from shoal.api.dns.responder import Responder
from shoal.api.dns.zone import Options
from shoal.api.facade import Facade

HOLD_S: Final = 3.0
"""Counted from startup and not per query, so that a node that cannot sync goes on to fail queries at once."""


class HoldingResponder(Responder):
    """The responder for inherited sockets. Names that the catalog cannot contain never wait."""

    def __init__(self, facade: Facade, options: Options) -> None:
        super().__init__(facade, options)
        self._hold_until = trio.current_time() + HOLD_S

    def respond_now(self, query: DnsQuery, *, is_tcp: bool, client: str = "") -> bytes | None:
        return None if self._is_held(query) else super().respond_now(query, is_tcp=is_tcp, client=client)

    async def _answer(self, query: DnsQuery) -> Answer:
        if self._is_held(query):
            with trio.move_on_at(self._hold_until):
                await self._catalog.completeness.wait_readable()
        return await super()._answer(query)

    def _is_held(self, query: DnsQuery) -> bool:
        if self._catalog.completeness.is_readable or trio.current_time() >= self._hold_until:
            return False
        return bool(query.question and self._zone.domain_of(decode_name(query.name)))
