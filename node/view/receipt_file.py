"""Lets a restarted node skip the signature checks that its previous run has made.

A restarted node loads every fact of the catalog from a peer, and checking their signatures is the largest part of that
work. A stopping node therefore saves a receipt (`protocol.security.receipts`) for each fact that it holds. The next run
still gets the facts from a peer and merges them as usual, but checks only the signatures that have no receipt.

Only facts get receipts, because each was either signed by this node or has passed the verifier. A member's record may
instead have been read from the database.

The file is only a cache. A valid signature stays valid, so an old file is never wrong, and a fact without a receipt is
simply verified. So the file is written without an fsync, and never at the expense of another write or of a timely stop.
"""

import logging
import shutil
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final

import trio

from shoal.node.process.regular_file import read_start
from shoal.node.runtime.host import current_host, run_in_thread
from shoal.node.storage.file import replace_file
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.node.view.completeness import Completeness
from shoal.protocol.security.receipts import RECEIPT_SIZE, Receipts
from shoal.protocol.swim.members.fact_store import FACTS_TOTAL_MAX, TOMBSTONES_TOTAL_MAX
from shoal.protocol.swim.peer_table import FirstSync, View

FILE_NAME: Final = "verified.cache"
FACTS_MIN: Final = 500
"""A smaller catalog is verified in less than 0.1 s, and gets no file."""
RECEIPTS_MAX: Final = FACTS_TOTAL_MAX + TOMBSTONES_TOTAL_MAX
"""Receipts that are written or read, 4 MiB in all."""
KEPT_S: Final = 600.0
"""How long after the start the receipts stay in memory. That is enough for the largest catalog on a slow host."""
WRITE_WAIT_S: Final = 1.0
"""How long a stop waits for the file. The disk may hang without the node having noticed yet."""
FREE_SIZE_MIN: Final = 16 * 1024 * 1024
"""With fewer free bytes on the disk, the file is skipped. The last writes to the state and the journal need them."""

_log = logging.getLogger("shoal.state")


class ReceiptFile:
    """The file `verified.cache` in the data directory."""

    def __init__(self, driver: Driver, state: State, completeness: Completeness) -> None:
        self._path = state.data_dir / FILE_NAME
        self._engine = driver.engine
        self._state = state
        self._completeness = completeness
        self._receipts = Receipts(state.keyring.cluster_id, state.identity.seed)
        driver.verifier.receipts = self._receipts

    async def load(self) -> None:
        """Give the verifier the receipts of an earlier run, if they can be read."""
        with suppress(OSError):
            self._receipts.table = await run_in_thread(read_start, self._path, RECEIPTS_MAX * RECEIPT_SIZE)

    async def run(self) -> None:
        """Release the loaded receipts after `KEPT_S`. When canceled, save those of this run."""
        try:
            if self._receipts.table:
                await trio.sleep(KEPT_S)
                self._receipts.table = b""
            await trio.sleep_forever()
        except trio.Cancelled:
            if self._is_worth_saving():
                await self._save()
            raise

    def _is_worth_saving(self) -> bool:
        # A run that is stopped during its load knows less than the existing file.
        has_synced = self._engine.context.peers.first_sync is FirstSync.DONE
        has_loaded = has_synced and self._completeness.view is not View.WAITING
        return has_loaded and len(self._engine.membership.facts) >= FACTS_MIN and not self._state.failure

    async def _save(self) -> None:
        accepted = list(islice(self._list_accepted(), RECEIPTS_MAX))
        threads = trio.CapacityLimiter(1)  # Trio's default limiter may be exhausted
        host = current_host()
        with trio.CancelScope(shield=True):
            # Other nodes may share this event loop, so the hashing runs in a thread too.
            table = await host.run_in_thread(partial(self._receipts.make_table, accepted), threads)
            with trio.move_on_after(WRITE_WAIT_S):
                try:
                    await host.run_abandonable(partial(self._write, table), threads)
                except OSError as error:
                    _log.info("the next start will take longer: cannot write %s: %s", self._path, error)

    def _list_accepted(self) -> Iterator[tuple[bytes, bytes]]:
        membership = self._engine.membership
        for member in membership:
            for fact in membership.facts.copy_of(member.id):
                yield fact.raw, member.record.public_key

    def _write(self, table: bytes) -> None:
        if shutil.disk_usage(self._path.parent).free >= FREE_SIZE_MIN:
            replace_file(self._path, table, sync=False)
