"""`python -m benchmarks largest`, at a small size."""

import json

import pytest

from shoal.benchmarks.command import main
from shoal.benchmarks.largest import command, run, traffic
from shoal.benchmarks.largest.memory_check import decode_available_mib, explain_refusal
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Packet, Ping
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport

SYNC_PAYLOAD_SIZE = 779
"""Both directions of a real sync of identical views, from `python -m benchmarks micro --only sync`."""


@pytest.mark.slow
def test_run_reports_times_and_loads(capsys):
    assert main(["largest", "--members", "12", "--json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert len(found["change_s"]) == run.CHANGES
    assert 0 < found["first_suspicion_s"] < found["first_verdict_s"] <= found["last_verdict_s"]
    assert found["false_suspicions"] == 0
    loads = found["loads"]
    assert loads["catalog changes"]["mean_bytes_per_s"] > loads["idle"]["mean_bytes_per_s"] > 0
    for load in loads.values():
        assert load["mean_bytes_per_s"] < load["busiest_bytes_per_s"] < load["peak_bytes"]


@pytest.mark.slow
def test_run_prints_a_row_for_each_phase(capsys):
    assert main(["largest", "--members", "3"]) == 0
    rows = capsys.readouterr().out.splitlines()[-3:]
    assert [row.split("  ")[0] for row in rows] == ["idle", "catalog changes", "dead host"]


@pytest.mark.slow
@pytest.mark.parametrize(("lost", "message"), [("put_fact", "did not reach"), ("crash", "only 0 of 2")])
def test_run_fails_if_members_never_learn(lost, message, capsys, monkeypatch):
    monkeypatch.setattr(World, lost, lambda *args, **kwargs: None)
    assert main(["largest", "--members", "3"]) == 1
    printed = capsys.readouterr()
    assert message in printed.err
    assert not printed.out


def test_cluster_that_exceeds_memory_is_not_started(capsys, monkeypatch):
    monkeypatch.setattr(command, "free_memory_mib", lambda: 100.0)
    assert main(["largest"]) == 1
    assert "skipped" in capsys.readouterr().err


def test_available_memory_is_read_in_mib() -> None:
    assert decode_available_mib("MemTotal: 9 kB\nMemAvailable:    2048 kB\n") == 2.0
    with pytest.raises(LookupError):
        decode_available_mib("MemTotal: 9 kB\n")


def test_insufficient_memory_is_explained() -> None:
    """10,000 members need 1,330 MiB, and 10% of the free memory is reserved."""
    assert explain_refusal(10_000, 1_500.0) == ""
    assert explain_refusal(10_000, None) == ""
    assert "need about 1,330 MiB, but 1,400 MiB are free" in explain_refusal(10_000, 1_400.0)


def test_datagram_size_includes_all_headers() -> None:
    """A ping's datagram has 28 bytes of IP and UDP, 66 of the seal, and 8 of the ping."""
    assert traffic.datagram_size(Packet((Ping(2**32 - 1),))) == 102


@pytest.mark.slow
def test_wire_counter_matches_the_idle_traffic_formula() -> None:
    """Two idle members send only heartbeats, pings, acks and syncs of identical views."""
    world, wire, lasts_s = World(1, Settings.lan(), transport=ObjectTransport), traffic.WireCounter(), 1_800.0
    world.watch(wire, routine=True)
    nodes = world.settled(2)
    world.run(lasts_s)
    syncs = sum(node.engine.counters.syncs for node in nodes)
    probe_count = sum(node.engine.counters.probes for node in nodes)
    heartbeat_count = sum(node.sent for node in nodes) - 2 * probe_count
    streams_size = wire.bytes - probe_count * 213 - heartbeat_count * 97
    sync_size = SYNC_PAYLOAD_SIZE + traffic.SYNC_SEGMENTS * traffic.SEGMENT_HEADERS_SIZE
    assert syncs > 10
    assert streams_size / syncs == pytest.approx(sync_size, rel=0.03)
