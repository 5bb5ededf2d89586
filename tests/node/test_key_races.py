"""Concurrent key rotations, and a slow resolver during a key change."""

import socket
import threading
from pathlib import Path
from typing import Any

import pytest
import trio

from shoal import Config, open_node
from shoal.node.node import Node
from shoal.protocol.error import InvalidRequest
from shoal.protocol.rekey.rotation import RotationDone
from tests.support.polling import until

pytestmark = pytest.mark.end_to_end

DONE_WITHIN_S = 15.0
SLOW_S = 10.0
"""How long the resolver is silent: the system's takes 5 s and more for each server."""


def config(directory: Path, name: str = "a", **more: Any) -> Config:
    """Return the configuration of a node."""
    return Config.local(name=name, bind="127.0.0.1:0", data_dir=directory / name, **more)


async def test_concurrent_rotations_leave_only_the_last_key(tmp_path: Path) -> None:
    done: list[RotationDone] = []

    async def rotate(me: Node) -> None:
        try:
            done.append(await me.keyring.rotate())
        except InvalidRequest:
            pass

    async with open_node(config(tmp_path)) as me:
        with trio.fail_after(DONE_WITHIN_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(rotate, me)
                nursery.start_soon(rotate, me)
        assert done
        assert me.keyring.keyring.key_ids == (done[-1].key_id,)


async def test_slow_resolver_does_not_delay_a_key_change(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Both need worker threads."""
    answering, resolve = threading.Event(), socket.getaddrinfo

    def resolve_slowly(host: Any, *more: Any, **how: Any) -> Any:
        flags = more[4] if len(more) > 4 else how.get("flags", 0)
        if "slow" in str(host) and not flags & socket.AI_NUMERICHOST:  # Trio asks for numbers first, in its own thread
            answering.wait(DONE_WITHIN_S)
            raise socket.gaierror(socket.EAI_AGAIN, "slow")
        return resolve(host, *more, **how)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_slowly)
    async with open_node(config(tmp_path)) as me:
        await me.join([f"slow{number}:1" for number in range(64)], timeout=0.2)
        answer = threading.Timer(SLOW_S, answering.set)
        answer.start()
        begun = trio.current_time()
        await me.keyring.add()
        took_s = trio.current_time() - begun
        answer.cancel()
        answering.set()
    assert took_s < SLOW_S / 2


async def test_member_gets_a_key_that_its_author_never_sent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Neither the author's own delivery nor a sync brings the key: probe traffic reveals that it is missing."""
    monkeypatch.setattr("shoal.node.cluster.keyring.ASK_ROUNDS_MAX", 0)
    key_file = tmp_path / "a" / "cluster.key"
    async with open_node(config(tmp_path)) as first, open_node(config(tmp_path, "b", key_file=key_file)) as second:
        await second.join([str(first.address)])
        monkeypatch.setattr("shoal.protocol.swim.sync.sync_limiter.SyncLimiter.may_begin", lambda *_, **__: False)
        key_id = await first.keyring.add()
        await until(lambda: key_id in second.keyring.keyring.key_ids, DONE_WITHIN_S)
