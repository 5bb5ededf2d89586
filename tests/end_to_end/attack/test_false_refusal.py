"""An attacker without a key, at the address of a seed, who sends an unauthenticated refusal to every joining node."""

import os
import time
from pathlib import Path

import pytest

from shoal.protocol.refusal import Refusal
from shoal.simulations.processes.cluster import Cluster
from tests.support.polling import hold_for, wait_until
from tests.support.strange_server import refuse, strange_server

pytestmark = pytest.mark.end_to_end

REFUSED_FOR_S = 3.0
"""How soon a node that gave up after the first refusal would have ended: within half a second."""
ANSWERED_WITHIN_S = 2.0
SAYS_BOTH = (
    "does not have this node's cluster key, which was retired or belongs to another cluster: start this node "
    "with a copy of the peer's `cluster.key` (`shoal agent --key-file FILE`), or check that the address "
    "belongs to a member"
)


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    """Prepare a cluster without a member."""
    return Cluster(tmp_path)


@pytest.mark.parametrize("reason", [Refusal.UNKNOWN_KEY, Refusal.VERSION])
def test_forged_plaintext_refusal_does_not_stop_a_service(cluster: Cluster, reason: Refusal) -> None:
    """The node reports why it is not ready, and joins when the real seed returns."""
    node, seed = cluster.make("n2"), cluster.make("n1")
    try:
        with strange_server(refuse(reason)) as address:
            node.start(join=[address])
            sentence = f"not joined yet: {address}{reason.sentence.removeprefix('the peer')}"
            wait_until("it gives the reason", lambda: node.ask("GET", "/readyz").json().get("error") == sentence)
            hold_for(REFUSED_FOR_S, "it runs, and is not ready", lambda: node.ask("GET", "/readyz").status == 503)
            assert f"not joined through {address} yet: " in node.messages()
        seed.bind = address
        seed.start()
        wait_until("it joins", lambda: node.sees("n1", "alive"))
        wait_until("it is ready", lambda: node.ask("GET", "/readyz").status == 200)
    finally:
        cluster.take_down()


def test_third_plaintext_refusal_stops_an_interactive_agent(cluster: Cluster) -> None:
    node = cluster.make("n2")
    controller, terminal = os.openpty()
    try:
        with strange_server(refuse(Refusal.UNKNOWN_KEY)) as address, os.fdopen(terminal, "wb") as node.terminal:
            node.spawn(join=[address])
            assert node.wait_end() == 1
            assert f"{address} {SAYS_BOTH}" in os.read(controller, 65_536).decode()
    finally:
        os.close(controller)
        cluster.take_down()


def test_plaintext_refusal_fails_an_invitation_immediately(cluster: Cluster) -> None:
    node = cluster.make("n1")
    try:
        node.start()
        with strange_server(refuse(Refusal.UNKNOWN_KEY)) as address:
            begun = time.monotonic()
            answer = node.ask("POST", "/v1/peers", body={"address": address})
            assert time.monotonic() - begun < ANSWERED_WITHIN_S
            assert (answer.status, answer.json()["code"]) == (422, "HANDSHAKE_FAILED")
            assert "does not have this cluster's key" in answer.json()["error"]
            assert "or is not a Shoal node: start it with a copy" in answer.json()["error"]
            joined = node.shoal("join", address)
            assert joined.returncode == 1
            assert SAYS_BOTH in joined.stderr
        assert node.ask("GET", "/readyz").status == 200
    finally:
        cluster.take_down()
