"""The model of what a node knows."""

from math import inf

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.peer_table import (
    AWAITED,
    GIVE_UP_S,
    LIVE,
    SEED_WAIT_S,
    SILENT,
    TRANSITIONS,
    FirstSync,
    Input,
    PeerState,
    PeerTable,
    View,
)
from shoal.protocol.swim.settings import Settings
from tests.support import ROOT

IDS = [bytes([number]) * 16 for number in range(8)]


def started(*states, first_sync=FirstSync.RESTARTED):
    table = PeerTable(Settings.lan())
    table.start(0, dict(zip(IDS, states, strict=False)), first_sync)
    return table


def running(peer_count):
    table = started(*[LIVE] * peer_count)
    table.handle_synced(0, IDS[:peer_count])
    table.advance(0)
    return table


def view_at(table, now):
    table.advance(now)
    return table.view(now)


def suspect(table, ids):
    for id in ids:
        table.set_suspected(id, is_suspected=True)


def test_newcomer_holds_reads_longer_once_a_seed_responds():
    alone, found = (started(first_sync=FirstSync.JOINING) for _ in range(2))
    found.apply(1, Input.APPEARED, IDS[:1])
    assert view_at(alone, 1) is view_at(found, 1) is View.WAITING
    assert (alone.next_deadline(1), found.next_deadline(1)) == (SEED_WAIT_S, GIVE_UP_S)
    assert (view_at(alone, SEED_WAIT_S), view_at(found, GIVE_UP_S)) == (View.UNJOINED, View.PARTIAL)


@pytest.mark.parametrize(
    ("members", "lost", "view"),
    [
        (2, 1, View.COMPLETE),
        (3, 1, View.COMPLETE),
        (4, 2, View.COMPLETE),
        (5, 3, View.PARTIAL),
        (8, 4, View.COMPLETE),
        (8, 5, View.PARTIAL),
    ],
)
def test_loss_is_large_from_its_first_verdict(members, lost, view):
    table = running(members - 1)
    suspect(table, IDS[:lost])
    for now, id in enumerate(IDS[:lost], 100):
        table.handle_timeout(now, id, hears_nobody=False)
        assert view_at(table, now) is view
    assert (view_at(table, 144), view_at(table, 145)) == (view, View.COMPLETE)


def test_replacements_do_not_make_a_loss_small():
    table = running(2)
    suspect(table, IDS[:2])
    table.apply(99, Input.JOINED, IDS[2:])
    table.advance(99)
    table.handle_timeout(100, IDS[0], hears_nobody=False)
    assert view_at(table, 100) is View.PARTIAL


def test_isolated_node_counts_from_its_next_contact():
    table = running(2)
    for id in IDS[:2]:
        table.handle_timeout(100, id, hears_nobody=True)
    assert (view_at(table, 1_000), table.next_deadline(1_000)) == (View.ISOLATED, inf)
    table.handle_contact(2_000)
    assert (view_at(table, 2_044), view_at(table, 2_045)) == (View.PARTIAL, View.COMPLETE)


def test_single_failure_is_believed_once_another_peer_responds():
    table = running(4)
    table.handle_timeout(100, IDS[0], hears_nobody=True)
    assert view_at(table, 100) is View.PARTIAL
    table.handle_contact(101)
    assert view_at(table, 101) is View.COMPLETE


STEPS = [
    *(lambda table, now, id, input=input: table.apply(now, input, [id]) for input in (Input.JOINED, Input.ENDED)),
    lambda table, now, id: table.apply(now, Input.APPEARED, [id]),
    lambda table, now, id: table.handle_synced(now, [id]),
    lambda table, now, id: table.set_suspected(id, is_suspected=True),
    lambda table, now, id: table.handle_timeout(now, id, hears_nobody=True),
    lambda table, now, id: table.handle_timeout(now, id, hears_nobody=False),
    lambda table, now, id: table.handle_silence(now, [id]),
    lambda table, now, id: table.share_doubt(now, [id]),
]


@pytest.mark.slow
@given(
    st.lists(st.sampled_from(PeerState), max_size=4),
    st.lists(st.tuples(st.sampled_from(STEPS), st.sampled_from(IDS[:4])), max_size=12),
)
def test_doubt_names_its_peers_and_ends_45_intervals_after_a_sync(stored, steps):
    table = started(*stored)
    for now, (step, id) in enumerate(steps):
        step(table, now, id)
        assert (view_at(table, now) is View.COMPLETE) == (not table.ids(*table.doubted_states))
    table.handle_synced(20, table.ids(AWAITED))
    assert view_at(table, 65) is View.COMPLETE


def test_peers_that_were_stored_as_silent_do_not_isolate():
    table = started(SILENT, SILENT)
    assert (view_at(table, 0), view_at(table, 45)) == (View.PARTIAL, View.COMPLETE)


def test_design_notes_have_the_transitions():
    lines = (ROOT / "docs/design/membership.md").read_text().splitlines()
    rows = {cells[1]: cells[3:-1] for line in lines if len(cells := [one.strip() for one in line.split("|")]) > 2}
    for input, moves in TRANSITIONS.items():
        assert rows[input.name] == [moves[state].name if state in moves else "-" for state in PeerState]
