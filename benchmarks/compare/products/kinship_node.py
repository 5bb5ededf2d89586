"""A standalone kinship node. Usage: NAME HOST:PORT KEY|plain [SEED...]. Prints one line per event.

It uses kinship's native asyncio interface, so only the protocol wakes an idle node. The blocking interface polls for
signals ten times a second, which accounts for half of its CPU time. SIGINT and SIGTERM cause a graceful leave. This
file imports nothing from Shoal.
"""

import asyncio
import os
import signal
import sys

import kinship

STATUSES = {
    "MemberJoined": "alive",
    "MemberRecovered": "alive",
    "MemberSuspect": "suspect",
    "MemberDead": "failed",
    "MemberLeft": "left",
}


async def main(name: str, bind: str, key: str, seeds: list[str]) -> None:
    """Run the node until a signal stops it."""
    stopping = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stopping.set)
    security = {"insecure_plaintext": True} if key == "plain" else {"keys": [bytes.fromhex(key)]}
    cluster = kinship.Cluster(kinship.Config.lan(name=name, bind=bind, seeds=seeds, **security))
    await cluster.start()
    events = cluster.events()
    for member in cluster.members():
        if member.name != name:
            _print("alive", member.name)  # it may have joined before the events were subscribed to
    printing = asyncio.create_task(_print_events(events))
    await stopping.wait()
    await cluster.leave()
    await cluster.close()
    await printing


async def _print_events(events: kinship.EventStream) -> None:
    async for event in events:
        status = STATUSES.get(type(event).__name__)
        if status is not None:
            _print(status, event.member.name)


def _print(status: str, name: str) -> None:
    os.write(1, f"member {status} {name}\n".encode())


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2], sys.argv[3], sys.argv[4:]))
