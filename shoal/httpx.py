"""Transports that send httpx's requests for names such as `web.service.consul` to the service's instances.

with httpx.Client(transport=shoal.httpx.Transport(cluster)) as http:
    http.get("http://web.service.consul/")
"""

import httpx

from shoal.discovery import transport

__all__ = ["AsyncTransport", "Transport"]


class Transport(transport.SyncTransport, httpx.BaseTransport):
    """A transport for `httpx.Client`. It balances by weight, and tries another instance if it cannot connect."""

    library = httpx


class AsyncTransport(transport.AsyncTransport, httpx.AsyncBaseTransport):
    """The same for `httpx.AsyncClient`, under asyncio or Trio."""

    library = httpx
