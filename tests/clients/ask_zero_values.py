"""Refresh the table of zero values with the results of a real Consul.

    python -m tests.clients.ask_zero_values 127.0.0.1:8500

The address is that of the HTTP API of a fresh `consul agent -dev -node n1`.
"""

import sys
from typing import Any

import trio

from tests.api.consul.zero_values import cases, run_case, write_table
from tests.clients.ask_filters import Agent


async def record(agent: Agent) -> None:
    """Run every case, and write the table."""

    async def send(method: str, path: str, body: Any) -> tuple[int, bytes]:
        status, text = agent.ask(method, f"/v1/{path}", body)
        return status, text.encode()

    write_table({case.name: await run_case(send, case) for case in cases()})


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    trio.run(record, Agent(sys.argv[1]))
