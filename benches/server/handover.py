"""How long it takes from a release to the next holder, and what the server spends on it.

Each load runs in a process of its own, with a server of its own, and all of them stay until the end, so
that they can take turns and none sees the connections of another.
"""

import collections
import contextlib
import heapq
import math
import multiprocessing
import select
import socket
import struct
import time

from testkit import TIMEOUT_S, Client, info

LEASE_MS = 6_000_000
# By how much later each one is taken for gone than the one before, where a rival keeps such times: what
# Redisson's fair lock has if nobody says otherwise.
APART_MS = 300_000
# When a turn ends, however many hand-overs are left.
ENOUGH_S = 0.5
# How often a client that polls asks.
POLL_S = 0.1
# After how many clients the server is asked whether it has read them.
ORDERED = 20


def encoded(*words):
    parts = [str(word).encode() for word in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)


def connection(path):
    """A socket that blocks in the kernel, for which Python makes no call more than it has to."""
    opened = socket.socket(socket.AF_UNIX)
    opened.connect(str(path))
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", TIMEOUT_S, 0))
    return opened


def must(is_right, what, answer):
    if not is_right:
        raise ValueError(f"{what}: {answer!r}")


class Rising:
    """Says whether an answer is a token above all before it."""

    def __init__(self):
        self.last = 1_000_000

    def __call__(self, answer):
        before, self.last = self.last, int(answer[1:])
        return answer.startswith(b":") and answer.endswith(b"\r\n") and self.last > before


class Queue:
    """Clients that the server wakes in order: the one that is served serves the next."""

    def __init__(self, path, count, wait, serve, served, is_right):
        self.served, self.is_right = served, is_right
        self.control = Client(path)
        self.waiting = collections.deque()
        for number in range(count):
            client = (connection(path), wait(number), serve(number))
            client[0].sendall(client[1])
            # Whoever sends after this answer stands behind those before it. In between, the server reads
            # clients in the order in which they sent; were it another one, the turns would find out.
            if number % ORDERED == 0:
                self.control.call("PING")
            self.waiting.append(client)
        self.holder = (connection(path), wait(count), serve(count))

    def turn(self, count):
        """Hands over so many times at most; gives how long each took, in nanoseconds."""
        took = []
        until = time.monotonic() + ENOUGH_S
        while len(took) < count and time.monotonic() < until:
            holder, wait, serve = self.holder
            following = self.waiting.popleft()
            # Whoever held before waits again once this is answered, so that only the hand-over is timed.
            self.control.call("PING")
            start = time.perf_counter_ns()
            holder.sendall(serve)
            answer = following[0].recv(256)
            took.append(time.perf_counter_ns() - start)
            must(self.is_right(answer), "the next", answer)
            answer = holder.recv(256)
            must(answer == self.served, "the last", answer)
            holder.sendall(wait)
            self.waiting.append(self.holder)
            self.holder = following
        return took


def locks(path, count):
    """Clients that wait for a lock, which the first client holds already."""
    token = Client(path).call(f"LOCK.ACQUIRE bench owner-{count} {LEASE_MS}")
    must(token is not None, "the first", token)
    return Queue(
        path,
        count,
        lambda n: encoded("LOCK.ACQUIRE", "bench", f"owner-{n}", LEASE_MS, "BLOCK", 0),
        lambda n: encoded("LOCK.RELEASE", "bench", f"owner-{n}"),
        b":1\r\n",
        Rising(),
    )


def lists(path, count):
    """Clients that wait for an element of a list."""
    return Queue(
        path,
        count,
        lambda _: encoded("BLPOP", "bench", 0),
        lambda _: encoded("LPUSH", "bench", "element"),
        b":1\r\n",
        lambda answer: answer == encoded("bench", "element"),
    )


def floor(path, count):
    """Clients that a module blocks and lets go on, with the calls of the module API that a lock takes."""
    written = "bench", "lk1:1780000000000000:1:owner-1000", 4_000_000_000_000
    Client(path).call(" ".join(map(str, ("FLOOR.PUT", *written))))
    return Queue(
        path,
        count,
        lambda _: encoded("FLOOR.WAIT", "bench"),
        lambda _: encoded("FLOOR.PASS", *written),
        b":1\r\n",
        lambda answer: answer == b":1\r\n",
    )


# What the rivals release with: each ends the lock and says so in its own way.
SIGNAL_RELEASE = """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('DEL', KEYS[1])
redis.call('RPUSH', KEYS[2], '1')
redis.call('PEXPIRE', KEYS[2], ARGV[2])
return 1
"""
POLL_RELEASE = """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('DEL', KEYS[1])
"""
HASH_ACQUIRE = """
if redis.call('EXISTS', KEYS[1]) == 0 or redis.call('HEXISTS', KEYS[1], ARGV[1]) == 1 then
  redis.call('HINCRBY', KEYS[1], ARGV[1], 1)
  redis.call('PEXPIRE', KEYS[1], ARGV[2])
  return nil
end
return redis.call('PTTL', KEYS[1])
"""
HASH_RELEASE = """
if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return 0 end
if redis.call('HINCRBY', KEYS[1], ARGV[1], -1) > 0 then return 2 end
redis.call('DEL', KEYS[1])
redis.call('PUBLISH', KEYS[2], '0')
return 1
"""
# The same in order: who waits stands in a list, and in a sorted set with the time at which it is taken for
# gone, which is so much later than that of the one before; only the first may have the lock, and only the
# first is told. With each grant all who still wait come as much nearer.
FAIR_ACQUIRE = """
local first = redis.call('LINDEX', KEYS[2], 0)
while first and tonumber(redis.call('ZSCORE', KEYS[3], first)) <= tonumber(ARGV[3]) do
  redis.call('LPOP', KEYS[2])
  redis.call('ZREM', KEYS[3], first)
  first = redis.call('LINDEX', KEYS[2], 0)
end
if redis.call('EXISTS', KEYS[1]) == 0 and (not first or first == ARGV[1]) then
  redis.call('LPOP', KEYS[2])
  redis.call('ZREM', KEYS[3], ARGV[1])
  for _, other in ipairs(redis.call('ZRANGE', KEYS[3], 0, -1)) do
    redis.call('ZINCRBY', KEYS[3], -ARGV[4], other)
  end
  redis.call('HSET', KEYS[1], ARGV[1], 1)
  redis.call('PEXPIRE', KEYS[1], ARGV[2])
  return nil
end
if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 1 then
  redis.call('HINCRBY', KEYS[1], ARGV[1], 1)
  redis.call('PEXPIRE', KEYS[1], ARGV[2])
  return nil
end
if not redis.call('ZSCORE', KEYS[3], ARGV[1]) then
  local last = redis.call('LINDEX', KEYS[2], -1)
  local before = last and redis.call('ZSCORE', KEYS[3], last) or ARGV[3] + redis.call('PTTL', KEYS[1])
  redis.call('ZADD', KEYS[3], before + ARGV[4], ARGV[1])
  redis.call('RPUSH', KEYS[2], ARGV[1])
end
return redis.call('PTTL', KEYS[1])
"""
FAIR_RELEASE = """
if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return 0 end
if redis.call('HINCRBY', KEYS[1], ARGV[1], -1) > 0 then return 2 end
redis.call('DEL', KEYS[1])
local first = redis.call('LINDEX', KEYS[2], 0)
if first then redis.call('PUBLISH', ARGV[2] .. first, '0') end
return 1
"""


class Rival:
    """Clients of a protocol that is made of other commands. One of them holds the lock."""

    def __init__(self, path, count):
        self.path, self.events, self.of = path, select.epoll(), {}
        self.control = Client(path)
        self.prepare()
        # Requests that are still to be answered, and clients that are still to be told.
        self.pending, self.last, self.released = 0, None, None
        self.clients = [self.client(number) for number in range(count + 1)]
        self.holder = self.clients[count]
        self.ask(self.holder)
        must(self.until_won() is self.holder, "the first", None)
        for client in self.clients[:count]:
            self.ask(client)
        self.settle()

    def watch(self, opened, handler):
        self.events.register(opened, select.EPOLLIN)
        self.of[opened.fileno()] = (opened, handler)
        return opened

    def client(self, number):
        client = {"number": number, "owner": f"owner-{number}"}
        client["socket"] = self.watch(connection(self.path), lambda answer: self.answered(client, answer))
        return client

    def ask(self, client):
        self.pending += 1
        client["socket"].sendall(self.request(client))

    def step(self, patience=TIMEOUT_S):
        """Handles what has arrived; gives who has won the lock by it."""
        won = [
            self.of[number][1](self.of[number][0].recv(4096)) for number, _ in self.events.poll(patience)
        ]
        return next((client for client in won if client), None)

    def until_won(self):
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            if winner := self.step():
                return winner
        raise TimeoutError("nobody gets the lock")

    def settle(self):
        """Waits until all but the holder wait and nothing is under way."""
        while self.pending:
            must(self.step() is None, "a second holder", self.pending)

    def turn(self, count):
        """As that of a queue."""
        took = []
        until = time.monotonic() + ENOUGH_S
        while len(took) < count and time.monotonic() < until:
            last = self.last = self.holder
            self.released = last
            # As for a queue: whoever held before waits again once this is answered.
            self.control.call("PING")
            start = time.perf_counter_ns()
            last["socket"].sendall(self.release(last))
            self.pending += 1
            self.told()
            self.holder = self.until_won()
            took.append(time.perf_counter_ns() - start)
            self.settle()
            self.ask(last)
            self.settle()
        return took

    def is_release(self, client, answer):
        """Whether this is the answer to the release."""
        if client is not self.released:
            return False
        self.released = None
        self.pending -= 1
        must(answer == b":1\r\n", "the release", answer)
        return True

    def told(self):
        """The release tells nobody, or only one by an answer that is pending anyway."""


class Signal(Rival):
    """A list for each lock: a release adds an element, and who waits pops it and asks again."""

    def prepare(self):
        self.sha = self.control.call(["SCRIPT", "LOAD", SIGNAL_RELEASE]).decode()

    def request(self, client):
        return encoded("SET", "bench", client["owner"], "NX", "PX", LEASE_MS)

    def release(self, client):
        return encoded("EVALSHA", self.sha, 2, "bench", "bench:signal", client["owner"], LEASE_MS)

    def answered(self, client, answer):
        if self.is_release(client, answer):
            return None
        if answer == encoded("bench:signal", "1"):
            self.ask(client)
            return None
        self.pending -= 1
        if answer == b"+OK\r\n":
            return client
        must(answer == b"$-1\r\n", "SET", answer)
        client["socket"].sendall(encoded("BLPOP", "bench:signal", 0))
        return None


class Poll(Rival):
    """Nobody is told: who waits asks every 100 ms."""

    def prepare(self):
        self.due = []
        self.sha = self.control.call(["SCRIPT", "LOAD", POLL_RELEASE]).decode()

    def request(self, client):
        return encoded("SET", "bench", client["owner"], "NX", "PX", LEASE_MS)

    def release(self, client):
        return encoded("EVALSHA", self.sha, 1, "bench", client["owner"])

    def answered(self, client, answer):
        if self.is_release(client, answer):
            return None
        self.pending -= 1
        if answer == b"+OK\r\n":
            return client
        must(answer == b"$-1\r\n", "SET", answer)
        # The clients do not ask in step, as they would not on many machines.
        now = time.monotonic()
        at = client.setdefault("at", now + POLL_S * client["number"] / len(self.clients))
        client["at"] = at + POLL_S * max(1, math.ceil((now - at) / POLL_S))
        heapq.heappush(self.due, (client["at"], client["owner"], client))
        return None

    def step(self, patience=TIMEOUT_S):
        while self.due and self.due[0][0] <= time.monotonic():
            self.ask(heapq.heappop(self.due)[2])
        if self.due:
            patience = min(patience, max(0, self.due[0][0] - time.monotonic()))
        return super().step(patience)


class Publish(Rival):
    """As Redisson's lock waits: a hash by scripts, a channel for each lock, and who hears that the lock
    is free asks again. Each client has its own subscription, on the connection by which it asks, as RESP3
    allows: then 10,000 clients are not more connections than a process may have."""

    SCRIPTS = HASH_ACQUIRE, HASH_RELEASE

    def prepare(self):
        self.acquire_sha, self.release_sha = (
            self.control.call(["SCRIPT", "LOAD", text]).decode() for text in self.SCRIPTS
        )

    def channel(self, client):
        return "bench:channel"

    def client(self, number):
        client = super().client(number)
        for request, answer in (
            (encoded("HELLO", 3), b"%"),
            (encoded("SUBSCRIBE", self.channel(client)), b">3\r\n$9\r\nsubscribe"),
        ):
            client["socket"].sendall(request)
            must(client["socket"].recv(4096).startswith(answer), request, number)
        client["message"] = b">" + encoded("message", self.channel(client), "0")[1:]
        return client

    def request(self, client):
        return encoded("EVALSHA", self.acquire_sha, 1, "bench", client["owner"], LEASE_MS)

    def release(self, client):
        return encoded("EVALSHA", self.release_sha, 2, "bench", "bench:channel", client["owner"])

    def told(self):
        self.pending += len(self.clients)

    def answered(self, client, answer):
        # Who releases the lock may read the message in one piece with the answer.
        if client["message"] in answer:
            answer = answer.replace(client["message"], b"")
            self.pending -= 1
            # Who has just released the lock does not ask for it at once.
            if client is not self.last:
                self.ask(client)
        if not answer or self.is_release(client, answer):
            return None
        self.pending -= 1
        if answer == b"_\r\n":
            return client
        must(answer.startswith(b":"), "the script", answer)
        return None


class Fair(Publish):
    """As Redisson's fair lock waits: in order, and with a channel for each client. Each grant looks at all
    who wait."""

    SCRIPTS = FAIR_ACQUIRE, FAIR_RELEASE

    def channel(self, client):
        return f"bench:channel:{client['owner']}"

    def request(self, client):
        keys = "bench", "bench:queue", "bench:timeouts"
        now = int(time.time() * 1000)
        return encoded("EVALSHA", self.acquire_sha, 3, *keys, client["owner"], LEASE_MS, now, APART_MS)

    def release(self, client):
        arguments = client["owner"], "bench:channel:"
        return encoded("EVALSHA", self.release_sha, 2, "bench", "bench:queue", *arguments)

    def told(self):
        self.pending += 1


RIVALS = {
    "list and BLPOP": Signal,
    "hash scripts, publish": Publish,
    "hash scripts, publish, fair": Fair,
    "polling at 100 ms": Poll,
}


def spent(control):
    """Microseconds of processor time of the server so far, and commands."""
    fields = info(control, "cpu") | info(control, "stats")
    used = float(fields["used_cpu_user"]) + float(fields["used_cpu_sys"])
    return used * 1e6, int(fields["total_commands_processed"])


def serve(pipe, server, make, waiters):
    with server() as path:
        load, control = make(path, waiters), Client(path)
        pipe.send("ready")
        while count := pipe.recv():
            before = spent(control)
            took = load.turn(count)
            after = spent(control)
            pipe.send((took, after[0] - before[0], after[1] - before[1] - 2))


class Load:
    """A load in a process of its own."""

    def __init__(self, server, make, waiters):
        context = multiprocessing.get_context("fork")
        self.pipe, theirs = context.Pipe()
        self.process = context.Process(target=serve, args=(theirs, server, make, waiters), daemon=True)
        self.process.start()
        theirs.close()
        self.receive()

    def receive(self):
        if not self.pipe.poll(TIMEOUT_S):
            raise TimeoutError("a load does not answer")
        return self.pipe.recv()

    def turn(self, count):
        self.pipe.send(count)
        return self.receive()

    def close(self):
        with contextlib.suppress(BrokenPipeError):
            self.pipe.send(0)
        self.process.join(TIMEOUT_S)


def late(path, count, lease_ms=15):
    """How many milliseconds after the end of a lease the next holder hears of it, so many times. Both
    are times of this machine's clock, and leases end at whole milliseconds. A lease that was over before
    the next was known to wait says nothing and is not counted."""
    control, is_right = Client(path), Rising()
    wait = [encoded("LOCK.ACQUIRE", "bench", f"owner-{n}", lease_ms, "BLOCK", 0) for n in (0, 1)]
    clients = [connection(path) for _ in wait]
    found = []
    clients[0].sendall(wait[0])
    must(is_right(clients[0].recv(256)), "the first", None)
    number = 0
    while len(found) < count:
        number += 1
        following = clients[number % 2]
        end = control.call("PEXPIRETIME bench")
        following.sendall(wait[number % 2])
        # It waits once this is answered.
        control.call("PING")
        asked = time.time() * 1000
        answer = following.recv(256)
        after = time.time() * 1000 - end
        must(is_right(answer), "the next", answer)
        must(after >= 0, "before the end of a lease", after)
        if asked < end:
            found.append(after)
    control.call("DEL bench")
    return found
