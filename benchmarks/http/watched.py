"""The node of `alarm` that is under load: as an agent runs it, with the lateness of every timer kept.

    python -m benchmarks.http.watched DATA_DIR KEY_FILE SEED

It prints `ports http=PORT control=PORT`, and serves until it is killed. On the control port, GET /samples returns the
lateness of each timer as a JSON list of seconds; GET /reset clears them.
"""

import sys
from pathlib import Path

import msgspec
import trio

from shoal import Config, open_node
from shoal.agent.http import start_http
from shoal.api.facade import Facade
from shoal.benchmarks.http.server import bare_asgi, serve_bare
from shoal.benchmarks.lateness import RecordingLateness
from shoal.node.process import parent_death
from shoal.node.transport.driver import LATENESS_BUCKETS_S


async def main(data_dir: str, key_file: str, seed: str) -> None:
    """Join through the seed, and serve."""
    config = Config.lan(
        name="watched",
        bind="127.0.0.1:0",
        http="127.0.0.1:0",
        join=[seed],
        data_dir=Path(data_dir),
        key_file=Path(key_file),
        log_level="error",
        piggyback_probe=False,  # so that each probe begins with a timer
    )
    async with open_node(config) as node, trio.open_nursery() as nursery:
        lateness = node.driver.lateness = RecordingLateness(LATENESS_BUCKETS_S)

        def control(path: str) -> bytes:
            if path == "/reset":
                lateness.samples.clear()
            return msgspec.json.encode(lateness.samples)

        listening = await start_http(nursery, Facade(node), config, trio.Event())
        control_port = await nursery.start(serve_bare, bare_asgi(control))
        if listening.http is not None:
            print(f"ports http={listening.http.port} control={control_port}", flush=True)
        await trio.sleep_forever()


if __name__ == "__main__":
    parent_death.die_with_parent()
    trio.run(main, sys.argv[1], sys.argv[2], sys.argv[3])
