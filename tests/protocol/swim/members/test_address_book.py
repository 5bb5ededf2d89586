"""The address book: contacts are retried forever, ever less often, and their number is bounded."""

from dataclasses import replace
from itertools import pairwise

import pytest

from shoal.protocol.address import Address
from shoal.protocol.swim.effects import Contact
from shoal.protocol.swim.members import address_book
from shoal.protocol.swim.members.address_book import AddressBook
from shoal.protocol.ulid import MemberId
from tests.protocol.wire.sample import author
from tests.support.work import count_lines


def contact(id: MemberId) -> Contact:
    """Return a contact."""
    return Contact(id, bytes(32), "n", Address("10.0.0.1", 1), 1)


OWN_ID = author(0).id
WEEK_S = 7 * 86_400.0
ONE, TWO = contact(author(1).id), contact(author(2).id)


def gaps(*, on_list: bool) -> list[float]:
    """Retry a failed contact thirteen times when it is due; return the waits in probe intervals."""
    book, now = AddressBook(OWN_ID, 1.0), 0.0
    book.put(ONE)
    book.mark_failed(ONE.id, now, now)
    waits = []
    for _ in range(13):
        due = book.next_due_at()
        assert due is not None
        waits.append(due - now)
        now = due
        assert book.pop_due(now) is not None
        book.try_again(ONE.id, now, on_list=on_list)
    return waits


def test_retries_back_off_and_never_stop() -> None:
    """The waits between retries grow to 15 intervals, and to 10 while the member is listed."""
    assert gaps(on_list=False) == [2, 4, 8, *[15] * 10]
    assert gaps(on_list=True) == [2, 4, 8, *[10] * 10]


def test_address_book_does_not_retry_a_live_contact() -> None:
    """A contact that is live again is not retried, and no longer counts as recently failed."""
    book = AddressBook(OWN_ID, 1.0)
    book.put(ONE)
    book.mark_failed(ONE.id, 0.0, 0.0)
    assert book.failed_since(0.0) == [ONE.id]
    book.stop_retrying(ONE.id)
    assert book.next_due_at() is None
    assert book.failed_since(0.0) == []


def test_address_book_gossips_to_the_failed_for_a_while_only() -> None:
    book = AddressBook(OWN_ID, 1.0)
    for number, held in enumerate((ONE, TWO)):
        book.put(held)
        book.mark_failed(held.id, float(number), float(number))
    assert book.failed_since(0.5) == [TWO.id]
    assert book.failed_since(5.0) == []


def test_address_book_does_not_retry_a_removed_contact() -> None:
    book = AddressBook(OWN_ID, 1.0)
    book.put(ONE)
    book.try_from(ONE.id, 0.0)
    assert book.remove(ONE.id)
    assert not book.remove(ONE.id)
    assert book.pop_due(100.0) is None


def test_churn_does_not_displace_established_contacts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Contacts that come and go do not displace a live member, one long known, or one from the disk."""
    monkeypatch.setattr(address_book, "CONTACTS_MAX", 8)
    live, failed, stored = (contact(author(number).id) for number in (1, 2, 3))
    book = AddressBook(OWN_ID, 1.0, is_live=lambda id: id == live.id)
    book.put(live)
    book.put(replace(failed, member_s=3_600.0))
    book.put(replace(stored, member_s=600.0))
    for number in range(10, 100):
        passer = replace(contact(author(number).id), member_s=float(number % 7))
        book.put(passer)
        book.mark_failed(passer.id, float(number), float(number))
    assert len(book) == 8
    assert {live.id, failed.id, stored.id} <= set(book.ids())


def test_address_book_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Of contacts known equally long the one updated longest ago is dropped, and returned to be deleted from disk."""
    monkeypatch.setattr(address_book, "CONTACTS_MAX", 2)
    book = AddressBook(OWN_ID, 1.0)
    assert [book.put(held) for held in (ONE, TWO, ONE)] == [None, None, None]
    assert book.put(contact(author(3).id)) == TWO.id
    assert len(book) == 2


def retries(book: AddressBook, now: float, until: float) -> list[tuple[float, MemberId]]:
    """Make the retries of a period, at most one per second, and return their times and contacts."""
    made = []
    while (now := max(now, book.next_due_at() or 0.0)) < until:
        due = book.pop_due(now)
        assert due is not None
        made.append((now, due[0].id))
        book.try_again(due[0].id, now, on_list=False)
        now += 1.0
    return made


def book_of(missing_since: list[float], now: float) -> tuple[AddressBook, list[MemberId]]:
    """Return the book of a node that starts now, and the IDs of its missing contacts."""
    book = AddressBook(OWN_ID, 1.0)
    ids = [MemberId(number.to_bytes(16, "big")) for number in range(len(missing_since))]
    for id, since in zip(ids, missing_since, strict=True):
        book.put(contact(id))
        book.mark_missing(id, since)
        book.try_from(id, now)
    return book, ids


@pytest.mark.parametrize("apart_s", [0.0, 100.0])
def test_latest_loss_does_not_wait_behind_older_ones(apart_s: float) -> None:
    """A member lost in a short partition does not wait behind hundreds of permanently dead ones."""
    book, old = book_of([-apart_s * number for number in range(500)], 100.0)
    book.put(ONE)
    book.mark_failed(ONE.id, 100.0, 100.0)
    made = retries(book, 100.0, 3_000.0)
    times = [at for at, id in made if id == ONE.id and at < 1_000.0]
    assert max(later - earlier for earlier, later in pairwise([100.0, *times, 1_000.0])) < 20.0
    assert {id for _, id in made} >= set(old), "the older ones must not starve"


@pytest.mark.parametrize("uptime_s", [0.0, 1e9 + 0.1])
@pytest.mark.parametrize(("later_losses", "longest_s"), [(0, 200.0), (300, 3_700.0)])
def test_retries_of_a_week_old_loss_are_rare_but_regular(uptime_s: float, later_losses: int, longest_s: float) -> None:
    now = uptime_s + WEEK_S
    book, ids = book_of([uptime_s + 1_000.0 * number for number in range(1 + later_losses)], now)
    times = [at for at, id in retries(book, now, now + 15_000.0) if id == ids[0]]
    waits = [later - earlier for earlier, later in pairwise(times)]
    assert max(waits) < longest_s
    assert min(waits[1:]) > longest_s / 2


def test_faded_retries_are_spread_over_their_period() -> None:
    """A start retries all contacts at once. A long silence must not follow."""
    book, _ = book_of([0.0] * 200, WEEK_S)
    times = [at for at, _ in retries(book, WEEK_S, WEEK_S + 40_000.0)]
    assert max(later - earlier for earlier, later in pairwise(times)) < 1_500.0


def test_prioritized_contacts_come_first_and_are_young_again() -> None:
    book, ids = book_of([100.0 * number for number in range(100)], WEEK_S)
    book.prioritize(WEEK_S, ids[:2])
    made = [id for _, id in retries(book, WEEK_S, WEEK_S + 300.0)]
    assert set(made[:2]) == set(ids[:2])
    assert made.count(ids[0]) > 15


def test_due_contacts_are_queued_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    """An attempt stays cheap when a whole large book is due, and every contact is still retried."""
    monkeypatch.setattr(address_book, "ENQUEUE_BATCH", 4)
    book = AddressBook(OWN_ID, 1.0)
    contacts = [contact(author(number).id) for number in range(200)]
    for one in contacts:
        book.put(one)
        book.try_from(one.id, 0.0)
    taken: list[tuple[Contact, int] | None] = []
    assert count_lines(lambda: taken.append(book.pop_due(0.0))) < 500
    taken += iter(lambda: book.pop_due(0.0), None)
    assert sorted(due[0].id for due in taken if due is not None) == [one.id for one in contacts]
