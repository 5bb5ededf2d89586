"""Sends requests through each library's transports, with or without an event loop."""

import asyncio
from importlib import import_module

import trio

URL = "http://web.service.consul/"


class Caller:
    """Sends requests with one kind of client."""

    def __init__(self, library, loop, source):
        self.library = import_module(library)
        self._transports = import_module(f"shoal.{library}")
        self._loop = loop
        self._source = source

    def send(self, *urls, method="GET", content=None, timeout=5, **options):
        """Send each request through one new transport, and return the port or the error of each."""
        arguments = {"content": content, "timeout": timeout}

        def send_sync():
            with self.library.Client(transport=self._transports.Transport(self._source, **options)) as http:
                for url in urls:
                    try:
                        results.append(int(http.request(method, url, **arguments).text))
                    except self.library.HTTPError as error:
                        results.append(error)

        async def send_async():
            transport = self._transports.AsyncTransport(self._source, **options)
            async with self.library.AsyncClient(transport=transport) as http:
                for url in urls:
                    try:
                        results.append(int((await http.request(method, url, **arguments)).text))
                    except self.library.HTTPError as error:
                        results.append(error)

        results = []
        runs = {"sync": send_sync, "asyncio": lambda: asyncio.run(send_async()), "trio": lambda: trio.run(send_async)}
        runs[self._loop]()
        return results
