"""The model of what a node knows."""

from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.peer_table import (
    AWAITED,
    GIVE_UP_S,
    LIVE,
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

IDS = [bytes([number]) * 16 for number in range(5)]


def started(*states, first_sync=FirstSync.RESTARTED):
    table = PeerTable(Settings.lan())
    table.start(0, dict(zip(IDS, states, strict=False)), first_sync)
    return table


def test_newcomer_gives_up_when_nobody_responds():
    table = started(first_sync=FirstSync.JOINING)
    assert (table.view(0), table.next_deadline(0), table.view(GIVE_UP_S)) == (View.WAITING, GIVE_UP_S, View.UNJOINED)


def test_each_return_gives_the_others_another_timeout():
    table = started(SILENT, SILENT, SILENT)
    for now, id in ((100, IDS[0]), (103, IDS[1])):
        table.apply(now, Input.JOINED, [id])
        table.handle_synced(now, [id], is_peer_complete=True)
    for now, view in ((106, View.PARTIAL), (107, View.COMPLETE)):
        table.handle_synced(now, [], is_peer_complete=True)
        assert table.view(now) is view


def test_losing_contact_again_restarts_the_timeout():
    table = started(LIVE, LIVE, SILENT)
    table.handle_synced(1, IDS[:2], is_peer_complete=True)
    table.handle_timeout(3, IDS[0], is_witnessed=False)
    table.handle_synced(20, [], is_peer_complete=True)
    assert table.ids(SILENT) == [IDS[0], IDS[2]]


@given(
    st.lists(st.sampled_from(PeerState), max_size=len(IDS)),
    st.lists(st.tuples(st.sampled_from(Input), st.sampled_from(IDS)), max_size=12),
)
def test_doubt_always_names_its_peers_and_ends_with_them(stored, inputs):
    table = started(*stored)
    for now, (input, id) in enumerate(inputs):
        table.apply(4 * now, input, [id])
        assert (table.view(4 * now) is View.COMPLETE) == (not table.ids(AWAITED, SILENT))
    table.apply(4 * len(inputs), Input.ENDED, table.ids(AWAITED, SILENT))
    assert table.view(4 * len(inputs)) is View.COMPLETE


def test_design_notes_have_the_transitions():
    lines = (ROOT / "docs/design/membership.md").read_text().splitlines()
    rows = {cells[1]: cells[3:-1] for line in lines if len(cells := [one.strip() for one in line.split("|")]) > 2}
    for input, moves in TRANSITIONS.items():
        assert rows[input.name] == [moves[state].name if state in moves else "-" for state in PeerState]
