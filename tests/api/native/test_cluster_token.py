"""Cluster tokens over HTTP: announced, accepted by each listener, listed and revoked."""

import json
import os
from base64 import b64encode

import pytest
import trio
import trio.testing

from shoal.node.clock import unix_ms
from shoal.protocol.license.cluster_token import LIFETIME_MAX_MS, issue_token
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from tests.api.http_client import ADMIN, fetch, fetch_consul
from tests.api.memory_node import CLUSTER_ID, MemoryNode, remote_service

OPERATOR = SigningKey.generate(lambda size: b"\3" * size)
GRANTS = "/v1/cluster/token-grants"


def make_node():
    return MemoryNode(cluster_tokens=True, revocation_operator_key=format_public_key(OPERATOR.public_key))


def issue(name="prometheus", scopes=("node:read", "service:read"), age_ms=0, lifetime_ms=3_600_000):
    """Return a token, and the request body that announces it."""
    times = {"created_ms": unix_ms() - age_ms, "expires_ms": unix_ms() - age_ms + lifetime_ms}
    token, grant = issue_token(OPERATOR, CLUSTER_ID, name, scopes, entropy=os.urandom, **times)
    return token, json.dumps({"grant": b64encode(grant.raw).decode()}).encode()


async def statuses(view, token):
    return [
        (await fetch(view, "GET", "/v1/cluster/members", {"Authorization": f"Bearer {token}"}, acl=True)).status,
        (await fetch(view, "GET", "/v1/agent/members", {"X-Nomad-Token": token}, acl=True)).status,
        (await fetch_consul(view, "GET", "/v1/catalog/nodes", headers={"X-Consul-Token": token}, acl=True)).status,
        (await fetch_consul(view, "GET", f"/v1/catalog/nodes?token={token}", acl=True)).status,
    ]


@pytest.mark.slow
async def test_token_works_in_every_dialect_until_it_is_revoked():
    view, (token, body) = make_node(), issue(name="\U0001f41f" * 64)
    created = await fetch(view, "POST", GRANTS, ADMIN, body)
    assert (created.status, created.json["cluster"], created.json["revoked"]) == (201, True, False)
    assert await statuses(view, token) == [200] * 4
    assert (await fetch(view, "GET", "/v1/cluster/tokens", {"X-Nomad-Token": token})).status == 403

    assert (await fetch(view, "DELETE", f"/v1/cluster/tokens/{created.json['id']}", ADMIN)).status == 200
    assert await statuses(view, token) == [401, 403, 403, 403]
    listed = (await fetch(view, "GET", "/v1/cluster/tokens", ADMIN)).json["tokens"][-1]
    assert (listed["id"], listed["revoked"]) == (created.json["id"], True)


async def test_admin_cluster_token_signs_in_to_the_dashboard():
    view, (token, _) = make_node(), issue(scopes=["admin"])
    assert (await fetch(view, "POST", "/v1/cluster/sign-in/codes", {"X-Nomad-Token": token})).status == 201


async def test_blocking_query_returns_nothing_after_the_revocation():
    view, (token, body) = make_node(), issue()
    id, headers = (await fetch(view, "POST", GRANTS, ADMIN, body)).json["id"], {"X-Consul-Token": token}
    index = (await fetch_consul(view, "GET", "/v1/catalog/services", headers=headers, acl=True)).headers[
        "x-consul-index"
    ]

    async def revoke_and_change():
        await trio.testing.wait_all_tasks_blocked()
        await view.tokens.revoke(id)
        view.add_remote("n2", remote_service("web"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(revoke_and_change)
        blocked = await fetch_consul(view, "GET", f"/v1/catalog/services?index={index}", headers=headers, acl=True)
    assert blocked.status == 403


@pytest.mark.parametrize(
    "fields",
    [
        {"scopes": ["node:raed"]},
        {"name": "admin.token"},
        {"name": " "},
        {"age_ms": 7_200_000},
        {"lifetime_ms": LIFETIME_MAX_MS + 1_000},
    ],
    ids=str,
)
async def test_unusable_grant_is_rejected(fields):
    view = make_node()
    assert (await fetch(view, "POST", GRANTS, ADMIN, issue(**fields)[1])).status == 400
    assert not view.node.cluster_tokens.list()


@pytest.mark.parametrize("body", [b"{}", b'{"grant": "?"}', b'{"grant": ""}', b'{"grant": "AAAA"}', b'{"grant": 1}'])
async def test_malformed_grant_is_rejected(body):
    assert (await fetch(make_node(), "POST", GRANTS, ADMIN, body)).status == 400


async def test_cluster_tokens_are_off_by_default():
    view, (token, body) = MemoryNode(), issue()
    assert (await fetch(view, "POST", GRANTS, ADMIN, body)).status == 400
    assert await statuses(view, token) == [401, 403, 403, 403]


@pytest.mark.parametrize(("ahead_ms", "status"), [(60_000, 201), (8 * 3_600_000, 400), (10**11, 400)])
async def test_clock_that_is_ahead_cannot_multiply_a_tokens_lifetime(ahead_ms, status):
    _, body = issue(age_ms=-ahead_ms, lifetime_ms=3_600_000)
    assert (await fetch(make_node(), "POST", GRANTS, ADMIN, body)).status == status
