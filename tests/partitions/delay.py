"""A delay proxy for Ethernet frames, since not every kernel has netem.

Unlike a proxy for TCP, it delays handshakes too, and leaves refusals and lost packets as they are.
"""

import contextlib
import fcntl
import os
import queue
import struct
import time

from testkit.proxy import spawn

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000


class Delay:
    """Creates two interfaces. What is sent on one arrives on the other, `seconds` later."""

    def __init__(self, one, other, seconds):
        self._seconds = seconds
        self._frames = queue.SimpleQueue()
        ends = create_interface(one), create_interface(other)
        spawn(self._collect, *ends)
        spawn(self._collect, *reversed(ends))
        spawn(self._deliver)

    def _collect(self, source, target):
        while True:
            frame = os.read(source, 2048)
            self._frames.put((time.monotonic() + self._seconds, target, frame))

    def _deliver(self):
        while True:
            due, target, frame = self._frames.get()
            if (left := due - time.monotonic()) > 0:
                time.sleep(left)
            # An interface refuses frames until it is up.
            with contextlib.suppress(OSError):
                os.write(target, frame)


def create_interface(name):
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return descriptor
