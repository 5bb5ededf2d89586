"""Announces this node by multicast DNS (RFC 6762), and collects the announcements of others.

Each node is an instance of the service `_shoal._tcp.local.`, named after its ID. Nodes read only the TXT record:

    name=NAME   the value of --discover
    addr=ADDR   the gossip address, as IP:PORT
    alone=0|1   whether the node has no live peers

python-zeroconf runs on its own thread, and limits the sizes of its packets and caches. It is an optional extra, so this
module is imported only if discovery is on.
"""

import random
import re
import socket
import sys
import threading
import time
from collections import OrderedDict
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial

import psutil
import trio
from zeroconf import (  # type: ignore[attr-defined]  # the DNS classes are exported, but missing from __all__
    DNSOutgoing,
    DNSPointer,
    DNSQuestion,
    DNSText,
    RecordUpdate,
    RecordUpdateListener,
    ServiceInfo,
    Zeroconf,
)

from shoal.node.runtime.host import prefer_thread, require_thread
from shoal.protocol.address import Address, pack_host, parse_address
from shoal.protocol.bounded import put_bounded
from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import expect_host

SERVICE = "_shoal._tcp.local."
PEERS_MAX = 1_024
"""Announcements that are stored. The oldest is dropped first; one peer is enough to join a cluster."""
TEXT_BYTES_MAX = 512
"""The longest TXT record that is parsed. Ours is below 150 bytes."""
TTL_S = 120
"""How long an announcement is used, unless it is repeated or withdrawn."""
GOODBYE_HOLD_S = 1.0
"""How long an address is ignored after it is withdrawn. Zeroconf may still send a response that it had queued."""
FIRST_QUERY_DELAYS_S = (0.0, 1.2, 3.0)
"""The pause before each query at startup. A responder ignores a repeated query for a second."""
QUERY_INTERVAL_S = 20.0
"""How often some node queries. Responses are multicast, so one query serves the whole network."""
SILENCE_MAX_S = 2.5 * QUERY_INTERVAL_S
"""A node responds to its own queries, so a longer silence means that its sockets no longer work."""

_QUERY_FLAGS = 0
_TYPE_PTR = 12
_CLASS_IN = 1
_INSTANCE = re.compile(rf"[\w-]{{1,63}}\.{re.escape(SERVICE)}", re.ASCII)


def read_announcement(text: bytes, name: str) -> tuple[Address, bool] | None:
    """Return the address and the `alone` flag in a TXT record; None if it is invalid or has another name."""
    if len(text) > TEXT_BYTES_MAX:
        return None
    fields = ServiceInfo(SERVICE, f"peer.{SERVICE}", properties=text).properties
    if fields.get(b"name") != name.encode():
        return None
    try:
        address = parse_address((fields.get(b"addr") or b"").decode("ascii"))
        expect_host(pack_host(address.host))
    except ValueError, MalformedMessage:
        return None
    return (address, fields.get(b"alone") == b"1") if address.port else None


class Announcements(RecordUpdateListener):
    """The recent announcements under one name. Zeroconf's thread writes them, and any thread may read them."""

    def __init__(self, name: str, own: Address, on_change: Callable[[], None]) -> None:
        self.heard_at = self.own_heard_at = time.monotonic()
        """When this node last received any announcement, and its own."""
        self._name = name
        self._own = own
        self._on_change = on_change
        self._peers: OrderedDict[Address, tuple[bool, float, str]] = OrderedDict()
        """The `alone` flag, the expiry time and the instance name of each address, oldest first."""
        self._lock = threading.Lock()

    def peers(self) -> dict[Address, bool]:
        """Return the addresses of the other nodes, and whether each one is alone."""
        now = time.monotonic()
        with self._lock:
            return {address: is_alone for address, (is_alone, until, _) in self._peers.items() if until > now}

    def known_answers(self) -> list[DNSPointer]:
        """Return the peers that need not respond (RFC 6762, 7.1). Zeroconf's cache overstates the TTL of a pointer."""
        now = time.monotonic()
        with self._lock:
            ttls = {instance: until - now for _, until, instance in self._peers.values() if until - now > TTL_S / 2}
        return [DNSPointer(SERVICE, _TYPE_PTR, _CLASS_IN, int(ttl_s), instance) for instance, ttl_s in ttls.items()]

    def async_update_records(self, zc: Zeroconf, now: float, records: list[RecordUpdate]) -> None:
        """Store the announcements in a packet. Records that merely expire from Zeroconf's cache are ignored."""
        for update in records:
            record = update.new
            if isinstance(record, DNSText) and record.key.endswith(f".{SERVICE}"):
                is_goodbye = record.ttl == 0
                if (is_goodbye or update.old is not record) and (found := read_announcement(record.text, self._name)):
                    self._store(*found, record.name, ttl_s=min(record.ttl, TTL_S))

    def _store(self, address: Address, is_alone: bool, instance: str, ttl_s: float) -> None:
        now = self.heard_at = time.monotonic()
        if address == self._own:
            self.own_heard_at = now
            return
        with self._lock:
            was_alone, until, _ = self._peers.get(address, (False, float("-inf"), ""))
            if until <= now < until + GOODBYE_HOLD_S:
                return
            put_bounded(self._peers, address, (is_alone, now + ttl_s, instance), PEERS_MAX, refresh=True)
        if not ttl_s or until <= now or was_alone != is_alone:
            self._on_change()


class Mdns:
    """An mDNS responder and querier on one interface. Use `open_mdns` to create one."""

    def __init__(self, zeroconf: Zeroconf, name: str, instance: str, address: Address, heard: Announcements) -> None:
        self.peers = heard.peers
        self._zeroconf = zeroconf
        self._name = name
        self._instance = instance
        self._address = address
        self._heard = heard
        self._is_alone: bool | None = None

    def announce(self, *, is_alone: bool) -> None:
        """Publish this node's record, unless it is unchanged."""
        if is_alone == self._is_alone:
            return
        self._is_alone = is_alone
        info = ServiceInfo(
            SERVICE,
            f"{self._instance}.{SERVICE}",
            port=self._address.port,
            properties={"name": self._name, "addr": str(self._address), "alone": str(int(is_alone))},
            server=f"shoal-{self._instance}.local.",
            host_ttl=TTL_S,
            other_ttl=TTL_S,
            addresses=[self._address.packed_host()],
        )
        assert self._zeroconf.loop is not None
        self._zeroconf.loop.call_soon_threadsafe(self._publish, info)

    def _publish(self, info: ServiceInfo) -> None:
        """Register without probing: the instance name is unique, and a probe would delay the start by a second."""
        self._zeroconf.registry.async_update(info)
        self._zeroconf.async_send(self._zeroconf.generate_service_broadcast(info, None))

    async def run_queries(self) -> None:
        """Query while the sockets work. Zeroconf's own browser would take many minutes to notice a healed partition."""
        for delay_s in FIRST_QUERY_DELAYS_S:
            await trio.sleep(delay_s)
            self._query()
        while time.monotonic() - self._heard.heard_at < SILENCE_MAX_S:
            await trio.sleep(QUERY_INTERVAL_S * random.uniform(1.0, 1.25))
            # A recent announcement suggests that another node has queried, unless our record is about to expire.
            now = time.monotonic()
            if now - self._heard.heard_at > QUERY_INTERVAL_S or now - self._heard.own_heard_at > 0.75 * TTL_S:
                self._query()

    def _query(self) -> None:
        query = DNSOutgoing(_QUERY_FLAGS)
        query.add_question(DNSQuestion(SERVICE, _TYPE_PTR, _CLASS_IN))
        for answer in self._heard.known_answers():
            if _INSTANCE.fullmatch(answer.alias):  # Zeroconf cannot encode every name that it decodes
                query.add_answer_at_time(answer, 0)
        self._zeroconf.send(query)


@asynccontextmanager
async def open_mdns(
    host: str, name: str, instance: str, address: Address, on_change: Callable[[], None]
) -> AsyncIterator[Mdns]:
    """Listen on the interface that has the IP address `host`. The exit withdraws the record, which takes 0.25 s.

    `on_change` is called on Trio's thread when the peers have changed.

    Raises:
        OSError: the interface or port 5353 cannot be used.
    """
    token = trio.lowlevel.current_trio_token()
    heard = Announcements(name, address, lambda: token.run_sync_soon(on_change, idempotent=True))
    zeroconf = await require_thread(partial(_start, host))  # Zeroconf needs a thread of its own anyway
    try:
        zeroconf.add_listener(heard, None)
        yield Mdns(zeroconf, name, instance, address, heard)
    finally:
        with trio.CancelScope(shield=True):
            await prefer_thread(zeroconf.close)


def _start(host: str) -> Zeroconf:
    try:
        zeroconf = Zeroconf([host], use_asyncio=False)
    except RuntimeError as error:  # no interface has this IPv6 address, or no thread can be started
        raise OSError(str(error)) from None
    if not zeroconf.engine.senders:
        zeroconf.close()
        raise OSError("the interface is missing or does not support multicast")
    if sys.platform == "linux":  # Zeroconf listens on the wildcard address, and would respond on any interface
        with suppress(OSError):  # needs privileges before Linux 5.7
            device = socket.if_indextoname(interface_index(host)).encode()
            for reader in zeroconf.engine.readers:
                reader.sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device)
    return zeroconf


def interface_index(host: str) -> int:
    """Return the index of the interface that has this IP address, or 0. A recreated interface usually has a new one."""
    with suppress(OSError):
        for label, entries in psutil.net_if_addrs().items():
            if any(entry.address == host for entry in entries):
                return socket.if_nametoindex(label.partition(":")[0])
    return 0
