"""A restart skips the signature checks of the facts that the previous run held, and nothing depends on that."""

import os
import shutil
import threading
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio

from shoal import open_node
from shoal.node.config.config import Config
from shoal.node.view import receipt_file
from shoal.node.view.receipt_file import FILE_NAME, FREE_SIZE_MIN, KEPT_S, RECEIPTS_MAX
from shoal.protocol.security.receipts import RECEIPT_SIZE
from shoal.simulations.operations import simulated

SERVICE_COUNT = 30
SPREAD_S = 2
TIMEOUT_S = 30


@pytest.fixture(autouse=True)
def small_catalogs_get_a_file(monkeypatch):
    monkeypatch.setattr(receipt_file, "FACTS_MIN", SERVICE_COUNT)


async def register_all(node):
    for number in range(SERVICE_COUNT):
        await node.register(f"s{number}", 80)


async def fill(cluster):
    """Return the machine that has registered the services, and the one that has verified them."""
    owner, other = cluster.machines[:2]
    await register_all(owner.node)
    await trio.sleep(SPREAD_S)
    return owner, other


async def count_checks_at_start(machine):
    check = Mock()

    def install():
        verifier = machine.node.driver.verifier
        check.side_effect, verifier.check = verifier.check, check

    machine.on_start.append(install)
    await machine.start()
    machine.on_start.remove(install)
    await trio.sleep(SPREAD_S)
    return check.call_count


@pytest.mark.slow
@simulated(nodes=2)
async def test_restart_verifies_only_what_has_changed(cluster):
    owner, other = await fill(cluster)
    await other.stop()
    await owner.node.deregister("s1")
    await owner.node.register("new", 80)

    assert await count_checks_at_start(other) < SERVICE_COUNT / 2
    assert (await other.dig("s1.service.consul")).rcode == "NXDOMAIN"
    for name in ("s2", "new"):
        assert (await other.dig(f"{name}.service.consul")).records == [owner.address]


@pytest.mark.slow
@simulated(nodes=2)
async def test_unusable_file_costs_only_time(cluster):
    owner, other = await fill(cluster)
    await owner.restart()
    await trio.sleep(SPREAD_S)
    path = other.data_dir / FILE_NAME

    def replace_with(create):
        path.unlink()
        create(path)

    damages = [
        lambda: path.write_bytes(path.read_bytes()[1:]),
        lambda: os.truncate(path, RECEIPT_SIZE + 1),
        lambda: path.write_bytes(b"\xff" * (RECEIPTS_MAX + 1) * RECEIPT_SIZE),
        lambda: shutil.copy(owner.data_dir / FILE_NAME, path),
        lambda: replace_with(os.mkfifo),
        lambda: replace_with(os.mkdir),
    ]
    for damage in damages:
        await other.stop()
        damage()
        assert await count_checks_at_start(other) >= SERVICE_COUNT
        assert len(other.node.driver.verifier.receipts.table) <= RECEIPTS_MAX * RECEIPT_SIZE
        assert (await other.dig("s1.service.consul")).records == [owner.address]
    await other.stop()
    assert [*other.data_dir.glob(f"{FILE_NAME}*")] == [path]


@pytest.mark.slow
@simulated(nodes=3)
async def test_receipts_do_not_bring_back_a_revoked_member(cluster):
    owner, other = await fill(cluster)
    await other.stop()
    await cluster.machines[2].node.revoker.revoke(owner.node.local.id, revoked=True)
    await other.start()
    await trio.sleep(20)
    assert other.node.driver.verifier.receipts.table
    assert (await other.dig("s1.service.consul")).rcode == "NXDOMAIN"


@pytest.mark.slow
@simulated(nodes=2)
async def test_receipts_are_released_and_the_next_stop_saves_them_again(cluster):
    _, other = await fill(cluster)
    await other.restart()
    (other.data_dir / FILE_NAME).unlink()
    await trio.sleep(KEPT_S + 1)
    assert not other.node.driver.verifier.receipts.table
    await other.stop()
    assert await count_checks_at_start(other) < SERVICE_COUNT / 2


@simulated(nodes=2)
async def test_run_that_has_not_loaded_the_catalog_keeps_the_file(cluster):
    owner, other = await fill(cluster)
    await register_all(other.node)  # these alone would be worth a file
    await other.stop()
    saved = (other.data_dir / FILE_NAME).read_bytes()
    await owner.lose()
    await other.start()
    await other.stop()
    assert (other.data_dir / FILE_NAME).read_bytes() == saved


@simulated(nodes=2)
async def test_restored_node_starts_without_the_file(cluster):
    owner, other = await fill(cluster)
    await other.stop()
    assert (other.data_dir / FILE_NAME).exists()
    other.restore(other.back_up())
    assert await count_checks_at_start(other) >= SERVICE_COUNT
    assert (await other.dig("s1.service.consul")).records == [owner.address]


@pytest.mark.parametrize("is_full", [True, False], ids=["full", "nearly full"])
@simulated(nodes=2)
async def test_full_disk_gets_no_file(cluster, monkeypatch, is_full):
    _, other = await fill(cluster)
    if is_full:
        other.disk.fill()
    else:
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=FREE_SIZE_MIN - 1))
    await other.stop()
    assert not [*other.data_dir.glob(f"{FILE_NAME}*")]


async def test_stop_does_not_wait_for_a_write_that_hangs(tmp_path, monkeypatch):
    has_begun, has_stopped, has_ended = threading.Event(), threading.Event(), threading.Event()

    def hang(*_, **__):
        has_begun.set()
        has_stopped.wait(TIMEOUT_S)
        has_ended.set()

    monkeypatch.setattr(receipt_file, "replace_file", hang)
    monkeypatch.setattr(receipt_file, "WRITE_WAIT_S", 0.2)
    async with open_node(Config.local(data_dir=tmp_path / "data", bind="127.0.0.1:0")) as node:
        await register_all(node)
    assert has_begun.wait(TIMEOUT_S)
    assert not has_ended.is_set()
    has_stopped.set()
