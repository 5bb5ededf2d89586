"""A recursor on loopback that gives every name the same address."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Thread

from dns.rdatatype import A

from shoal.api.dns.query import HEADER, QUERY_SIZE_MAX, parse_query
from shoal.api.dns.records import Answer, Record, encode_record, pointer
from shoal.api.dns.response import RA, UDP_SIZE_MIN, pack_response

ANSWER = Answer(records=(Record(encode_record(pointer(HEADER.size), A, 0, bytes([192, 0, 2, 1]))),))


@contextmanager
def running_recursor() -> Iterator[str]:
    """Serve UDP in a thread, and yield the address."""
    stopped = Event()

    def serve() -> None:
        while not stopped.is_set():
            with suppress(TimeoutError):
                packet, client = udp.recvfrom(QUERY_SIZE_MAX)
                if query := parse_query(packet):
                    udp.sendto(pack_response(query, ANSWER, UDP_SIZE_MIN, flags=RA, truncate=True)[0], client)

    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(("127.0.0.1", 0))
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)  # a loss here would count against the forwarder
        udp.settimeout(0.2)
        (thread := Thread(target=serve)).start()
        try:
            yield f"127.0.0.1:{udp.getsockname()[1]}"
        finally:
            stopped.set()
            thread.join()
