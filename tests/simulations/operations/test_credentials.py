"""Every kind of credential, in every state, through every mishap of the node that issued it.

n1 founds the cluster. n2 joins with a token, so it inherits ACLs and the operator key. It issues the credentials, has
the mishap, and is then shown them.
"""

import resource
from base64 import b64encode
from contextlib import asynccontextmanager, contextmanager, suppress
from random import Random

import pytest
import trio

from shoal.node.clock import unix_ms
from shoal.node.runtime.host import random_bytes
from shoal.node.storage.backup import restore_backup, write_backup
from shoal.node.storage.file import write_file
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.cluster_token import issue_token
from shoal.protocol.license.operator_signature import sign_as_operator, sign_key_change
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from shoal.protocol.ulid import parse_ulid
from shoal.protocol.wire.key_change import KeyStep, derive_key_id
from shoal.simulations.operations import simulated
from tests.support.effort import long_except

OPERATOR = SigningKey.generate(Random(1).randbytes)
NEXT_OPERATOR = SigningKey.generate(Random(2).randbytes)
HOUR_S = 3_600
DAY_S = 24 * HOUR_S
SETTLE_S = 3
RETRY_S = 35
"""Long enough for the node to retry a failed write."""


class Credential:
    can_expire = True

    def __init__(self, cluster, cluster_id):
        self.cluster, self.cluster_id, self.issuer = cluster, cluster_id, cluster["n2"]

    async def call(self, route, method="POST", body=None):
        reply = await self.issuer.http(f"/v1/cluster/{route}", method, body)
        assert reply.status < 300 or b"not saved yet" in reply.body, reply.body
        return reply.json()

    async def is_admitted(self, machine):
        """Start a machine, and return whether the issuer sees it alive."""
        with suppress(InvalidRequest, RuntimeError):  # a rejected node does not start
            await machine.start([self.issuer])
        await trio.sleep(3)
        is_alive = machine.is_running and self.issuer.statuses().get(machine.name) == "alive"
        if machine.is_running:
            await machine.leave()
        return is_alive


class LocalToken(Credential):
    async def issue(self):
        created = await self.call("tokens", body={"name": "ci", "scopes": ["node:read"], "expires_in": "8h"})
        self.id, self.secret = created["id"], created["token"]

    async def revoke(self):
        return await self.call(f"tokens/{self.id}", "DELETE")

    async def works(self):
        return {200: True, 401: False}[(await self.issuer.http("/v1/cluster/members", token=self.secret)).status]


class AdminToken(LocalToken):
    can_expire = False

    async def issue(self):
        self.secret = (self.issuer.data_dir / "admin.token").read_text().strip()
        [self.id] = [token["id"] for token in (await self.call("tokens", "GET"))["tokens"]]
        await self.call("tokens", body={"name": "successor", "scopes": ["admin"]})


class DashboardToken(LocalToken):
    async def issue(self):
        code = (await self.call("sign-in/codes"))["code"]
        self.secret = (await self.call("sign-in", body={"code": code}))["token"]
        self.id = (await self.call("tokens", "GET"))["tokens"][-1]["id"]


class ClusterToken(LocalToken):
    scopes = ("node:read",)

    async def issue(self):
        times = {"created_ms": unix_ms(), "expires_ms": unix_ms() + 8 * HOUR_S * 1000}
        self.secret, grant = issue_token(OPERATOR, self.cluster_id, "ci", self.scopes, **times, entropy=random_bytes)
        self.id = (await self.call("token-grants", body={"grant": b64encode(grant.raw).decode()}))["id"]


class IssuerOfDashboardToken(ClusterToken):
    """A cluster token that ran `shoal ui`. It is the session that is tried."""

    scopes = ("admin",)

    async def issue(self):
        await super().issue()
        code = (await self.issuer.http("/v1/cluster/sign-in/codes", "POST", token=self.secret)).json()["code"]
        self.secret = (await self.call("sign-in", body={"code": code}))["token"]


class JoinToken(Credential):
    async def issue(self):
        created = await self.call("join-tokens", body={"uses": 10, "expires_in": "8h"})
        self.id, self.secret = created["id"], created["token"]

    async def revoke(self):
        return await self.call(f"join-tokens/{self.id}", "DELETE")

    async def works(self):
        return await self.is_admitted(self.cluster.create(key_file=None, join_token=self.secret))


class ClusterKey(Credential):
    can_expire = False

    async def issue(self):
        self.file = self.issuer.data_dir.parent / "stolen.key"
        write_file(self.file, (self.issuer.data_dir / "cluster.key").read_bytes())
        [self.id] = [key["id"] for key in (await self.call("keys", "GET"))["keys"]]
        key = random_bytes(32)
        await self.change(KeyStep.ADD, key)
        await trio.sleep(SETTLE_S)
        await self.change(KeyStep.USE, derive_key_id(key))

    async def change(self, step, key):
        signed = sign_key_change(OPERATOR, self.cluster_id, step, unix_ms(), key)
        return await self.call("keys", body={"statement": b64encode(signed).decode()})

    async def revoke(self):
        return await self.change(KeyStep.RETIRE, bytes.fromhex(self.id))

    async def works(self):
        return await self.is_admitted(self.cluster.create(key_file=self.file))


class NodeKey(Credential):
    can_expire = False

    async def issue(self):
        self.holder = await self.cluster.add()
        await self.cluster.converge()
        self.id = self.holder.node.local.id
        await self.holder.leave()

    async def revoke(self):
        signed = sign_as_operator(OPERATOR, self.cluster_id, self.id, unix_ms(), revoked=True)
        return await self.call("revocations", body={"statement": b64encode(signed).decode()})

    async def works(self):
        return await self.is_admitted(self.holder)


class OperatorKey(Credential):
    can_expire = False

    async def issue(self):
        pass

    async def revoke(self):
        for machine in self.cluster.running:
            machine.settings["revocation_operator_key"] = format_public_key(NEXT_OPERATOR.public_key)
            await machine.restart()

    async def works(self):
        signed = sign_as_operator(OPERATOR, self.cluster_id, bytes(1) + random_bytes(15), unix_ms(), revoked=True)
        reply = await self.issuer.http("/v1/cluster/revocations", "POST", {"statement": b64encode(signed).decode()})
        return reply.status == 200


# Each mishap is a context, inside which the credential is revoked or expires.


@asynccontextmanager
async def restart(machine):
    yield
    await machine.crash()


@asynccontextmanager
async def restore(machine):
    yield
    async with older_restore(machine):
        pass


@asynccontextmanager
async def older_restore(machine):
    backup = machine.data_dir.parent / "backup"
    write_backup(machine.data_dir, backup)
    yield
    await machine.lose()
    machine.wipe()
    restore_backup(backup, machine.data_dir)


@asynccontextmanager
async def lost_database(machine):
    yield
    await machine.stop()
    for file in machine.data_dir.glob("state.db*"):
        file.unlink()


@contextmanager
def no_space():
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)


@asynccontextmanager
async def full_disk(machine):
    host, run = machine.host, machine.host.run_in_thread
    host.run_in_thread = lambda work, limiter: run(no_space()(work), limiter)
    yield
    host.run_in_thread = run
    await trio.sleep(RETRY_S)
    await machine.crash()


@asynccontextmanager
async def clock_jump(machine):
    yield
    machine.clock_offset_s += 30 * DAY_S
    await machine.restart()
    await trio.sleep(SETTLE_S)
    await machine.stop()
    machine.clock_offset_s -= 30 * DAY_S


KINDS = [AdminToken, LocalToken, DashboardToken, ClusterToken, JoinToken, ClusterKey, NodeKey, OperatorKey]
MISHAPS = [restart, restore, older_restore, lost_database, full_disk, clock_jump]
STATES = [
    (kind, state)
    for kind in KINDS
    for state in ("valid", "revoked", "expired")
    if kind.can_expire or state != "expired"
]

# A credential works afterward exactly if it was valid, but for those that only their issuer knows about.
LOCAL = [LocalToken, DashboardToken, JoinToken]
LOST = {(kind, "valid", lost_database) for kind in LOCAL}
LOST |= {(JoinToken, "valid", restore), (JoinToken, "valid", older_restore)}
REVIVED = {(kind, "revoked", older_restore) for kind in [AdminToken, LocalToken, DashboardToken]}

ROWS = [(kind, state, mishap) for kind, state in STATES for mishap in MISHAPS]
# CI tries every revocation with every mishap, the two mishaps that threaten the other states most, and the exceptions.
IN_CI = {("valid", restart), ("valid", lost_database), ("expired", restart), ("expired", clock_jump)}
QUICK_ROWS = [row for row in ROWS if row[1] == "revoked" or row[1:] in IN_CI or row in LOST]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "state", "mishap"), long_except(ROWS, *QUICK_ROWS))
@simulated()
async def test_credential_fails_closed(cluster, kind, state, mishap):
    n1 = await cluster.add(
        acl=True, cluster_tokens=True, revocation_operator_key=format_public_key(OPERATOR.public_key)
    )
    n2 = await cluster.add(key_file=None, join_token=(await n1.http("/v1/cluster/join-tokens", "POST")).json()["token"])
    del n2.settings["join_token"]
    await cluster.converge()
    credential = kind(cluster, parse_ulid((await n1.http("/v1/cluster/identity")).json()["cluster_id"]))
    await credential.issue()
    assert await credential.works()

    async with mishap(n2):
        if state == "revoked":
            reply = await credential.revoke()
            if kind is not OperatorKey:  # which is only in the configuration
                assert ("not saved yet" in str(reply)) == (mishap is full_disk)
        elif state == "expired":
            for machine in (n1, n2):
                machine.clock_offset_s = machine.host.clock_offset_s = 9 * HOUR_S
        if state != "valid":
            assert not await credential.works()
        await trio.sleep(SETTLE_S)
    await n2.start([n1])
    await trio.sleep(SETTLE_S)

    row = (kind, state, mishap)
    assert await credential.works() == ((state == "valid" and row not in LOST) or row in REVIVED)
    assert (await n2.http("/v1/cluster/members", token="unknown")).status == 401
    assert n2.node.facade.config.revocation_operator_key == n1.settings["revocation_operator_key"]


@pytest.mark.slow
@pytest.mark.parametrize("issuer", ["cluster token", "admin.token"])
@simulated()
async def test_dashboard_session_survives_a_restart_and_still_ends_with_its_issuer(cluster, issuer):
    n1 = await cluster.add(
        acl=True, cluster_tokens=True, revocation_operator_key=format_public_key(OPERATOR.public_key)
    )
    n2 = await cluster.add(key_file=None, join_token=(await n1.http("/v1/cluster/join-tokens", "POST")).json()["token"])
    del n2.settings["join_token"]
    await cluster.converge()
    kind = IssuerOfDashboardToken if issuer == "cluster token" else DashboardToken
    session = kind(cluster, parse_ulid((await n1.http("/v1/cluster/identity")).json()["cluster_id"]))
    await session.issue()
    await n2.restart()
    assert await session.works()

    if issuer == "cluster token":
        assert (await n1.http(f"/v1/cluster/tokens/{session.id}", "DELETE")).status == 200
        await trio.sleep(SETTLE_S)
        assert not await session.works()
    else:
        (n2.data_dir / "admin.token").unlink()
    await n2.restart()
    assert not await session.works()
