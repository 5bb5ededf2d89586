"""The bookkeeping of the events stage."""

from shoal.benchmarks.compare.messaging.deliveries import Deliveries


def test_losses_reordering_and_duplicates_are_told_apart():
    record = Deliveries("burst", ["a", "b"])
    first, second, _lost = (record.next_payload(at) for at in (10, 11, 12))
    straggler = Deliveries("steady", ["a"]).next_payload(0)
    arrivals = [("a", first), ("a", second), ("b", second), ("b", first), ("a", first), ("a", straggler), ("c", first)]
    for at, (receiver, payload) in enumerate(arrivals, 13):
        record.record(receiver, payload, at)
    assert (record.missing, record.duplicates) == (2, 1)
    assert (record.delivered_percent(), record.ordered_percent()) == (66.6, 75)
    assert (record.latencies(), record.duration_s()) == ([4, 6], 6)
