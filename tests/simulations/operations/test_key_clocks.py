"""Key changes are ordered by their versions, whichever clock was wrong when the earlier ones were signed."""

import os
from base64 import b64encode

import pytest
import trio

from shoal.node.clock import unix_ms
from shoal.protocol.license.operator_signature import sign_key_change
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from shoal.protocol.wire.key_change import KeyStep, derive_key_id
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

KEYS = "/v1/cluster/keys"
OPERATOR = SigningKey.generate(lambda size: b"\3" * size)
HOUR_S = 3_600
YEAR_S = 365 * 24 * HOUR_S


async def key_ids(machine):
    return [key["id"] for key in (await machine.http(KEYS)).json()["keys"]]


async def rotate_as_operator(machine, version):
    key = os.urandom(32)
    keyring = machine.node.keyring.keyring
    steps = [(KeyStep.ADD, key), (KeyStep.USE, derive_key_id(key)), *((KeyStep.RETIRE, id) for id in keyring.key_ids)]
    signed = [sign_key_change(OPERATOR, keyring.cluster_id, step, version, one, rotates=True) for step, one in steps]
    return await machine.http(f"{KEYS}/rotate", "POST", {"statements": [b64encode(one).decode() for one in signed]})


@simulated(nodes=2, revocation_operator_key=format_public_key(OPERATOR.public_key))
async def test_rotation_that_is_signed_too_low_changes_nothing(cluster):
    n1, n2 = cluster.machines
    ahead = (await rotate_as_operator(n1, unix_ms() + 8 * HOUR_S * 1000)).json()["key"]
    assert (await rotate_as_operator(n2, unix_ms())).status == 409
    assert await key_ids(n1) == await key_ids(n2) == [ahead]

    version = (await n2.http(KEYS)).json()["version"]
    above = (await rotate_as_operator(n2, version + 1)).json()["key"]
    assert await key_ids(n1) == await key_ids(n2) == [above]


@pytest.mark.parametrize("ahead_s", [8 * HOUR_S, 20 * YEAR_S, -20 * YEAR_S])
@simulated(nodes=2)
async def test_members_with_different_clocks_rotate_in_turn(cluster, ahead_s):
    await trio.sleep(70)
    cluster["n1"].shift_clock(ahead_s)
    for machine in cluster.machines * 2:
        key = (await machine.http(f"{KEYS}/rotate", "POST")).json()["key"]
        assert await key_ids(cluster["n1"]) == await key_ids(cluster["n2"]) == [key]
