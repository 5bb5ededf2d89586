"""Helpers for tests of embedded nodes."""

import asyncio
from collections.abc import Awaitable, Callable

SOON_S = 20.0


def run(main: Callable[[], Awaitable[None]]) -> None:
    """Run a test's program on asyncio, for so long at most."""

    async def bounded() -> None:
        async with asyncio.timeout(2 * SOON_S):
            await main()

    asyncio.run(bounded())
