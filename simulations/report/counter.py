"""What each count of a run means, in one line: shown on the page below the table of scenarios."""

from collections.abc import Iterable

MEANINGS = {
    "audits": "times that whole states were held against the laws",
    "blocked": "datagrams kept back where UDP was blocked",
    "calm": "times that all faults were undone, at the end of a run",
    "conflicts": "times that a node saw two live members of one name",
    "converged_ms": "longest time from the end of the faults until all views were equal",
    "convictions": "members muted because they passed on a forged statement",
    "corrections": "outdated statements answered with what beats them",
    "cut": "messages that a cut between two nodes stopped",
    "datagrams": "datagrams sent by all nodes",
    "delayed": "datagrams overtaken by later ones",
    "dropped_arrivals": "datagrams lost because a node's socket was full",
    "duplicated": "datagrams that arrived twice",
    "expulsions": "nodes that received their own revocation and stopped",
    "facts_held": "facts of others that nodes held at the end",
    "facts_large": "of these, facts too large for a datagram",
    "failures": "times that a node held a member failed",
    "false_alarms": "of these, times that the member was running",
    "healthy_false_alarms": "of these, times that the observer, too, was well",
    "watermarks_held": "watermarks held at the end: marks below which an owner's facts are gone",
    "joins": "times that a node saw a member join",
    "leaves": "times that a node saw a member leave",
    "lost": "datagrams lost on the way",
    "probe_failures": "probes that had no answer on any path",
    "probes": "probes begun",
    "query_responses": "responses that reached the asker of a query",
    "reaps": "members taken off a list after their time there",
    "refutations": "accusations that a running member answered with a higher incarnation",
    "restarts_seen": "times that a node saw a member come back faster than it was missed",
    "retries": "attempts to reach members that had failed or were reaped",
    "returns_from_suspicion": "times that a suspect was found alive",
    "seats_in_excess": "members beyond the license's seats after a cut healed",
    "stalls": "times that a node noticed that it had stood still itself",
    "stepped_down": "newcomers that gave up the last seat to another",
    "suspicions": "times that a node suspected a member",
    "syncs": "syncs begun",
    "updates": "times that a node saw a member's record change",
    "watches_closed": "open watch connections that the watched member or the network closed",
    "words_in": "reinstatements taken by nodes",
    "words_out": "revocations taken by nodes",
}
FAMILIES = {
    "attack_": "what the malicious members did, or what honest ones suffered from it at the most",
    "events_": "user events that were fired, delivered, reported as lost or delayed by backpressure",
    "messages_": "direct messages, by outcome",
    "queries_": "queries, by outcome",
    "fault_": "faults and actions that the plan had done",
    "dials_": "streams opened, by their purpose",
    "key-": "changes of the cluster's keys",
    "refused_": "joins that were refused, by reason",
}
EVENTS = "what befell nodes, each time it did"
"""Counts named after an event of the world: `crash`, `pause`, `restart`, `renew`, `attack`."""


def explain_counts(names: Iterable[str]) -> list[tuple[str, str]]:
    """Return what some counts mean, by name; those of one family are one entry."""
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
