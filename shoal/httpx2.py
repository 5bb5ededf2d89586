"""Transports that send httpx2's requests for names such as `web.service.consul` to the service's instances.

with httpx2.Client(transport=shoal.httpx2.Transport(cluster)) as http:
    http.get("http://web.service.consul/")
"""

import httpx2

from shoal.discovery import transport

__all__ = ["AsyncTransport", "Transport"]


class Transport(transport.SyncTransport, httpx2.BaseTransport):
    """A transport for `httpx2.Client`. It balances by weight, and tries another instance if it cannot connect."""

    library = httpx2


class AsyncTransport(transport.AsyncTransport, httpx2.AsyncBaseTransport):
    """The same for `httpx2.AsyncClient`, under asyncio or Trio."""

    library = httpx2
