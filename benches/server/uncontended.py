"""Locks that nobody else wants: one connection or many, one request at a time or many at once."""

import re
import select
import time

from replies import is_ok, is_one, is_token
from server.handover import connection, encoded, must

# What an answer looks like that is right.
ANSWERS = {is_token: rb":\d{7,}\r\n", is_ok: rb"\+OK\r\n", is_one: rb":1\r\n"}


class Clients:
    """Connections that each take a lock of their own and release it, again and again. `steps` are the
    commands of a turn, for a key `bench`, each with what says whether an answer is right; `pairs` turns
    are sent at once, or, if it is 0, one command at a time."""

    def __init__(self, path, steps, connections, pairs):
        self.events, self.of = select.epoll(), {}
        self.clients = []
        for number in range(connections):
            words = [command.replace(" bench", f" bench:{number}").split(" ") for command, _ in steps]
            requests = [encoded(*command) for command in words]
            answers = [ANSWERS[is_right] for _, is_right in steps]
            if pairs:
                requests, answers = [b"".join(requests) * pairs], [b"".join(answers) * pairs]
            opened = connection(path)
            self.events.register(opened, select.EPOLLIN)
            self.of[opened.fileno()] = client = {
                "socket": opened,
                "steps": [(request, re.compile(answer)) for request, answer in zip(requests, answers)],
                "next": 0,
                "got": b"",
            }
            self.clients.append(client)
        # How many turns a request is, and how many answers.
        self.turns = pairs or 1 / len(steps)
        self.size = pairs * len(steps) or 1

    def send(self, client):
        request, client["answer"] = client["steps"][client["next"] % len(client["steps"])]
        client["next"] += 1
        client["start"] = time.perf_counter_ns()
        client["socket"].sendall(request)

    def turn(self, count):
        """As many turns at least; gives how long each request took, in nanoseconds, how many turns there
        were, and how many seconds they took."""
        took, wanted = [], int(count / self.turns)
        start = time.perf_counter()
        for client in self.clients:
            self.send(client)
        pending = len(self.clients)
        while pending:
            for number, _ in self.events.poll():
                client = self.of[number]
                client["got"] += client["socket"].recv(65536)
                if client["got"].count(b"\r\n") < self.size:
                    continue
                took.append(time.perf_counter_ns() - client["start"])
                must(client["answer"].fullmatch(client["got"]), "the answers", client["got"])
                client["got"] = b""
                # Every turn is brought to its end, so that the next round begins with free locks.
                if len(took) + pending <= wanted or client["next"] % len(client["steps"]):
                    self.send(client)
                else:
                    pending -= 1
        return took, len(took) * self.turns, time.perf_counter() - start
