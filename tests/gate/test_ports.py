"""The Python test kit gives no port to two servers."""

import socket
import subprocess
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from testkit import ROOT, free_port
from testkit.process import BUS_OFFSET, PORTS

DRAW = """
from concurrent.futures import ThreadPoolExecutor
from testkit import free_port
print(*ThreadPoolExecutor(4).map(lambda _: free_port(), range(200)))
"""


class Ports(unittest.TestCase):
    def setUp(self):
        # A counter of its own, so that these tests do not use up the turns of others.
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        self.enterContext(mock.patch("tempfile.tempdir", self.folder))

    def test_threads_and_processes_share_no_port_although_nothing_listens(self):
        def draw(_):
            environment = {"PYTHONPATH": str(ROOT / "tools"), "TMPDIR": self.folder}
            return subprocess.check_output([sys.executable, "-c", DRAW], env=environment).split()

        with ThreadPoolExecutor(8) as pool:
            ports = [int(port) for drawn in pool.map(draw, range(8)) for port in drawn]
        with_bus = {port + offset for port in ports for offset in (0, BUS_OFFSET)}
        self.assertEqual(len(with_bus), 2 * 8 * 200)

    def test_the_kernel_hands_out_neither_a_port_nor_its_bus_port(self):
        first, _ = Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()
        if int(first) < 32768:
            self.skipTest("this machine has widened the kernel's range")
        self.assertLess(PORTS[-1] + BUS_OFFSET, int(first))
        self.assertIn(free_port(), PORTS)

    def test_a_port_is_skipped_if_it_or_its_bus_port_is_in_use(self):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            taken, free = listener.getsockname()[1], free_port()
            turns = [taken, taken - BUS_OFFSET, free]
            with mock.patch("testkit.process._next_port", side_effect=turns):
                self.assertEqual(free_port(), free)
