"""Detects monkey patching by gevent or eventlet, which removes the threads and system calls that Trio needs."""

import sys

PATCHED_MODULES = ("select", "socket", "thread", "threading")


def reject_green_threads() -> None:
    """Check that a node can run in this process.

    Raises:
        RuntimeError: gevent or eventlet has patched the standard library.
    """
    for module, query in (("gevent.monkey", "is_module_patched"), ("eventlet.patcher", "is_monkey_patched")):
        is_patched = getattr(sys.modules.get(module), query, None)
        if is_patched is not None and any(map(is_patched, PATCHED_MODULES)):
            raise RuntimeError(
                f"a Shoal node cannot run in a process that {module.partition('.')[0]} has monkey-patched: run "
                "`shoal agent` beside the program and query it with shoal.Client, or use thread or prefork workers"
            )
