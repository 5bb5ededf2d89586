"""The address book: contacts are retried forever, ever less often, and their number is bounded."""

from dataclasses import replace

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


ONE, TWO = contact(author(1).id), contact(author(2).id)


def gaps(*, on_list: bool) -> list[float]:
    """Retry a failed contact thirteen times when it is due; return the waits in probe intervals."""
    book, now = AddressBook(), 0.0
    book.put(ONE)
    book.mark_failed(ONE.id, now, 1.0)
    waits = []
    for _ in range(13):
        due = book.next_due_at()
        assert due is not None
        waits.append(due - now)
        now = due
        assert book.pop_due(now) is not None
        book.try_again(ONE.id, now, 1.0, on_list=on_list)
    return waits


def test_retries_back_off_and_never_stop() -> None:
    """The waits between retries grow to 15 intervals, and to 10 while the member is listed."""
    assert gaps(on_list=False) == [2, 4, 8, *[15] * 10]
    assert gaps(on_list=True) == [2, 4, 8, *[10] * 10]


def test_address_book_does_not_retry_a_live_contact() -> None:
    """A contact that is live again is not retried, and no longer counts as recently failed."""
    book = AddressBook()
    book.put(ONE)
    book.mark_failed(ONE.id, 0.0, 1.0)
    assert book.failed_since(0.0) == [ONE.id]
    book.stop_retrying(ONE.id)
    assert book.next_due_at() is None
    assert book.failed_since(0.0) == []


def test_address_book_gossips_to_the_failed_for_a_while_only() -> None:
    book = AddressBook()
    for number, held in enumerate((ONE, TWO)):
        book.put(held)
        book.mark_failed(held.id, float(number), 1.0)
    assert book.failed_since(0.5) == [TWO.id]
    assert book.failed_since(5.0) == []


def test_address_book_does_not_retry_a_removed_contact() -> None:
    book = AddressBook()
    book.put(ONE)
    book.try_from(ONE.id, 0.0)
    assert book.remove(ONE.id)
    assert not book.remove(ONE.id)
    assert book.pop_due(100.0) is None


def test_churn_does_not_displace_established_contacts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Contacts that come and go do not displace a live member, one long known, or one from the disk."""
    monkeypatch.setattr(address_book, "CONTACTS_MAX", 8)
    live, failed, stored = (contact(author(number).id) for number in (1, 2, 3))
    book = AddressBook(is_live=lambda id: id == live.id)
    book.put(live)
    book.put(replace(failed, member_s=3_600.0))
    book.put(replace(stored, member_s=600.0))
    for number in range(10, 100):
        passer = replace(contact(author(number).id), member_s=float(number % 7))
        book.put(passer)
        book.mark_failed(passer.id, float(number), 1.0)
    assert len(book) == 8
    assert {live.id, failed.id, stored.id} <= set(book.ids())


def test_address_book_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Of contacts known equally long the one updated longest ago is dropped, and returned to be deleted from disk."""
    monkeypatch.setattr(address_book, "CONTACTS_MAX", 2)
    book = AddressBook()
    assert [book.put(held) for held in (ONE, TWO, ONE)] == [None, None, None]
    assert book.put(contact(author(3).id)) == TWO.id
    assert len(book) == 2


def test_retries_alternate_between_longest_wait_and_latest_failure() -> None:
    """A member lost in a short partition does not wait behind hundreds of permanently dead ones."""
    book, old = AddressBook(), [contact(author(number).id) for number in range(10, 60)]
    for held in (*old, ONE):
        book.put(held)
    for held in old:
        book.try_from(held.id, 0.0)
    book.mark_failed(ONE.id, 100.0, 1.0)
    tried = []
    for _ in range(4):
        due = book.pop_due(102.0)
        assert due is not None
        tried.append(due[0].id)
        book.try_again(due[0].id, 102.0, 1.0, on_list=False)
    assert tried == [ONE.id, old[0].id, old[-1].id, old[1].id]
    for held in (*old, ONE):
        book.stop_retrying(held.id)
    assert book.next_due_at() is None


def test_due_contacts_are_queued_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    """An attempt stays cheap when a whole large book is due, and every contact is still retried."""
    monkeypatch.setattr(address_book, "ENQUEUE_BATCH", 4)
    book = AddressBook()
    contacts = [contact(author(number).id) for number in range(200)]
    for one in contacts:
        book.put(one)
        book.try_from(one.id, 0.0)
    taken: list[tuple[Contact, int] | None] = []
    assert count_lines(lambda: taken.append(book.pop_due(0.0))) < 500
    taken += iter(lambda: book.pop_due(0.0), None)
    assert sorted(due[0].id for due in taken if due is not None) == [one.id for one in contacts]
