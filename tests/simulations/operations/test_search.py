"""Generated histories find defects in catalog and view code. Run with `-s` to see which seed catches each."""

from functools import cache

import pytest

from shoal.node.services.listings import Listings
from shoal.node.services.node_list import NodeList
from shoal.node.services.split_facts import SplitFacts
from shoal.node.view.peer_feed import PeerFeed
from shoal.protocol.catalog.parts import head_id
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.protocol.swim.members import fact_store
from shoal.protocol.swim.members.coverage import Coverage
from shoal.protocol.swim.members.fact_store import Facts
from shoal.protocol.wire.message import Topic
from shoal.simulations.histories.generate import generate_small
from shoal.simulations.histories.history import History
from shoal.simulations.histories.trial import HistoryTrial

SEEDS = range(1, 51)
CAUGHT_MIN = 8


def syncs_omit_tombstones(patch):
    summaries = Facts.summaries

    def without_tombstones(self, bucket, topic):
        return [one for one in summaries(self, bucket, topic) if topic is Topic.WATERMARK or self.find(one.id).value]

    patch(Facts, "summaries", without_tombstones)


def tombstones_displace_values(patch):
    merge = Facts.merge

    def merge_and_evict(self, fact, *arguments, **options):
        outcome = merge(self, fact, *arguments, **options)
        can_give_way = fact.owner != self._own_id and len(self.of(fact.owner)) > 1
        if len(self) > fact_store.FACTS_TOTAL_MAX and can_give_way:
            self._enforce_quota(self._owned[fact.owner])
        return outcome

    patch(Facts, "merge", merge_and_evict)


def departed_members_keep_their_share(patch):
    initialize = Facts.__init__
    patch(Facts, "__init__", lambda self, hash, own_id=None, *_, **__: initialize(self, hash, own_id))


def restarted_owner_leaves_old_facts(patch):
    patch(FactPublisher, "_answer_own", lambda *_: None)


def removals_wake_no_watcher(patch):
    store = Listings._store_service

    def store_quietly(self, owner, id, service):
        with pytest.MonkeyPatch.context() as inner:
            if service is None:
                inner.setattr(self.topics, "_end_waiting", lambda _: None)
            store(self, owner, id, service)

    patch(Listings, "_store_service", store_quietly)


def reused_id_keeps_its_old_value(patch):
    store = Listings._store_service

    def store_unless_listed(self, owner, id, service):
        if service is None or id not in self.node(owner).services:
            store(self, owner, id, service)

    patch(Listings, "_store_service", store_unless_listed)


def late_part_completes_no_value(patch):
    handle = SplitFacts.handle_fact

    def ignore_parts(self, effect):
        if effect.fact is None or head_id(effect.fact.key) is None:
            handle(self, effect)

    patch(SplitFacts, "handle_fact", ignore_parts)


def instance_passes_before_its_check_arrives(patch):
    patch(Listings, "_update_pending", lambda *_: None)


def returning_member_is_listed_at_once(patch):
    patch(NodeList, "_has_outdated_instances", lambda *_: False)


def returning_member_is_not_awaited(patch):
    find_coverage = PeerFeed._coverage

    def never_outdated(self, member):
        coverage = find_coverage(self, member)
        return Coverage.GAP if coverage is Coverage.OUTDATED else coverage

    patch(PeerFeed, "_has_missed_facts", lambda self, _: self.completeness.is_partial)
    patch(PeerFeed, "_coverage", never_outdated)


DEFECTS = (
    syncs_omit_tombstones,
    tombstones_displace_values,
    departed_members_keep_their_share,
    restarted_owner_leaves_old_facts,
    removals_wake_no_watcher,
    reused_id_keeps_its_old_value,
    late_part_completes_no_value,
    instance_passes_before_its_check_arrives,
    returning_member_is_listed_at_once,
    returning_member_is_not_awaited,
)


@pytest.mark.slow
@pytest.mark.parametrize("plant", DEFECTS)
def test_defect_still_fits_the_product(monkeypatch, plant):
    """The search runs rarely. A patch whose target was renamed, or has another signature, raises here."""
    plant(monkeypatch.setattr)
    history = History.parse("lan 2; deploy-large 2 n1; crash n2; deploy 1 n1; wait 10; start n2")
    assert HistoryTrial.of(1, history).run().counts["answers to watchers"]


@cache
def is_clean(seed):
    return not HistoryTrial.of(seed, generate_small(seed)).run().violations


def is_caught(plant):
    """An exception fails the test, so a patch that no longer fits the product cannot count as caught."""
    for seed in SEEDS:
        with pytest.MonkeyPatch.context() as patches:
            plant(patches.setattr)
            violations = HistoryTrial.of(seed, generate_small(seed)).run().violations
        if violations and is_clean(seed):
            print(f"{plant.__name__}: seed {seed}, {violations[0].checker}")  # noqa: T201
            return True
    print(f"{plant.__name__}: missed")  # noqa: T201
    return False


@pytest.mark.long
def test_fifty_generated_seeds_catch_eight_of_ten_defects():
    missed = [plant.__name__ for plant in DEFECTS if not is_caught(plant)]
    assert len(DEFECTS) - len(missed) >= CAUGHT_MIN, missed
