"""Forged statements: what a holder of the cluster key can do to other members."""

import os
import socket
import time
from base64 import b64decode
from dataclasses import replace
from pathlib import Path

import pytest

from shoal.node.storage.key_file import write_key_file
from shoal.protocol.refusal import Refusal
from shoal.protocol.security.handshake_failure import HandshakeRefused
from shoal.protocol.swim.keys.key_file import encode_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import ClusterId, MemberId, parse_ulid
from shoal.protocol.wire.message import Claim, Ping
from shoal.protocol.wire.statement import decode_statement
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.end_to_end.attack.insider import Insider
from tests.support.effort import long_cases
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end


def _facts(agent: AgentProcess, name: str) -> tuple[MemberId, int]:
    """Return id and incarnation of a member as an agent has them."""
    row = agent.rows()[name]
    return MemberId(parse_ulid(row["id"])), int(row["incarnation"])


def test_node_with_another_cluster_key_is_refused(three: Cluster, tmp_path: Path) -> None:
    other_key = tmp_path / "other.key"
    write_key_file(other_key)
    stranger = Insider(three.seed, other_key, "stranger")
    before = three.seed.drops("unknown_key")
    stranger.send(stranger.seal(Ping(1)))
    wait_until("the drop is counted", lambda: three.seed.drops("unknown_key") > before)
    with pytest.raises(HandshakeRefused) as refused:
        stranger.shake_hands()
    assert refused.value.reason is Refusal.UNKNOWN_KEY
    assert "stranger" not in three.seed.statuses()
    stranger.close()


def test_node_of_another_cluster_id_is_refused(three: Cluster, tmp_path: Path) -> None:
    held = Insider(three.seed, three.key_file).keyring
    keys = [(key.stamp, held.key_for(key.key_id) or b"") for key in held.listing()]
    other_key = tmp_path / "other.key"
    other_id = ClusterId(bytes(reversed(held.cluster_id)))
    other_key.write_text(encode_key_file(Keyring.from_keys(other_id, keys, 0, held.primary_stamp)))
    foreigner = Insider(three.seed, other_key, "foreigner")
    before = three.seed.drops("not_opened")
    foreigner.send(foreigner.seal(Ping(1)))
    wait_until("the drop is counted", lambda: three.seed.drops("not_opened") > before)
    with pytest.raises(HandshakeRefused) as refused:
        foreigner.shake_hands()
    assert refused.value.reason is Refusal.CLUSTER_MISMATCH
    assert "foreigner" not in three.seed.statuses()
    foreigner.close()


def test_replayed_datagram_is_dropped(three: Cluster, insider: Insider) -> None:
    datagram = insider.seal(Ping(7))
    insider.send(datagram)
    before = three.seed.drops("replayed")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        for _ in range(20):
            insider.send(datagram)
            other.sendto(datagram, insider.target_address)
    wait_until("all are counted", lambda: three.seed.drops("replayed") >= before + 40)


def test_forged_leave_mutes_its_sender(three: Cluster, insider: Insider) -> None:
    victim, incarnation = _facts(three.seed, "n2")
    row = three.seed.rows()["n2"]
    forged = insider.compose(
        id=victim, public_key=b64decode(row["public_key"]), name="n2", incarnation=incarnation + 1, has_left=True
    )
    _assert_muted_for(three, insider, Claim(forged))
    assert _facts(three.seed, "n2") == (victim, incarnation)


def test_forged_higher_incarnation_mutes_its_sender(three: Cluster, insider: Insider) -> None:
    victim, incarnation = _facts(three.seed, "n2")
    forged = insider.compose(
        id=victim,
        public_key=b64decode(three.seed.rows()["n2"]["public_key"]),
        name="n2",
        incarnation=incarnation + 1_000_000,
    )
    _assert_muted_for(three, insider, Claim(forged))
    assert _facts(three.seed, "n2") == (victim, incarnation)


def test_record_whose_id_does_not_match_its_key_is_refused(three: Cluster, insider: Insider) -> None:
    victim, incarnation = _facts(three.seed, "n2")
    _assert_muted_for(three, insider, Claim(insider.compose(id=victim, name="n2", incarnation=incarnation + 1)))
    assert _facts(three.seed, "n2") == (victim, incarnation)


def test_forged_accusation_mutes_its_sender(three: Cluster, insider: Insider) -> None:
    victim, incarnation = _facts(three.seed, "n2")
    n3, _ = _facts(three.seed, "n3")
    own = insider.accuse(victim, incarnation)
    body = own.raw[64:].replace(insider.identity.id, n3)
    forged = decode_statement(own.raw[:64] + body)
    _assert_muted_for(three, insider, Claim(forged))
    assert _facts(three.seed, "n2") == (victim, incarnation)


def _assert_muted_for(three: Cluster, insider: Insider, claim: Claim) -> None:
    seed = three.seed
    bad, muted = seed.drops("bad_signature"), seed.drops("muted")
    insider.send(insider.seal(Ping(1), claims=(claim,)))
    wait_until("the false statement is counted", lambda: seed.drops("bad_signature") == bad + 1)
    insider.send(insider.seal(Ping(2)))
    wait_until("its sender is muted", lambda: seed.drops("muted") > muted)
    assert "is muted for 60 s: it sent a forged statement" in seed.messages()
    assert all(agent.sees("n2", "alive") for agent in three.agents)


def test_eviction_of_an_alive_member_is_refuted(three: Cluster, insider: Insider) -> None:
    victim, incarnation = _facts(three.seed, "n2")
    insider.ping(claims=(Claim(insider.evict(victim, incarnation, prune=True)),))
    wait_until("n2 refutes it", lambda: _facts(three.seed, "n2")[1] > incarnation)
    assert not any(agent.logged("member-leave", name="n2") for agent in three.agents)
    assert not any(agent.logged("member-reap", name="n2") for agent in three.agents)


@pytest.mark.parametrize("lasts_s", [2, *long_cases(8)])
def test_single_accuser_never_fails_an_alive_member(lasts_s: int, three: Cluster, insider: Insider) -> None:
    first = _facts(three.seed, "n2")[1]
    insider.socket.settimeout(0.05)
    until = time.monotonic() + lasts_s
    sent = 0
    while time.monotonic() < until or sent <= 20:
        victim, incarnation = _facts(three.seed, "n2")
        accusation, eviction = insider.accuse(victim, incarnation), insider.evict(victim, incarnation)
        insider.send(insider.seal(Ping(sent), claims=(Claim(accusation, 3600), Claim(eviction))))
        sent += 1
        try:
            insider.answer(insider.receive())
        except TimeoutError:
            pass
        assert three.seed.sees("n2", "alive", "suspect")
    wait_until("n1 has a refutation", lambda: _facts(three.seed, "n2")[1] > first)  # the loop waited only for n1
    for event in ("member-failed", "member-leave", "member-reap"):
        assert not any(agent.logged(event, name="n2") for agent in three.agents)


def test_accusations_at_a_later_incarnation_are_not_merged(three: Cluster, insider: Insider) -> None:
    """An accusation at an incarnation that n2 never had counts neither now nor when n2 reaches it."""
    victim, incarnation = _facts(three.seed, "n2")
    insider.ping(claims=tuple(Claim(insider.accuse(victim, incarnation + step)) for step in (1, 2, 1_000)))
    three.agent("n2").ask("PUT", "/v1/cluster/tags", body={"set": {"turn": str(incarnation)}})
    wait_until("n2 moved on", lambda: _facts(three.seed, "n2")[1] > incarnation)
    hold_for(2, "nobody accuses n2", lambda: three.seed.sees("n2", "alive"))


def test_sybil_accusers_cannot_fail_a_member(three: Cluster) -> None:
    gang = [Insider(three.seed, three.key_file) for _ in range(8)]
    for member in gang:
        member.ping()
    for _ in range(3):
        victim, incarnation = _facts(three.seed, "n2")
        for member in gang:
            member.send(member.seal(Ping(1), claims=(Claim(member.accuse(victim, incarnation), 7_200),)))
        wait_until("n2 refutes", lambda held=incarnation: _facts(three.seed, "n2")[1] > held)  # type: ignore[misc]
    for member in gang:
        member.close()
    three.wait_all_alive()
    for event in ("member-failed", "member-leave", "member-reap"):
        assert not any(agent.logged(event, name="n2") for agent in three.agents)


def test_handshake_with_another_members_id_is_refused(three: Cluster) -> None:
    mallory = Insider(three.seed, three.key_file)
    victim, _ = _facts(three.seed, "n2")
    mallory.identity = replace(mallory.identity, id=victim)
    with pytest.raises(HandshakeRefused) as refused:
        mallory.shake_hands()
    assert refused.value.reason is Refusal.BAD_SIGNATURE
    mallory.close()


def test_introduction_cannot_be_used_for_reflection(three: Cluster) -> None:
    """An introduction is answered only at the address in its signed record, with no more bytes than it had."""
    mallory = Insider(three.seed, three.key_file, "elsewhere")
    datagram = mallory.seal(Ping(1))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        other.settimeout(1)
        other.sendto(datagram, mallory.target_address)
        answer = mallory.socket.recv(2_048)
        assert len(answer) <= len(datagram)
        with pytest.raises(TimeoutError):
            other.recv(2_048)
    mallory.close()


def test_noise_in_a_sealed_payload_is_malformed(three: Cluster, insider: Insider) -> None:
    before = three.seed.drops("malformed")
    for payload in (b"", b"\xc1", b"\x91\x92\x01", b"\xdd\xff\xff\xff\xff", os.urandom(300), b"\x91" * 900):
        insider.send(insider.seal_payload(payload))
    wait_until("all are counted", lambda: three.seed.drops("malformed") >= before + 6)
