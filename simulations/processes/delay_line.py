"""Delay Ethernet frames between two TAP devices. Unlike netem, this needs no optional queueing discipline.

The relay is a process of its own, so that a busy caller adds no delay. It runs this file as a script, which therefore
imports only the standard library.
"""

import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque
from contextlib import ExitStack, suppress

TUNSETIFF = 0x400454CA
IFF_TAP, IFF_NO_PI = 0x2, 0x1000
"""From <linux/if_tun.h>."""
FRAME_MAX_BYTES = 2_048
"""The kernel segments packets to the MTU of 1,500 bytes before they reach a TAP device."""
IN_FLIGHT_MAX = 10_000
"""Further frames are dropped, as by a router. At 75 ms, this allows more than 1 Gbit/s."""


class DelayLine:
    """Two TAP devices in the current network namespace. A frame sent to either arrives later from the other."""

    def __init__(self, names: tuple[str, str], delay_s: float) -> None:
        """Create the devices, which are down, and start the relay.

        Raises:
            OSError: the devices cannot be created.
        """
        with ExitStack() as stack:
            taps = []
            for name in names:
                tap = os.open("/dev/net/tun", os.O_RDWR)
                stack.callback(os.close, tap)
                _attach(tap, name)
                taps.append(tap)
            command = [sys.executable, "-I", "-S", __file__, str(delay_s), *map(str, taps)]
            self._relay = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=taps, process_group=0)

    def close(self) -> None:
        """Stop the relay, which removes the devices."""
        self._relay.kill()
        self._relay.communicate()


def _attach(tap: int, name: str) -> None:
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))


def _relay(delay_s: float, one: int, other: int) -> None:
    """Copy frames in both directions until stdin closes, as it does when the parent dies."""
    opposite = {one: other, other: one}
    stdin = sys.stdin.fileno()
    in_flight: deque[tuple[float, int, bytes]] = deque()
    while True:
        timeout_s = max(0.0, in_flight[0][0] - time.monotonic()) if in_flight else None
        readable, _, _ = select.select([stdin, one, other], [], [], timeout_s)
        if stdin in readable:
            return
        for tap in readable:
            frame = os.read(tap, FRAME_MAX_BYTES)
            if len(in_flight) < IN_FLIGHT_MAX:
                in_flight.append((time.monotonic() + delay_s, opposite[tap], frame))
        while in_flight and in_flight[0][0] <= time.monotonic():
            _, tap, frame = in_flight.popleft()
            with suppress(OSError):  # the device is down
                os.write(tap, frame)


if __name__ == "__main__":
    _relay(float(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
