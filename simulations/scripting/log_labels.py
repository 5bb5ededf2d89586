"""Labels each log record with the simulated machine that wrote it, and with the simulated time."""

import logging
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from traceback import walk_stack
from typing import Any

from shoal.node.node import Node
from shoal.node.runtime.host import current_host
from shoal.simulations.operations.cluster import SCRIPT_HOST
from shoal.simulations.operations.host import VirtualHost


@contextmanager
def label_records(now: Callable[[], float | None]) -> Iterator[None]:
    """Prefix the messages of nodes and programs, as in "[12.345 s n1]". `now` returns None before the script begins."""
    create = logging.getLogRecordFactory()

    def create_labeled(*arguments: Any, **keywords: Any) -> logging.LogRecord:
        record = create(*arguments, **keywords)
        host = current_host()
        if isinstance(host, VirtualHost):
            name = _find_called_node() if host.name == SCRIPT_HOST else host.name
            at = now()
            vars(record).update(sim_machine=name, sim_time=at)
            if isinstance(record.msg, str):  # a structured message belongs to the program's formatter
                when = "setup" if at is None else f"{at:.3f} s"
                record.msg = f"[{when} {name}] {record.msg}"
        return record

    logging.setLogRecordFactory(create_labeled)
    try:
        yield
    finally:
        logging.setLogRecordFactory(create)


def _find_called_node() -> str:
    """Return the name of the node whose method the script is calling, which runs in the script's own task."""
    for frame, _ in walk_stack(sys._getframe()):
        if isinstance(node := frame.f_locals.get("self"), Node):
            return node.config.name
    return SCRIPT_HOST
