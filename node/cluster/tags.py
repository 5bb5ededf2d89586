"""This node's tags. A change made at runtime is stored, and lasts until the configuration changes that tag.

A deletion is such a change too: it hides a configured tag. A reset discards the change, so that the tag has its
configured value again, or none if the configuration does not set it.
"""

from collections.abc import Callable, Mapping, Sequence, Set

import trio

from shoal.node.config.parse import check_tag_count
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.protocol.catalog.text import quote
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

    async def change(self, changed: dict[str, str], deleted: Sequence[str], reset: Set[str]) -> None:
        """Set, delete and reset tags."""
        for key in (*changed, *deleted, *reset):
            if key in RESERVED_TAGS:
                flag = "--region" if key == "region" else "--datacenter"
                raise InvalidRequest(f"the tag {key!r} can only be set with {flag}")
        if both := reset & {*changed, *deleted}:
            raise InvalidRequest(f"cannot both reset the tag {quote(min(both))} and set or delete it")
        async with self._record_lock:
            configured = self._state.configured_tags if self._prepared is None else self._prepared
            restored = {key: value for key, value in configured.items() if key in reset}
            unconfigured = sorted(reset - restored.keys())
            publish = self._prepare(restored | changed, (*deleted, *unconfigured))
            # Of the deletions that the stored configuration does not need, only the latest are kept.
            # Those that hide a prepared tag are repeated, so that they stay among the latest.
            visible = (self.current().keys() - set(deleted)) | reset
            hidden = [key for key in self._prepared or () if key not in visible]
            unrelated = [key for key in deleted if key not in hidden]
            await self._state.save_tags(changed, [*unrelated, *hidden], reset)
            publish()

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
