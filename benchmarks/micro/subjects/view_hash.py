"""The cost of maintaining the view hash, and of locating the differences between two lists."""

from collections.abc import Iterator

from shoal.benchmarks.figure import Figure
from shoal.benchmarks.micro.material import make_authors, make_keyring
from shoal.benchmarks.micro.scale import Scale, time_call
from shoal.protocol.swim.members.merge import MemberState
from shoal.protocol.swim.members.view_hash import NO_FINGERPRINT, ViewHash, entry_fingerprint

MEMBER_COUNT = 1_000


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure marks, changes, and the 256 digests."""
    authors = make_authors(make_keyring(), MEMBER_COUNT)
    view = ViewHash()
    for author in authors:
        view.replace(author.id, NO_FINGERPRINT, entry_fingerprint(MemberState(author.record())))
    entry, id = MemberState(authors[0].record()), authors[0].id
    mark = entry_fingerprint(entry)
    encoded = view.encode_buckets()

    def change() -> int:
        """Remove a member, and put it on the list again."""
        view.replace(id, mark, NO_FINGERPRINT)
        view.replace(id, NO_FINGERPRINT, mark)
        return view.hint

    yield time_call("mark of an entry", lambda: entry_fingerprint(entry), scale)
    yield time_call("one change of the view hash, shown in an ack", change, scale)
    yield time_call("256 digests: encode", view.encode_buckets, scale)
    yield time_call("256 digests: compare", lambda: view.differing_buckets(encoded), scale)
