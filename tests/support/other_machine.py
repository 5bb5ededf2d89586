"""Addresses that are not loopback, in a network namespace that no packet can leave."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.needs import HAS_IPV6

IPV4 = "192.0.2.3"
IPV6 = "2001:db8::3"


@contextmanager
def private_network() -> Iterator[None]:
    """Move this thread into a namespace that has both addresses. Threads and processes that it starts stay there."""
    if not hasattr(os, "unshare") or not shutil.which("ip"):
        pytest.skip("this machine lacks network namespaces or the ip command")
    with Path("/proc/thread-self/ns/net").open("rb") as original:
        try:
            os.setns(original, os.CLONE_NEWNET)  # proves that the thread can return
            os.unshare(os.CLONE_NEWNET)
        except OSError:
            pytest.skip("this user cannot create a network namespace")
        try:
            commands = ["link set lo up", f"address add {IPV4} dev lo"]
            if HAS_IPV6:
                commands.append(f"address add {IPV6} dev lo nodad")
            subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
            yield
        finally:
            os.setns(original, os.CLONE_NEWNET)
