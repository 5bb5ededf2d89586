"""Publishes large catalog values as several facts, and reassembles those of all members (`protocol.catalog.parts`)."""

from collections.abc import Callable
from dataclasses import replace

from shoal.protocol.catalog.parts import head_id, is_head, join, part_key, split
from shoal.protocol.swim.effects import FactDropped, FactMerged
from shoal.protocol.swim.facts.pacer import Priority
from shoal.protocol.swim.members.membership import Membership


class SplitFacts:
    """Sits between the engine and the catalog, so that the registries and the catalog see only whole values."""

    def __init__(
        self,
        membership: Membership,
        publish: Callable[[bytes, bytes | None, bytes, Priority], None],
        deliver: Callable[[FactMerged | FactDropped], None],
    ) -> None:
        self._membership = membership
        self._publish = publish
        self._deliver = deliver
        self._part_counts: dict[bytes, int] = {}
        """By key, for this node's values that are split."""

    def publish(self, key: bytes, value: bytes | None, metadata: bytes, priority: Priority) -> None:
        """Publish a value, or delete the key with None. Parts that have not changed are not sent again.

        Raises:
            InvalidRequest: this node's quota of facts is exceeded.
        """
        head, parts = (None, []) if value is None else split(key, value)
        own_id = self._membership.own_id
        before = self._part_counts.get(key, 0)
        for index, part in enumerate(parts):
            self._publish(part_key(own_id, key, index), part, b"", priority)
            self._part_counts[key] = max(before, index + 1)
        self._publish(key, head, metadata, priority)
        for index in range(len(parts), before):
            self._publish(part_key(own_id, key, index), None, b"", priority)
        if parts:
            self._part_counts[key] = len(parts)
        else:
            self._part_counts.pop(key, None)

    def handle_fact(self, effect: FactMerged | FactDropped) -> None:
        """Pass on an effect of the engine. A split value is held back until it is whole, so the previous one stays."""
        fact = effect.fact
        facts = self._membership.facts
        if fact is None or isinstance(effect, FactDropped):
            self._deliver(effect)
            return
        id = head_id(fact.key)
        head = fact if id is None else facts.find_in_copy(fact.owner, id)
        if head is not None and is_head(head.value):
            if (value := join(head, facts.get)) is not None:
                self._deliver(FactMerged(head.owner, replace(head, value=value)))
        else:
            self._deliver(effect)
