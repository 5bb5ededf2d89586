"""Services amid kill -9: a confirmed registration, deregistration or maintenance survives it."""

import json
import os
import select
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import pytest
import trio

from shoal.node.config.config import Config
from shoal.node.process import parent_death
from shoal.node.services.registry import ServiceRegistry
from shoal.node.storage.store import Store
from tests.node.service_fixture import open_services
from tests.support.effort import long_cases
from tests.support.programs import running

pytestmark = pytest.mark.end_to_end

KILL_WITHIN_S = 0.05
"""A change takes about a millisecond: some dozens are made, and the kill comes during one."""
ANSWERS_MIN = 3
"""Changes that every second process makes at least: a busy disk takes 10 ms for each."""
START_WITHIN_S = 60.0


@dataclass
class ConfirmedServices:
    """What was confirmed, and the one change that was under way at the last kill."""

    stands: dict[str, int] = field(default_factory=dict)
    """Version by id: 0 for a maintenance."""
    undecided: str = ""
    change_count: int = 0
    gone_count: int = 0

    def read(self, words: list[str | int]) -> None:
        """Apply one line that the process printed."""
        match words:
            case ["begin", str(id)]:
                self.undecided = id
            case ["stands", str(id), int(version)]:
                self.stands[id] = version
                self.undecided = ""
                self.change_count += 1
            case ["gone", str(id)]:
                self.drop(id)
                self.undecided = ""
                self.gone_count += 1

    def drop(self, id: str) -> None:
        """Record that something was removed; the maintenance of a service is removed with it."""
        self.stands.pop(id, None)
        self.stands.pop(f"m:{id}", None)

    def settle(self, registry: ServiceRegistry) -> None:
        """Record what the disk has for the change that was not confirmed."""
        id, services = self.undecided, registry.services()
        if id.startswith("m:"):
            self.stands.pop(id, None)
            if f"_service_maintenance:{id[2:]}" in registry.checks():
                self.stands[id] = 0
        elif id in services:
            self.stands[id] = services[id].port
        else:
            self.drop(id)
        self.undecided = ""

    def check(self, registry: ServiceRegistry) -> None:
        """Check that the disk has exactly what was confirmed, and each service its checks."""
        held = {id: service.port for id, service in registry.services().items()}
        checks = set()
        for id, version in self.stands.items():
            if id.startswith("m:"):
                checks.add(f"_service_maintenance:{id[2:]}")
            elif version % 2:
                checks.add(f"service:{id}")
        assert held == {id: version for id, version in self.stands.items() if not id.startswith("m:")}
        assert set(registry.checks()) == checks


@pytest.mark.parametrize("rounds", [6, *long_cases(15)])
def test_acknowledged_service_changes_survive_sigkill(rounds: int, tmp_path: Path) -> None:
    rng, confirmed = Random(11), ConfirmedServices()
    data_dir = tmp_path / "data"
    for number in range(rounds):
        _live_and_die(data_dir, number, rng.random() * KILL_WITHIN_S, confirmed)
        trio.run(_check_disk, data_dir, confirmed)
    assert confirmed.change_count + confirmed.gone_count >= rounds // 2 * ANSWERS_MIN
    assert confirmed.gone_count


async def _check_disk(data_dir: Path, confirmed: ConfirmedServices) -> None:
    with Store.open(data_dir) as store:
        registry = await open_services(Config(data_dir=data_dir), store)
        confirmed.settle(registry)
        confirmed.check(registry)


def _live_and_die(data_dir: Path, seed: int, life_s: float, confirmed: ConfirmedServices) -> None:
    """Run one process until it is killed, and record what it confirmed.

    Every second one is killed only after some answers, however slow the disk is.
    """
    printed = b""
    with running(
        [sys.executable, "-m", "tests.end_to_end.storage.service_process", str(data_dir), str(seed)],
        stdout=subprocess.PIPE,
        env=os.environ | {parent_death.VARIABLE: str(os.getpid())},
    ) as process:
        assert select.select([process.stdout], [], [], START_WITHIN_S)[0], "it did not begin"
        if seed % 2:
            printed = b"".join(
                process.stdout.readline() for _ in range(1 + 2 * ANSWERS_MIN)
            )  # each change prints two lines: before and after
        time.sleep(life_s)
        process.kill()
        printed += process.stdout.read()
    for line in printed.split(b"\n")[:-1]:  # the last line may be cut
        confirmed.read(json.loads(line))
