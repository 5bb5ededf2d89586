"""The promises about external entries. Like `oracle`, this module takes no rule from the product.

    external/lost         An entry resolves wherever a member of its datacenter that has it on disk is connected.
    external/error        The lookup fails there only if the node may doubt the entry's datacenter.
    external/revived      A node that has a deregistration never lists what that removed.
    external/rolled-back  A node that has an update never lists what that replaced.
    external/invented     A node lists at most one address, and only that of a write that can have reached it.

`copies` says who has which write. A write through a node that lacked an earlier one is concurrent with it, so either
may win. A node in another datacenter keeps a write until it exits, or until the last disk at home that had it is gone.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from math import inf

from shoal.simulations.histories import bounds
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.entries import Entry, Write
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Member
from shoal.simulations.histories.view import Lookup, show_lookup


class Durability:
    """Checks lookups of external entries. `counts` records how often the conditional rules applied."""

    def __init__(self, ledger: Ledger, counts: Counter[str]) -> None:
        self._truth = ledger.truth
        self._copies = ledger.copies
        self._counts = counts

    def check(self, node: Observer, entry: Entry, found: Mapping[str, Lookup], *, may_doubt: bool) -> Breaches:
        """Check the results of some front ends, and record which write the node has shown."""
        required = self._find_required(node, entry)
        replaced = {older for write in required for older in write.replaces}
        possible = self._copies.possible(node.member, entry)
        current = possible - replaced
        promised = self._find_promised(node, required - replaced, current)
        self._counts["lookups of an external entry that must resolve"] += bool(promised)
        has_deregistration = any(not write.address for write in required - replaced)
        self._counts["lookups of a deregistered external entry"] += has_deregistration

        for front_end, addresses in found.items():
            state = f"{front_end} has {show_lookup(addresses)} for {entry.service}"
            if addresses:
                yield from _listing_is_current(state, addresses, possible, required)
            elif promised and addresses is not None:
                yield "external/lost", f"{state}, although {promised}"
            elif promised and not may_doubt:
                yield "external/error", f"{state} without a reason for doubt, although {promised}"

        for addresses in set(found.values()):
            # Only a member at home can tell a deregistration from the absence of every holder.
            is_evidence = bool(addresses) or (bool(required) and node.member.datacenter == entry.datacenter)
            if addresses is not None and is_evidence:
                self._record_shown(node, addresses, current)

    def _find_required(self, node: Observer, entry: Entry) -> set[Write]:
        required = self._copies.required(node.member, entry)
        if node.member.datacenter == entry.datacenter:
            return required
        remaining = self._truth.current.values()
        return {write for write in required if self._copies.has_lasting_copy(write, remaining)}

    def _find_promised(self, node: Observer, newest: Collection[Write], current: Collection[Write]) -> str:
        """Say why the entry must resolve at a node, if it must."""
        if not all(write.address for write in current):
            return ""
        for write in sorted(newest, key=lambda one: one.at):
            if node.member.datacenter == write.entry.datacenter:
                return f"the node has had {write}"
            for member in node.run.must_know:
                if self._is_in_contact(node, member) and self._copies.has_lasting_copy(write, [member]):
                    return f"{member.name} is connected and has had {write}"
        return ""

    def _is_in_contact(self, node: Observer, member: Member) -> bool:
        """Return whether a node has had the time to get the entries of a member that it can sync with."""
        run, now = node.run, self._truth.now
        met_at = max(run.live_since.get(member, inf), run.reachable_since.get(member, inf))
        is_steady = member in run.up_to_date and met_at + self._truth.seconds(bounds.SPREAD) < now
        return is_steady or run.must_know[member].at < now

    def _record_shown(self, node: Observer, addresses: frozenset[str], current: Collection[Write]) -> None:
        """An empty result may stem from any of several deregistrations, so only what they all imply is certain."""
        causes = [write for write in current if write.address in (addresses or {""})]
        if causes:
            certain = frozenset.intersection(*(write.replaces | {write} for write in causes))
            self._copies.holdings[node.member].receive(certain, self._truth.now + bounds.STORED_S)


def _listing_is_current(state: str, addresses: frozenset[str], possible: set[Write], required: set[Write]) -> Breaches:
    shown = [write for write in possible if addresses == {write.address}]
    if not shown:
        yield "external/invented", f"{state}, which is no write that can have reached the node"
        return
    if newer := [write for write in required if shown[0] in write.replaces]:
        newest = max(newer, key=lambda write: write.at)
        rule = "external/rolled-back" if newest.address else "external/revived"
        yield rule, f"{state}, although the node has had {newest}"
