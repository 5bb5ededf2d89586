"""The worst-case cost of a sync frame from a malicious member, in the engine and the catalog."""

import gc
from collections.abc import Iterator, Sequence
from dataclasses import replace
from time import thread_time

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.micro.material import INCARNATION, NOW_MS, Author, make_authors, make_keyring
from shoal.benchmarks.micro.roster import make_engine
from shoal.benchmarks.micro.scale import Scale
from shoal.benchmarks.progress import Progress
from shoal.node.services.catalog import Catalog
from shoal.protocol.catalog.check import Check, CheckStatus, check_key
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.swim.effects import Changed, FactMerged
from shoal.protocol.wire.fact import encode_fact
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import SIGNATURE_SIZE, Statement, decode_statement
from shoal.protocol.wire.sync import CLAIMS_MAX

FRAME_MS_MAX = 100.0
"""A tenth of the lan profile's probe interval."""
SERVICES_PER_MEMBER = 2
"""The ratio of one owner's services to same-named members: 10,000 to 5,000 at full scale."""


class StatementReceiver:
    """A node that receives frames of verified claims, as in a sync."""

    def __init__(self, own: Author, sender: Author) -> None:
        self._sender = sender
        self._engine = make_engine(own)
        self._catalog = Catalog(self._engine.membership, 1)

    def receive(self, name: str, statements: Sequence[Statement]) -> Iterator[Figure]:
        """Merge statements, and yield the time of the longest frame."""
        samples = []
        for start in range(0, len(statements), CLAIMS_MAX):
            claims = [Claim(statement) for statement in statements[start : start + CLAIMS_MAX]]
            began = thread_time()
            self._engine.updates.accept_all(0.0, self._sender.id, claims)
            for effect in self._engine.context.drain():
                if isinstance(effect, Changed):
                    self._catalog.nodes.handle_change(effect.change)
                elif isinstance(effect, FactMerged):
                    self._catalog.apply_fact(effect.owner, effect.fact)
            samples.append((thread_time() - began) * 1e3)
        note = f"{len(statements):,} statements, {sum(samples):,.0f} ms in all"
        yield figure(f"{name}: longest frame", "ms", [max(samples)], at_most=FRAME_MS_MAX, note=note)


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure adding and updating same-named members, and one member's services and checks.

    The garbage collector is disabled, as in the other subjects, because it runs regardless of the input.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield from _measure(scale)
    finally:
        if was_enabled:
            gc.enable()


def _measure(scale: Scale) -> Iterator[Figure]:
    count = max(scale.sync_sizes) // 2
    Progress("catalog").report(f"{count:,} members with the same name")
    own, sender, owner, *others = make_authors(make_keyring(), count + 3)
    crowd = [replace(author, name="same") for author in others]
    receiver = StatementReceiver(own, sender)
    yield from receiver.receive("same-named members join", [author.record() for author in crowd])
    yield from receiver.receive("same-named members change", [author.record(INCARNATION + 1) for author in crowd])

    yield from receiver.receive("one member joins", [owner.record()])
    services = [Service(str(number), f"service-{number}") for number in range(SERVICES_PER_MEMBER * count)]
    statements = [_sign(owner, service_key(service.id), 0, service.encode()) for service in services]
    yield from receiver.receive("its services are added", statements)
    for version, status in enumerate((CheckStatus.PASSING, CheckStatus.CRITICAL)):
        checks = [Check(str(number), "check", status) for number in range(count)]
        statements = [_sign(owner, check_key(check.id), version, check.encode()) for check in checks]
        yield from receiver.receive(f"its node checks become {status.value}", statements)


def _sign(owner: Author, key: bytes, version: int, value: bytes) -> Statement:
    """Make a fact that counts as verified."""
    return decode_statement(bytes(SIGNATURE_SIZE) + encode_fact(owner.id, key, NOW_MS + version, value))
