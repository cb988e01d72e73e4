"""What servers have used so far, and how fast their disk is."""

import os
import statistics
import tempfile
import time

from testkit import Server


def cpu_us(*servers: Server) -> float:
    """The CPU time of all their threads, in the kernel too."""
    sections = [server.info("cpu") for server in servers]
    return 1e6 * sum(float(cpu["used_cpu_user"]) + float(cpu["used_cpu_sys"]) for cpu in sections)


def memory_bytes(server: Server) -> int:
    return int(server.info("memory")["used_memory"])


def sync_ms() -> float:
    """The median time that it takes to append to a file and sync it, on the servers' disk."""
    samples = []
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        for _ in range(101):
            started = time.perf_counter()
            file.write(bytes(100))
            os.fdatasync(file.fileno())
            samples.append(time.perf_counter() - started)
    return statistics.median(samples) * 1000
