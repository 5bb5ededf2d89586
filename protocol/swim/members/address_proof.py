"""Which members have shown that they receive what is sent to their address.

A record says where its member listens, and anybody can name an address that is another's. So an address is proven by an
answer that repeats a random number which was sent there, or by a stream that was dialled there. Until then

* no gossip goes there
* answers have no more bytes, in all, than came from the member (the shell counts them); they ask for the proof
* what this node asks by itself goes there: a probe has to begin somewhere
"""

from collections.abc import Callable, Mapping
from random import Random

from shoal.protocol.address import Address
from shoal.protocol.swim.effects import Contact
from shoal.protocol.ulid import MemberId

ASKED_MAX = 4_096
"""Numbers that are remembered; the oldest goes first, and its member is asked again. An answer comes within seconds."""

Credit = Callable[[MemberId], int]
"""Returns how many bytes of payload may answer a peer whose address is not proven."""


class AddressProofs:
    """Owned by one Engine. Where the shell counts no bytes, each address is believed."""

    def __init__(self, credit: Credit | None, contacts: Mapping[MemberId, Contact]) -> None:
        """`contacts` are those of a shared view: its members have always known each other."""
        self.credit = credit
        self._contacts = contacts
        self._proven: dict[MemberId, Address] = {}
        self.asked: dict[MemberId, tuple[int, Address]] = {}
        """The number that was sent last to an address that is not proven."""

    def __len__(self) -> int:
        return len(self._proven) + len(self.asked)

    def is_proven(self, id: MemberId, address: Address) -> bool:
        """Return whether a member listens at an address, as far as this node needs to know."""
        if self.credit is None or self._proven.get(id) == address:
            return True
        contact = self._contacts.get(id)
        return contact is not None and contact.address == address

    def prove(self, id: MemberId, address: Address) -> None:
        """Note that a member was reached at an address."""
        if self.credit is not None:
            self._proven[id] = address
            self.asked.pop(id, None)

    def pending_challenge(self, id: MemberId, address: Address) -> int | None:
        """Return the number that was sent to an address last, and may still come back.

        With a new one in each answer two members of 100 ms distance overtook each other's proofs, and went on asking.
        """
        asked = self.asked.get(id)
        return asked[0] if asked is not None and asked[1] == address else None

    def record_challenge(self, id: MemberId, number: int, address: Address) -> None:
        """Note that a number was sent to an address."""
        self.asked.pop(id, None)
        self.asked[id] = (number, address)
        if len(self.asked) > ASKED_MAX:
            del self.asked[next(iter(self.asked))]

    def record_response(self, id: MemberId, number: int) -> None:
        """Prove an address by the number that its member repeats."""
        asked = self.asked.get(id)
        if asked is not None and asked[0] == number:
            self.prove(id, asked[1])

    def forget(self, id: MemberId) -> None:
        """Forget a member that is off the list."""
        self._proven.pop(id, None)
        self.asked.pop(id, None)

    def sample(self, rng: Random, count: int, is_live: Callable[[MemberId], bool]) -> list[MemberId]:
        """Choose up to `count` live members at random among those whose addresses are proven."""
        proven = [id for id in self._proven if is_live(id)]
        return rng.sample(proven, min(count, len(proven)))
