"""What servers have used so far."""

from testkit import Server


def cpu_us(*servers: Server) -> float:
    """The CPU time of all their threads, in the kernel too."""
    sections = [server.info("cpu") for server in servers]
    return 1e6 * sum(float(cpu["used_cpu_user"]) + float(cpu["used_cpu_sys"]) for cpu in sections)


def memory_bytes(server: Server) -> int:
    return int(server.info("memory")["used_memory"])
