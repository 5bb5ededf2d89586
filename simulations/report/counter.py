"""One-line descriptions of the counters, shown below the table of scenarios."""

from collections.abc import Iterable

MEANINGS = {
    "audits": "full checks of node state against the invariants",
    "blocked": "datagrams dropped because UDP was blocked",
    "calm": "times that all faults were lifted at the end of a run",
    "conflicts": "times that a node saw two live members with the same name",
    "converged_ms": "longest time from the end of the faults until all views were equal",
    "convictions": "members muted for relaying a forged statement",
    "corrections": "stale statements answered with a newer one",
    "cut": "messages dropped by a partition",
    "datagrams": "datagrams sent by all nodes",
    "delayed": "datagrams overtaken by later ones",
    "dropped_arrivals": "datagrams lost because a socket buffer was full",
    "duplicated": "datagrams that arrived twice",
    "expulsions": "nodes that received their own revocation and stopped",
    "facts_held": "other members' facts stored at the end",
    "facts_large": "stored facts too large for a datagram",
    "failures": "times that a node declared a member failed",
    "false_alarms": "times that a running member was declared failed",
    "healthy_false_alarms": "times that a healthy node declared a running member failed",
    "watermarks_held": "watermarks stored at the end; an owner's facts below its watermark are deleted",
    "joins": "times that a node saw a member join",
    "leaves": "times that a node saw a member leave",
    "lost": "datagrams lost in transit",
    "probe_failures": "probes that got no ack on any path",
    "probes": "probes begun",
    "query_responses": "responses that reached the sender of a query",
    "reaps": "members removed from a list after their retention period",
    "refutations": "accusations that a running member refuted with a higher incarnation",
    "restarts_seen": "times that a node saw a member restart before detecting its failure",
    "retries": "attempts to reach members that had failed or were reaped",
    "returns_from_suspicion": "times that a suspect was found alive",
    "seats_in_excess": "members over the license's seat limit after a partition healed",
    "stalls": "times that a node detected its own stall",
    "stepped_down": "joining nodes that yielded the last seat to another node",
    "suspicions": "times that a node suspected a member",
    "syncs": "syncs begun",
    "updates": "times that a node saw a member's record change",
    "watches_closed": "open watch connections that the watched member or the network closed",
    "words_in": "reinstatements accepted by nodes",
    "words_out": "revocations accepted by nodes",
}
FAMILIES = {
    "attack_": "actions of malicious members, or their worst effect on honest members",
    "events_": "user events that were fired, delivered, reported as lost or delayed by backpressure",
    "messages_": "direct messages, by outcome",
    "queries_": "queries, by outcome",
    "fault_": "faults and actions executed from the plan",
    "dials_": "streams opened, by purpose",
    "key-": "cluster key changes",
    "refused_": "rejected joins, by reason",
}
EVENTS = "occurrences of each simulated node event"
"""Counts named after an event of the world: `crash`, `pause`, `restart`, `renew`, `attack`."""


def explain_counts(names: Iterable[str]) -> list[tuple[str, str]]:
    """Return the descriptions of the given counters by name, with one entry per family of counters."""
    found: dict[str, str] = {}
    events = []
    for name in sorted(names):
        family = next((prefix for prefix in FAMILIES if name.startswith(prefix)), "")
        if name in MEANINGS:
            found[name] = MEANINGS[name]
        elif family:
            found[f"{family}\u2026"] = FAMILIES[family]
        else:
            events.append(name)
    return [*found.items(), *([(", ".join(events), EVENTS)] if events else [])]
