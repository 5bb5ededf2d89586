"""This node's tags. A change made at runtime is stored, and lasts until the configuration changes that tag.

Deleting a tag normally removes it, even if the configuration sets it, as Serf's clients and embedding programs expect.
An operator who deletes a value that differs from the configured one wants to undo that change, so Shoal's own route
returns such a tag to its configured value instead (`restore_configured`). Only the values count, not who set them.
Otherwise a script that deletes a configured tag and sets it again could not delete it the next time.
"""

from collections.abc import Callable, Mapping, Sequence

import trio

from shoal.node.config.parse import check_tag_count
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.protocol.error import InvalidRequest

RESERVED_TAGS = frozenset({"region", "dc"})
"""Tags that only the configuration can set, because the HTTP dialects of all nodes rely on them."""


def with_reserved_tags(tags: Mapping[str, str], region: str, datacenter: str) -> dict[str, str]:
    """Return a member's tags as its record has them. Every tag filter matches against these."""
    return {**tags, "region": region, "dc": datacenter}


class Tags:
    """Validates, stores and publishes tag changes. The methods of `Node` document the contract."""

    def __init__(self, driver: Driver, state: State, record_lock: trio.Lock) -> None:
        self._driver = driver
        self._state = state
        self._record_lock = record_lock
        self._prepared: dict[str, str] | None = None
        """The configured tags that `prepare_reload` applied last, if it was called."""

    def current(self) -> dict[str, str]:
        """Return the tags, except the reserved ones."""
        return {k: v for k, v in self._driver.engine.local.profile.tags.items() if k not in RESERVED_TAGS}

    async def change(self, changed: dict[str, str], deleted: Sequence[str], *, restore_configured: bool) -> None:
        """Set and delete tags."""
        for key in (*changed, *deleted):
            if key in RESERVED_TAGS:
                flag = "--region" if key == "region" else "--datacenter"
                raise InvalidRequest(f"the tag {key!r} can only be set with {flag}")
        async with self._record_lock:
            restored = self._find_overridden(deleted) if restore_configured else {}
            deleted = [key for key in deleted if key not in restored]
            publish = self._prepare(restored | changed, tuple(deleted))
            # Of the deletions that the stored configuration does not need, only the latest are kept.
            # Those that hide a prepared tag are repeated, so that they stay among the latest.
            current = self.current()
            hidden = [key for key in self._prepared or () if key in deleted or key not in current]
            unrelated = [key for key in deleted if key not in hidden]
            await self._state.save_tags(changed, [*unrelated, *hidden], restored)
            publish()

    def _find_overridden(self, keys: Sequence[str]) -> dict[str, str]:
        """Return the configured values of those tags that currently have a different value."""
        configured = self._state.configured_tags if self._prepared is None else self._prepared
        current = self.current()
        shared = configured.keys() & current.keys()
        return {key: configured[key] for key in keys if key in shared and current[key] != configured[key]}

    def prepare_reload(self, configured: Mapping[str, str], *, is_reload: bool) -> Callable[[], None]:
        """Validate newly configured tags, and return a function that applies them."""
        wanted = self._state.changed_tags(configured, is_reload=is_reload)
        publish = self._prepare(wanted, tuple(key for key in self.current() if key not in wanted))

        def apply() -> None:
            self._prepared = {key: value for key, value in configured.items() if key not in RESERVED_TAGS}
            if is_reload:
                self._state.put_configured_tags(configured)
            publish()

        return apply

    def _prepare(self, changed: dict[str, str], deleted: tuple[str, ...]) -> Callable[[], None]:
        driver = self._driver
        check_tag_count(len(self.current().keys() - set(deleted) | changed.keys()))
        driver.engine.check_tags(changed, deleted)
        return lambda: driver.perform(driver.engine.set_tags(driver.now, changed, deleted))
