"""A member that missed a change of the cluster keys gets it from any member, if it is entitled to it."""

import pytest

from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.keys.repair import BACKOFF_LONGEST_S
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.message import KeysShown, Packet, ShowKeys
from shoal.simulations.world import World
from shoal.simulations.world.network import Latency
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import all_alive
from tests.support.effort import long_except


def cluster(size, settings, seed=1):
    world = World(seed, settings, transport=SealedTransport)
    nodes = world.cluster(size)
    world.run(65.0)  # members accept changes from those they have known for a minute
    return world, world.transport, nodes


def agree(transport, nodes):
    return len({transport.keyring(node).digest for node in nodes}) == 1


def watch_sends(world, monkeypatch, keeps=lambda node, send: True):
    """Return the list that all later datagrams are added to; those that `keeps` rejects are lost."""
    sent, send = [], world._carry

    def filtered(node, effect: Send):
        sent.append(effect)
        if keeps(node, effect):
            send(node, effect)

    monkeypatch.setattr(world, "_carry", filtered)
    return sent


def key_changes(packet: Packet):
    return [claim.statement for claim in packet.claims if isinstance(claim.statement, KeyChange)]


def is_about_keys(packet: Packet):
    return bool(key_changes(packet)) or any(isinstance(one, ShowKeys | KeysShown) for one in packet.messages)


@pytest.mark.parametrize("seed", long_except(range(1, 9), 1))
def test_newcomer_gets_a_key_that_was_added_during_its_join(seed):
    """The adding node misses the join while it is paused, and all members that it knows of confirm the key."""
    world, transport, nodes = cluster(4, Settings.wan(), seed)
    newcomer = world.add()
    world.network.latency = Latency.uniform(0.04, 0.08)
    world.pause(nodes[0], 3.5)
    world.network.block_datagrams(nodes[0])
    world.join(newcomer, nodes[1])
    world.run(3.5)
    world.network.unblock_datagrams(nodes[0])
    key_id = transport.add_key(nodes[0])
    assert world.run_until(lambda: key_id in transport.keyring(newcomer).key_ids, 30.0) is not None


@pytest.mark.slow
@pytest.mark.parametrize("missed", ["add", "use", "retire", "add use retire"])
def test_member_gets_missed_changes_from_a_node_other_than_their_author(missed, monkeypatch):
    """Syncs are switched off: they would carry the keys too, but an agreeing view triggers none."""
    world, transport, nodes = cluster(4, Settings.lan())
    author, behind, old = nodes[0], nodes[3], transport.keyring(nodes[0]).primary
    is_deaf = is_author_cut = False
    monkeypatch.setattr("shoal.protocol.swim.sync.sync_limiter.SyncLimiter.may_begin", lambda *_, **__: False)

    def keeps(node, send):
        return not (
            send.to == behind.id and key_changes(send.packet) and (is_deaf or (is_author_cut and node is author))
        )

    watch_sends(world, monkeypatch, keeps)
    steps = {
        "add": lambda: transport.add_key(author),
        "use": lambda: transport.use_key(author, transport.keyring(author).newest_key_id, force=True),
        "retire": lambda: transport.retire_key(author, old),
    }
    for name, step in steps.items():
        is_deaf = is_author_cut = name in missed
        step()
        world.run(3.0)
        if missed.endswith(name):
            break
    world.run(10.0)  # gossip has ended
    assert not agree(transport, nodes[1:])
    is_deaf = False
    assert world.run_until(lambda: agree(transport, nodes[1:]), 30.0) is not None
    assert transport.keyring(behind).digest == transport.keyring(author).digest
    assert all_alive(nodes[1:])


@pytest.mark.slow
def test_idle_cluster_sends_nothing_about_keys(monkeypatch):
    world, transport, nodes = cluster(4, Settings.lan())
    sent = watch_sends(world, monkeypatch)
    world.run(10.0)
    assert not any(is_about_keys(send.packet) for send in sent)
    transport.keys.rotate(nodes[0])
    world.run(20.0)
    assert agree(transport, nodes)
    sent.clear()
    world.run(60.0)
    assert sent
    assert not any(is_about_keys(send.packet) for send in sent)


@pytest.mark.slow
def test_revoked_and_excluded_members_are_sent_no_key(monkeypatch):
    """Both keep showing the old key while a member that rejects the new one holds the rotation open."""
    world, transport, nodes = cluster(5, Settings.lan())
    revoked = nodes[4]
    world.revoke(nodes[0], revoked.id)
    world.run(1.0)
    latecomer = world.add()
    world.join(latecomer, nodes[1])
    world.run(3.0)
    sent = watch_sends(world, monkeypatch)
    monkeypatch.setattr(nodes[3].engine.keys, "accepts", lambda *_: False)
    transport.keys.rotate(nodes[0])
    world.run(45.0)
    key_id = transport.keyring(nodes[0]).primary
    assert transport.key_holders()[key_id] == (0, 1, 2)
    assert not [send for send in sent if send.to in (revoked.id, latecomer.id) and has_key(send.packet)]


def has_key(packet: Packet):
    return any(change.key for change in key_changes(packet))


@pytest.mark.slow
def test_member_that_rejects_a_key_is_retried_with_backoff(monkeypatch):
    world, transport, nodes = cluster(3, Settings.lan())
    with monkeypatch.context() as patch:
        patch.setattr(nodes[2].engine.keys, "accepts", lambda *_: False)
        transport.add_key(nodes[0])
        world.run(130.0)  # the adding node has given up
        sent = watch_sends(world, patch)
        world.run(2 * BACKOFF_LONGEST_S)
        assert 1 <= sum(has_key(send.packet) for send in sent) <= 6
    assert world.run_until(lambda: agree(transport, nodes), 2 * BACKOFF_LONGEST_S) is not None


def test_missing_key_is_noticed_without_a_sample(monkeypatch):
    """In a large cluster the sample may be used up; datagrams still reveal the missing key."""
    monkeypatch.setattr("shoal.protocol.swim.keys.repair.SAMPLE_MAX", 0)
    world, transport, nodes = cluster(3, Settings.lan())
    with monkeypatch.context() as patch:
        patch.setattr(nodes[0].engine.keys, "lacking", lambda _: [nodes[1].id] * (not agree(transport, nodes[:2])))
        transport.add_key(nodes[0])
        world.run(0.9)
    assert not agree(transport, nodes)
    assert world.run_until(lambda: agree(transport, nodes), 10.0) is not None
