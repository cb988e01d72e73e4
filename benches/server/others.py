"""What the module costs those who send other commands."""

from scale import sized
from server.handover import connection, encoded
from testkit import Client, info, wait_until

# How many commands are sent at once, half of which are SET and half GET, how many are measured together,
# and how often on each server.
PIPELINE, COMMANDS, TURNS = 500, 10_000, sized(10, 1)
VALUE = "value" * 8


class Commands:
    """SET and GET in turn, as fast as the server answers. Each answer is compared."""

    def __init__(self, path):
        self.socket = connection(path)
        keys = [f"other:{number}" for number in range(PIPELINE // 2)]
        self.request = b"".join(
            encoded("SET", key, VALUE) + encoded("GET", key) for key in keys
        )
        one = b"+OK\r\n$%d\r\n%b\r\n" % (len(VALUE), VALUE.encode())
        self.answer = one * len(keys)

    def send(self):
        for _ in range(COMMANDS // PIPELINE):
            self.socket.sendall(self.request)
            got = bytearray()
            while len(got) < len(self.answer):
                got += self.socket.recv(1 << 16)
            if got != self.answer:
                raise ValueError("SET and GET: another answer")


def crowd(path, count, wait):
    """So many clients that wait, by what each sends."""
    control, clients = Client(path), []
    for number in range(count):
        clients.append(connection(path))
        clients[-1].sendall(encoded(*wait.format(number).split(" ")))
    wait_until("all wait", lambda: info(control, "clients")["blocked_clients"] == str(count))
    return clients


def cost(path, first, wait, count):
    """Microseconds of processor time that a server takes for a command, after it was sent the first one
    and while so many clients wait, if they are to."""
    control, commands = Client(path), Commands(path)
    control.call(first)
    clients = crowd(path, count, wait) if wait else []

    def used():
        # That of the thread that answers clients. Others give memory back meanwhile.
        fields = info(control, "cpu")
        return 1e6 * sum(float(fields[f"used_cpu_{kind}_main_thread"]) for kind in ("user", "sys"))

    def turn():
        before = used()
        commands.send()
        return (used() - before) / COMMANDS

    # Whatever else the machine does can only add to this.
    least = min(turn() for _ in range(TURNS))
    for client in clients:
        client.close()
    return least
