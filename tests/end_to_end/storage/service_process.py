"""A program that changes services and checks until it is killed, and prints each change before and after it.

Run as `python -m tests.end_to_end.storage.service_process DATA_DIR SEED`. Lines of JSON: `["begin", id]`, then
`["stands", id, version]` or `["gone", id]`. The id is that of a service, and the version its port; or it is `m:` and
the id of a service, for its maintenance. A service of an odd version has a check, one of an even version has none.
"""

import json
import sys
from pathlib import Path
from random import Random

import trio

from shoal.node.config.config import Config
from shoal.node.process import parent_death
from shoal.node.services.registry import ServiceRegistry
from shoal.node.storage.store import Store
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service
from tests.node.service_fixture import open_services

SERVICES = 6


def print_line(*words: object) -> None:
    """Print a line at once."""
    sys.stdout.write(json.dumps(words) + "\n")
    sys.stdout.flush()


async def change(registry: ServiceRegistry, rng: Random, version: int) -> None:
    """Register, deregister, or put into maintenance one service."""
    id = f"s{rng.randrange(SERVICES)}"
    held, kind = id in registry.services(), rng.random()
    if held and kind < 0.2:
        print_line("begin", id)
        await registry.deregister_service(id)
        print_line("gone", id)
    elif held and kind < 0.4:
        print_line("begin", f"m:{id}")
        enabled = f"_service_maintenance:{id}" not in registry.checks()
        await registry.set_maintenance(id, enabled=enabled, reason="r")
        print_line(*(("stands", f"m:{id}", 0) if enabled else ("gone", f"m:{id}")))
    else:
        checks = [CheckDefinition(name="c", ttl_s=60.0)] if version % 2 else []
        print_line("begin", id)
        await registry.register_service(Service(id, "name", port=version), checks, replace_checks=True)
        print_line("stands", id, version)


async def main(data_dir: Path, seed: int) -> None:
    """Change services until killed."""
    rng = Random(seed)
    with Store.open(data_dir) as store:
        registry = await open_services(Config(data_dir=data_dir), store)
        print_line("began")
        for number in range(60_000):
            await change(registry, rng, (seed * 1_000 + number) % 60_000 + 1)


if __name__ == "__main__":
    parent_death.die_with_parent()
    trio.run(main, Path(sys.argv[1]), int(sys.argv[2]))
