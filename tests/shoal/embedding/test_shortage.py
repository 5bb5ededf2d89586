"""An embedded node in a program that cannot start another thread."""

import asyncio
import signal
import subprocess
import sys

import pytest

from shoal import testing
from tests.support import ROOT
from tests.support.shortage import no_threads

TERMINATED = """
import os, signal, sys, trio, shoal
from tests.support.shortage import no_threads

async def main():
    config = shoal.Config.local(name="n1", bind="127.0.0.1:0", data_dir=sys.argv[1], leave_on_terminate=True)
    with no_threads():
        async with shoal.open_node(config) as node:
            await node.set_tags({"role": "web"})
            signal.raise_signal(signal.SIGTERM)
            print("the leave has begun", flush=True)
            await trio.sleep(20)

trio.run(main)
"""


@pytest.mark.slow
def test_asyncio_node_saves_and_stops():
    async def main():
        limit = no_threads()
        try:
            async with testing.aio_cluster(1) as (cluster,):
                limit.__enter__()
                assert await cluster.set_tags({"role": "web"}) == {"role": "web"}
                await cluster.close()
        finally:
            limit.__exit__(None, None, None)

    asyncio.run(main())


@pytest.mark.end_to_end
def test_sigterm_still_ends_the_program(tmp_path):
    command = [sys.executable, "-c", TERMINATED, str(tmp_path / "data")]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, timeout=60, check=False)
    assert done.returncode == -signal.SIGTERM, done.stderr.decode()
    assert done.stdout == b"the leave has begun\n"
