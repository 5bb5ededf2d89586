"""A revoked cluster token stays revoked through wrong clocks, full disks and lost state."""

import os
import shutil
from base64 import b64encode

import pytest
import trio

from shoal.api.facade.errors import UnknownToken
from shoal.api.facade.tokens import Scope
from shoal.node.runtime.host import running_on
from shoal.node.storage.store import Store
from shoal.protocol.license.cluster_token import issue_token
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from shoal.protocol.swim.keys.key_file import parse_key_file
from shoal.simulations.operations import host, simulated
from tests.node.token_fixture import refuse_commit

pytestmark = pytest.mark.slow

OPERATOR = SigningKey.generate(lambda size: b"\3" * size)
SETTINGS = {"profile": "lan", "cluster_tokens": True, "revocation_operator_key": format_public_key(OPERATOR.public_key)}
DAY_S = 86_400


async def create(machine):
    """Return a token that lasts a day, and its route, once it has spread."""
    now_ms = int(machine.host.wall_time() * 1000)
    times = {"created_ms": now_ms, "expires_ms": now_ms + DAY_S * 1000}
    cluster_id = parse_key_file((machine.data_dir / "cluster.key").read_text()).cluster_id
    token, grant = issue_token(OPERATOR, cluster_id, "test", ["node:read"], entropy=os.urandom, **times)
    await machine.http("/v1/cluster/token-grants", "POST", {"grant": b64encode(grant.raw).decode()})
    await trio.sleep(5)
    assert accepts(machine, token)
    return token, f"/v1/cluster/tokens/{grant.id}"


def accepts(machine, token):
    with running_on(machine.host):
        try:
            return bool(machine.node.facade.tokens.authorize(token, Scope.NODE_READ))
        except UnknownToken:
            return False


async def rejects_until_synced(machine, revoked, kept):
    """Present the revoked token every 10 ms, until the valid one has been accepted for five seconds."""
    accepted = 0
    with trio.fail_after(120):
        while accepted < 500:
            assert not accepts(machine, revoked)
            accepted += accepts(machine, kept)
            await trio.sleep(0.01)


@pytest.mark.parametrize("days", [30, -30])
@simulated(nodes=2, **SETTINGS)
async def test_start_with_a_wrong_clock_erases_nothing(cluster, monkeypatch, days):
    n1, n2 = cluster.machines
    (revoked, route), (kept, later_route) = await create(n1), await create(n1)
    await n1.http(route, "DELETE")
    await trio.sleep(5)
    for epoch in (host.EPOCH + days * DAY_S, host.EPOCH):
        for machine in (n1, n2):
            await machine.stop()
        monkeypatch.setattr(host, "EPOCH", epoch)
        for machine in (n1, n2):
            await machine.start()
        await trio.sleep(20)
    for machine in (n1, n2, await cluster.add()):
        await rejects_until_synced(machine, revoked, kept)
    await n1.http(later_route, "DELETE")
    await cluster.until(lambda: not any(accepts(machine, kept) for machine in cluster.machines), 5)


@pytest.mark.parametrize("days", [30, -30])
@simulated(nodes=3, **SETTINGS)
async def test_revocation_under_a_wrong_clock_spreads(cluster, days):
    token, route = await create(n1 := cluster["n1"])
    n1.host.clock_offset_s = days * DAY_S
    assert (await n1.http(route, "DELETE")).status == 200
    await trio.sleep(5)
    n1.host.clock_offset_s = 0
    assert not any(accepts(machine, token) for machine in cluster.machines)


@simulated(nodes=2, **SETTINGS)
async def test_revocation_on_full_disks_spreads_and_outlives_its_node(cluster, monkeypatch):
    n1, n2 = cluster.machines
    (revoked, route), (kept, _) = await create(n1), await create(n1)
    with monkeypatch.context() as broken:
        broken.setattr(Store, "_commit", refuse_commit)
        for _ in range(2):
            reply = (await n1.http(route, "DELETE")).json()
            assert (reply["code"], "not saved yet" in reply["error"]) == ("NOT_STORED", True)
        await cluster.until(lambda: not accepts(n2, revoked), 2)
        await n1.lose()
        await trio.sleep(30)
    await trio.sleep(10)
    await n2.reboot()
    for machine in (n2, await cluster.add()):
        await rejects_until_synced(machine, revoked, kept)


@pytest.mark.parametrize("down_s", [0, 60])
@pytest.mark.parametrize("has_seed", [True, False])
@simulated(nodes=3, **SETTINGS)
async def test_node_that_lost_its_database_never_accepts_a_revoked_token(cluster, has_seed, down_s):
    n1, n2, _ = cluster.machines
    (revoked, route), (kept, _) = await create(n1), await create(n1)
    await n1.http(route, "DELETE")
    await trio.sleep(5)
    await n1.crash()
    for path in n1.data_dir.glob("state.db*"):
        path.unlink()
    await trio.sleep(down_s)
    await n1.start([n2] if has_seed else [])
    await rejects_until_synced(n1, revoked, kept)


@simulated(nodes=2, **SETTINGS)
async def test_node_with_an_older_directory_relearns_its_own_revocation(cluster, tmp_path):
    n1, n2 = cluster.machines
    token, route = await create(n1)
    older = shutil.copytree(n1.data_dir, tmp_path / "older")
    await n1.http(route, "DELETE")
    await trio.sleep(5)
    await n1.stop()
    n1.data_dir = older
    await n1.start()
    await cluster.until(lambda: not accepts(n1, token), 5)
    assert not accepts(n2, token)
