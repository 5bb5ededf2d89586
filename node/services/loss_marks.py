"""This node's own reapings and dismissals (`protocol.catalog.loss`). They are stored, and expire after `reap_after`.

A loss matters only while no instance in its datacenter stands in for it. But it must also not reappear when the service
is retired later. So a node that has such an instance dismisses the loss, and takes over the duty to report one.
"""

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import chain
from random import Random
from typing import Final

import trio

from shoal.node.clock import unix_ms
from shoal.node.process.periodic import until_due_s
from shoal.node.runtime.host import wall_time
from shoal.node.services.catalog import Catalog
from shoal.node.services.losses import Loss
from shoal.node.services.publisher import Publish, try_publish
from shoal.node.storage.error import StoreError
from shoal.node.storage.services import Edit
from shoal.node.storage.state import State
from shoal.node.view.datacenters import datacenter_of
from shoal.protocol.catalog.check import maintenance_id
from shoal.protocol.catalog.listed import Indexed
from shoal.protocol.catalog.loss import (
    DISMISSED,
    REAPING_PREFIX,
    Reaping,
    dismissal_key,
    reaping_key,
    required_tags_of,
)
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.engine import Engine

MARKS_MAX: Final = 2_048
"""Beyond this, the oldest is forgotten."""
ROUTINE_DISMISSALS_MAX: Final = 1_024
"""With this many marks, only an operator's dismissals are added. A crash loop must not push out the reapings."""
CHECK_EVERY_S: Final = 30.0
DELAY_PER_NODE_S: Final = 0.1
"""The nodes that have a service wait up to this long for each of them, so that usually only one dismisses a loss."""

_log = logging.getLogger("shoal.service")


class LossMarks:
    """Publishes this node's reapings, and dismisses the losses of services that are back or were deregistered."""

    def __init__(
        self,
        engine: Engine,
        catalog: Catalog,
        state: State,
        publish: Publish,
        rng: Random,
        unix_time: Callable[[float], float],
    ) -> None:
        self._unix_time = unix_time
        self._engine = engine
        self._catalog = catalog
        self._losses = catalog.losses
        self._state = state
        self._publish = publish
        self._rng = rng
        self._marks: dict[bytes, tuple[bytes, float]] = {}
        """The value and the Unix time of each fact, oldest first."""
        self._is_unsaved = False
        with suppress(StoreError):  # damage here must not keep the node from starting
            self._marks = {key: (value, at) for key, value, at in state.store.load_loss_marks()}

    def publish_all(self) -> None:
        """Publish the stored marks."""
        self._expire()
        self._save()
        for key, (value, _) in self._marks.items():
            try_publish(self._publish, key, value)

    def pending(self, service: str | None = None) -> Iterator[list[Loss]]:
        """Yield each member's losses that have been neither dismissed nor forgotten: all, or those of one service."""
        return self._losses.pending(self._forgotten_before, self._unix_time, service)

    @property
    def _forgotten_before(self) -> float:
        return wall_time() - self._engine.context.settings.reap_after_s

    # --- changes to the registry ----------------------------------------------------------------

    def handle_edit(self, edit: Edit) -> None:
        """Handle an edit of the registry before it is published, so that a lost service never seems retired."""
        for id, service in edit.services.items():
            if service is not None:
                if self._marks and self._reaped_tags(service.name.lower()) <= required_tags_of(service):
                    self._remove(reaping_key(service.name.lower()))
            elif (before := self._own_services.get(id)) is not None:
                self._handle_removal(before.value, is_reaped=edit.is_reaping)
        self._save()
        if self._losses:
            self._losses.changed.set()

    def _handle_removal(self, instance: Service, *, is_reaped: bool) -> None:
        own_id = self._engine.context.own_id
        service = instance.name.lower()
        tags = required_tags_of(instance)
        if not (is_reaped or self._losses) or self._losses.stands_in(own_id, service, tags, without=instance.id):
            return
        if not is_reaped:
            self._dismiss(loss for loss in self._local(service) if loss.required_tags <= tags)
        elif maintenance_id(instance.id) not in self._catalog.of(own_id).checks:
            reaping = Reaping(service, instance.id, unix_ms(), tags | self._reaped_tags(service))
            self._put(reaping_key(service), reaping.encode())

    def _reaped_tags(self, service: str) -> frozenset[str]:
        """Return the tags that this node's reaping of a service requires, if it has one."""
        with suppress(KeyError, MalformedMessage):
            value, _ = self._marks[reaping_key(service)]
            return Reaping.decode(value).required_tags
        return frozenset()

    async def retire(self, text: str) -> bool:
        """Dismiss a lost service of this datacenter, given its name or an instance's ID. Return whether there was one.

        Raises:
            StoreError: the write failed. The service is retired until the next restart.
        """
        losses = self._local()
        names = {loss.service for loss in losses if text == loss.instance_id or text.lower() == loss.service}
        lost = {loss.service for loss in losses if loss.service in names and not self._has_stand_in(loss)}
        if not lost:
            return False
        self._dismiss(loss for loss in losses if loss.service in lost)
        self._save()
        _log.info("retired the lost service %s", ", ".join(map(ascii, sorted(lost))))
        await self._state.flush("the lost service was retired")
        return True

    def _has_stand_in(self, loss: Loss) -> bool:
        ids = (id for id in self._catalog.shown_ids(loss.service) if self._catalog.datacenter_of(id) == loss.datacenter)
        return any(self._losses.stands_in(id, loss.service, loss.required_tags) for id in ids)

    # --- dismissing and expiring ----------------------------------------------------------------

    async def run(self) -> None:
        """Dismiss losses and expire marks until canceled. Without any, the task never wakes up."""
        while True:
            with trio.move_on_after(until_due_s(CHECK_EVERY_S) if self._losses else float("inf")):
                await self._losses.changed.wait()
            if superseded := self._superseded():
                node_count = min(len(self._catalog.listings.by_name[loss.service]) for loss in superseded)
                await trio.sleep(self._rng.uniform(0, min(DELAY_PER_NODE_S * node_count, CHECK_EVERY_S)))
            self._losses.changed = trio.Event()
            capacity = max(0, ROUTINE_DISMISSALS_MAX - len(self._marks))
            self._dismiss(self._superseded()[:capacity])
            self._expire()
            self._save()
            await trio.sleep(self._engine.context.settings.gossip_interval_s)  # a burst of changes shares one pass

    def _superseded(self) -> list[Loss]:
        """Return other members' losses that this node's instances stand in for."""
        own_id = self._engine.context.own_id
        if self._engine.context.silent or not self._own_services:
            return []
        # This node's own reaping is published before the deletion, which may have to wait.
        others = (loss for loss in self._local() if loss.owner != own_id)
        return [loss for loss in others if self._losses.stands_in(own_id, loss.service, loss.required_tags)]

    def _local(self, service: str | None = None) -> list[Loss]:
        """Return the pending losses in this node's datacenter."""
        losses = list(chain.from_iterable(self.pending(service)))
        datacenter = self._datacenter if losses else ""  # there is none before the engine has started
        return [loss for loss in losses if loss.datacenter == datacenter]

    def _dismiss(self, losses: Iterable[Loss]) -> None:
        for loss in {loss.dismissal_key: loss for loss in losses}.values():  # a member's instances share one key
            if loss.owner == self._engine.context.own_id:
                self._remove(reaping_key(loss.service))
            else:
                self._put(loss.dismissal_key, DISMISSED)

    def _expire(self) -> None:
        """Remove the marks that are too old, and the reapings that another member has dismissed."""
        forgotten_before = self._forgotten_before
        for key, (value, at) in list(self._marks.items()):
            if at < forgotten_before or (key.startswith(REAPING_PREFIX) and self._is_dismissed(value)):
                self._remove(key)

    def _is_dismissed(self, value: bytes) -> bool:
        try:
            reaping = Reaping.decode(value)
        except MalformedMessage:  # the stored copy is damaged
            return True
        return self._losses.is_dismissed(dismissal_key(self._engine.context.own_id, reaping.service, reaping.at_ms))

    # --- storing --------------------------------------------------------------------------------

    def _put(self, key: bytes, value: bytes) -> None:
        self._marks.pop(key, None)
        if len(self._marks) >= MARKS_MAX:
            self._remove(next(iter(self._marks)))
        self._marks[key] = (value, wall_time())
        self._is_unsaved = True
        try_publish(self._publish, key, value)

    def _remove(self, key: bytes) -> None:
        if self._marks.pop(key, None) is not None:
            self._is_unsaved = True
            try_publish(self._publish, key, None)

    def _save(self) -> None:
        """Queue one write for a batch of changes."""
        if self._is_unsaved:
            self._is_unsaved = False
            self._state.store.put_loss_marks([(key, value, at) for key, (value, at) in self._marks.items()])
            self._state.write_soon()

    @property
    def _datacenter(self) -> str:
        return datacenter_of(self._engine.own_member).lower()

    @property
    def _own_services(self) -> Mapping[str, Indexed[Service]]:
        return self._catalog.of(self._engine.context.own_id).services
