"""What is measured to compare the module with other ways to have a lock: each part is a function of a
server and of the modules that it loads, and gives the values of all rounds.

The ways of a part take turns, and every answer is checked.
"""

import contextlib
import functools
import random
import statistics

from replies import is_ok, is_one, is_token
from scale import sized
from server import count_instructions, handover, others, uncontended
from testkit import Client, SocketServer, info, temporary, wait_until

# How often everything is measured, and rivals, some of which take long.
ROUNDS, RIVAL_ROUNDS = sized((31, 11), (1, 1))
# The turns of a round, and how many of them are sent at once.
TURNS, BATCH = sized(2000, 200), 20
# Connections that take and release locks of their own, how many pairs each sends at once (0: one command
# at a time), and how many pairs there are in a round.
LOADS, PAIRS = ((1, 0), (32, 0), (1, 8), (32, 8)), sized(2000, 20)
# How many locks a library takes in a round.
TAKEN = sized(500, 2)
# How many locks are held at once to see what they take and cost, and how many clients wait. How many others
# have a permit for what is taken beside them.
LOCKS, WAITERS, PERMITS = sized((1_000_000, 500, (100, 10_000)), (100, 5, (100,)))
# How many clients wait for what is handed over, and how often that is in a turn, if it does not take too
# long. One loop drives the clients of a rival, and cannot keep up with more who poll.
CROWDS, HANDOVERS, POLLERS = sized((2, 100, 1000, 10_000), (2, 10)), sized(300, 5), 1000
PERCENTILES = (50, 90, 99, 99.9)
# How many leases end in a round.
LEASES = sized(100, 3)
# In how many rounds others are measured, beside how many clients that wait, and how often their
# instructions are counted.
OTHER_ROUNDS, OTHER_CROWD, COUNTS = sized((151, 10_000, 9), (1, 10, 1))

# The load whose instructions are shown by function.
PROFILED = "ACQUIRE, RELEASE"

OWNER = "3f2c8e5a-95b4-4f0e-9d55-0f2b7a1c6d3e"

# Deletes a lock that is a string if its value is the owner's.
DELETE_IF_EQUAL = """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('DEL', KEYS[1])
"""
# A hash with one field, which is the owner's, and which counts its holds.
HASH_ACQUIRE = """
if redis.call('EXISTS', KEYS[1]) == 1 and redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then
  return 0
end
redis.call('HINCRBY', KEYS[1], ARGV[1], 1)
redis.call('PEXPIRE', KEYS[1], ARGV[2])
return 1
"""
HASH_RELEASE = """
if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return -1 end
if redis.call('HINCRBY', KEYS[1], ARGV[1], -1) == 0 then redis.call('DEL', KEYS[1]) end
return 1
"""

# A sorted set of those who have a permit, by the ends of their leases. So many may at most.
SET_ACQUIRE = """
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now)
if redis.call('ZCARD', KEYS[1]) >= tonumber(ARGV[3]) then return 0 end
redis.call('ZADD', KEYS[1], now + ARGV[2], ARGV[1])
redis.call('PEXPIRE', KEYS[1], ARGV[2])
return 1
"""
SET_RELEASE = """
return redis.call('ZREM', KEYS[1], ARGV[1])
"""

ACQUIRE = (f"LOCK.ACQUIRE bench {OWNER} 600000", is_token)
REENTER = (f"LOCK.RACQUIRE bench {OWNER} 600000", is_token)
RELEASE = (f"LOCK.RELEASE bench {OWNER}", is_one)
SET = (f"SET bench {OWNER} NX PX 600000", is_ok)
# A value as long as that of a lock whose owner this is, and a deadline that is far away.
VALUE = f"lk1:1780000000000000:1:{OWNER}"
DEADLINE = 4_000_000_000_000
PUT, OVER = (f"FLOOR.{name} bench {VALUE} {DEADLINE}" for name in ("PUT", "OVER"))
TAKE = ("FLOOR.TAKE bench", is_one)


def script(text, *arguments, key="bench"):
    """A command that runs a script, which the server knows already."""
    return lambda sha: (" ".join(["EVALSHA", sha[text], "1", key, OWNER, *arguments]), is_one)


# The calls of the module API that a lock takes, without a lock; and commands of a module that do nothing.
FLOOR, NOTHING = "module API alone", "two commands that do nothing"

# The ways, by what they are for: the commands of one turn, and the names of their statistics.
PAIR = {
    "LOCK.ACQUIRE, LOCK.RELEASE": [ACQUIRE, RELEASE],
    "SET NX PX, DELEX IFEQ": [SET, (f"DELEX bench IFEQ {OWNER}", is_one)],
    "SET NX PX, DELIFEQ": [SET, (f"DELIFEQ bench {OWNER}", is_one)],
    "SET NX PX, script": [SET, script(DELETE_IF_EQUAL)],
    FLOOR: [(PUT, is_one), TAKE],
    NOTHING: [("FLOOR.NOTHING bench", is_one)] * 2,
}
TWICE = {
    "LOCK.RACQUIRE, LOCK.RELEASE": [REENTER, REENTER, RELEASE, RELEASE],
    "hash scripts": [script(HASH_ACQUIRE, "600000")] * 2 + [script(HASH_RELEASE)] * 2,
    FLOOR: [(PUT, is_one), (OVER, is_one), (OVER, is_one), TAKE],
}

SHARED = {
    "LOCK.ACQUIRE SHARED, LOCK.RELEASE": [(f"{ACQUIRE[0]} SHARED", is_token), RELEASE],
    "LOCK.ACQUIRE LIMIT 10, LOCK.RELEASE": [(f"{ACQUIRE[0]} LIMIT 10", is_token), RELEASE],
    "sorted set scripts, limit 10": [script(SET_ACQUIRE, "600000", "10"), script(SET_RELEASE)],
}
# By what they are for, and what is said of a turn.
WAYS = {"pair": (PAIR, ""), "twice": (TWICE, ", twice each"), "shared": (SHARED, "")}


@contextlib.contextmanager
def server_at(flavour, modules, *settings):
    """A server with these modules that ends with the block; gives the path of its socket."""
    with temporary(SocketServer, *settings, flavour=flavour, modules=modules) as started:
        yield started.socket


@contextlib.contextmanager
def server(flavour, modules, *settings):
    """The same; gives a function that connects to it."""
    with server_at(flavour, modules, *settings) as path:
        yield lambda: Client(path)


def knows(client, command):
    return client.call(f"COMMAND INFO {command}") not in ([None], None)


def prepared(client, ways):
    """The ways that this server knows, with the scripts that they need loaded."""
    sha = {
        text: client.call(["SCRIPT", "LOAD", text]).decode()
        for text in (DELETE_IF_EQUAL, HASH_ACQUIRE, HASH_RELEASE, SET_ACQUIRE, SET_RELEASE)
    }
    ready = {}
    for name, steps in ways.items():
        steps = [step(sha) if callable(step) else step for step in steps]
        if all(knows(client, command.split(" ")[0]) for command, _ in steps):
            ready[name] = steps
    return ready


def turns(client, steps, count):
    for _ in range(count // BATCH):
        client.send([command for command, _ in steps] * BATCH)
        for _ in range(BATCH):
            for command, is_right in steps:
                client.expect(command, is_right)


def cpu(client, steps):
    """Microseconds that the server spends on the commands of a turn. Those that a script runs are part
    of the script's own time."""
    client.call("CONFIG RESETSTAT")
    turns(client, steps, TURNS)
    sent = {f"cmdstat_{command.split(' ')[0]}".lower() for command, _ in steps}
    return sum(
        int(dict(field.split("=") for field in line.split(","))["usec"]) / TURNS
        for name, line in info(client, "commandstats").items()
        if name.lower() in sent
    )


def in_turns(ways, measure, rounds=ROUNDS):
    """Each way in each round, in another order each time; gives all values of each way."""
    values = {name: [] for name in ways}
    for number in range(rounds):
        # None stands behind the same one each time, which may leave the machine busy or memory in disorder.
        for name in random.Random(number).sample(list(ways), len(ways)):
            values[name].append(measure(ways[name]))
    return values


def turned(ready, count, rounds=ROUNDS):
    """What turns of this size give, by what takes them; the first one is none of them."""
    for one in ready.values():
        one.turn(count)
    return in_turns(ready, lambda one: one.turn(count), rounds)


def rounded(values):
    """The values of all rounds, as exact as they can be."""
    return [float(f"{value:.5g}") for value in values]


def measured_cpu(flavour, modules, ways):
    with server(flavour, modules) as connect:
        client = connect()
        ways = prepared(client, ways)
        for steps in ways.values():
            turns(client, steps, TURNS)
        values = in_turns(ways, lambda steps: cpu(client, steps))
    return {name: rounded(rounds) for name, rounds in values.items()}


def measured_beside(flavour, modules):
    """Microseconds of a turn while many locks are held, or many permits of the same lock."""
    with server(flavour, modules) as connect:
        client = connect()
        hold(client, LOCKS, f"LOCK.ACQUIRE lock:{{:07}} {OWNER} 6000000", is_token)
        ways = {f"{name}, {LOCKS:,} locks held": steps for name, steps in PAIR.items()}
        for held in PERMITS:
            lock, limit = f"permits:{held}", held + 1
            hold(client, held, f"LOCK.ACQUIRE {lock} owner-{{}} 6000000 LIMIT {limit}", is_token)
            hold(client, held, f"ZADD set:{held} {DEADLINE} owner-{{}}", is_one)
            ways |= {
                f"LOCK.ACQUIRE LIMIT, LOCK.RELEASE, {held:,} permits held": [
                    (f"LOCK.ACQUIRE {lock} {OWNER} 600000 LIMIT {limit}", is_token),
                    (f"LOCK.RELEASE {lock} {OWNER}", is_one),
                ],
                f"sorted set scripts, {held:,} permits held": [
                    script(SET_ACQUIRE, "600000", str(limit), key=f"set:{held}"),
                    script(SET_RELEASE, key=f"set:{held}"),
                ],
            }
        values = in_turns(prepared(client, ways), lambda steps: cpu(client, steps))
    return {name: rounded(rounds) for name, rounds in values.items()}


def measured_aof(flavour, modules):
    """Bytes that the append only file grows by in a turn."""
    settings = ("--appendonly", "yes", "--appendfsync", "no")
    with server(flavour, modules, *settings) as connect:
        client = connect()

        def size():
            # The file is written before the server reads what comes next.
            client.call("PING")
            return int(info(client, "persistence")["aof_current_size"])

        def grown(steps):
            turns(client, steps, BATCH)
            before = size()
            turns(client, steps, TURNS)
            return round((size() - before) / TURNS, 1)

        return {
            load: {name: grown(steps) for name, steps in prepared(client, ways).items()}
            for load, (ways, _) in WAYS.items()
        }


def used_memory(client):
    return int(info(client, "memory")["used_memory"])


def hold(client, count, command, is_right):
    """Sends a command with each number below `count`, a multiple of 100."""
    for start in range(0, count, 100):
        client.send([command.format(start + n) for n in range(100)])
        for _ in range(100):
            client.expect(command, is_right)


def measured_locks(flavour, modules):
    """Bytes of memory per lock that is held."""
    found = {}
    for name, acquire, is_right, release in (
        (
            "LOCK.ACQUIRE",
            f"LOCK.ACQUIRE lock:{{:07}} {OWNER} 6000000",
            is_token,
            f"LOCK.RELEASE lock:0000000 {OWNER}",
        ),
        ("SET NX PX", f"SET lock:{{:07}} {OWNER} NX PX 6000000", is_ok, "DEL lock:0000000"),
    ):
        with server(flavour, modules) as connect:
            client = connect()
            # What is made once and stays is no memory of a lock.
            client.send([acquire.format(0), release])
            client.expect(name, is_right)
            client.expect(release, is_one)
            before = used_memory(client)
            hold(client, LOCKS, acquire, is_right)
            found[name] = round((used_memory(client) - before) / LOCKS, 1)
    return found


def measured_waiters(flavour, modules):
    """Bytes of memory per client that waits, its connection included."""
    found = {}
    for name, wait in (
        ("LOCK.ACQUIRE BLOCK", f"LOCK.ACQUIRE bench {OWNER} 6000000 BLOCK 0"),
        ("FLOOR.WAIT", f"FLOOR.WAIT bench {OWNER} 6000000 BLOCK 0"),
        ("BLPOP", "BLPOP list 0"),
    ):
        with server(flavour, modules) as connect:
            client = connect()
            client.call("LOCK.ACQUIRE bench holder 6000000")
            before = used_memory(client)
            waiting = [connect() for _ in range(WAITERS)]
            for one in waiting:
                one.send([wait])
            wait_until("all wait", lambda: int(info(client, "clients")["blocked_clients"]) == WAITERS)
            found[name] = round((used_memory(client) - before) / WAITERS)
    return found


def percentiles(rounds):
    """Percentiles over all values of all rounds, and how many there are."""
    values = sorted(value for times in rounds for value in times)
    found = {"count": len(values)}
    for percent in PERCENTILES:
        rank = int(len(values) * percent / 100)
        # With fewer than ten values above it, it says little but what the worst one was.
        is_known = len(values) * (100 - percent) >= 1000
        found[f"p{percent}"] = round(values[rank], 1) if is_known else None
    return found


@contextlib.contextmanager
def loads(flavour, ways):
    """The loads of these ways, each a module, what makes it, and how many wait; they end with the block."""
    with contextlib.ExitStack() as stack:
        ready = {}
        for name, (module, make, waiters) in ways.items():
            start = functools.partial(server_at, flavour, module, "--maxclients", waiters + 100)
            ready[name] = handover.Load(start, make, waiters)
            stack.callback(ready[name].close)
        yield ready


def handed_over(flavour, ways, rounds):
    """Microseconds from a release to the answer of the next, by way: the medians of the rounds, and
    percentiles over all of them."""
    with loads(flavour, ways) as ready:
        turns = turned(ready, HANDOVERS, rounds)
    found = {}
    for name, results in turns.items():
        took = [[nanos / 1000 for nanos in times] for times, _, _ in results]
        found[name] = {
            "took": rounded(map(statistics.median, took)),
            "cpu": rounded(used / len(times) for times, used, _ in results),
            "commands": round(statistics.median(sent / len(times) for times, _, sent in results), 1),
            **percentiles(took),
        }
    return found


def measured_uncontended(flavour, modules):
    """Pairs in a second, what each costs the server, and what requests take, by load and way."""
    with server(flavour, modules) as connect:
        names = list(prepared(connect(), PAIR))

    def made(name, connections, pairs):
        return lambda path, _: uncontended.Clients(
            path, prepared(Client(path), PAIR)[name], connections, pairs
        )

    found = {}
    for connections, pairs in LOADS:
        ways = {name: (modules, made(name, connections, pairs), 0) for name in names}
        with loads(flavour, ways) as ready:
            rounds = turned(ready, PAIRS)
        for name, results in rounds.items():
            took = [[nanos / 1000 for nanos in times] for (times, _, _), _, _ in results]
            found[f"{name}, {connections}, {2 * pairs or 1}"] = {
                "rate": rounded(done / seconds / 1000 for (_, done, seconds), _, _ in results),
                "cpu": rounded(used / done for (_, done, _), used, _ in results),
                **percentiles(took),
            }
    return found


def taken(ready, rounds=ROUNDS):
    """Microseconds of a lock that is taken and released, those of the servers' processor time, and
    commands, by way."""
    return {
        way: {
            "took": rounded(took for took, _, _ in results),
            "cpu": rounded(used for _, used, _ in results),
            "commands": round(statistics.median(commands for _, _, commands in results), 1),
        }
        for way, results in turned(ready, TAKEN, rounds).items()
    }


def measured_handover(flavour, modules):
    makers = {"LOCK.RELEASE": handover.locks, "LPUSH": handover.lists, FLOOR: handover.floor}
    ways = {
        f"{name}, {crowd}": (modules, make, crowd) for crowd in CROWDS for name, make in makers.items()
    }
    return handed_over(flavour, ways, ROUNDS)


def measured_rivals(flavour, modules):
    makers = {"LOCK.RELEASE": handover.locks} | handover.RIVALS
    ways = {
        f"{name}, {crowd}": (modules, make, crowd)
        for crowd in CROWDS
        for name, make in makers.items()
        if crowd <= POLLERS or make is not handover.Poll
    }
    return handed_over(flavour, ways, RIVAL_ROUNDS)


def measured_expiry(flavour, modules):
    """Milliseconds from the end of a lease to the answer of the next."""
    with server_at(flavour, modules) as path:
        handover.late(path, LEASES)
        rounds = [sorted(handover.late(path, LEASES)) for _ in range(ROUNDS)]
    last = LEASES * 99 // 100 - 1
    return {
        "p50": rounded(map(statistics.median, rounds)),
        "p99": rounded(times[last] for times in rounds),
    }


def counted_others(module):
    """The instructions of a turn of others, by what they send and beside what. Now and then a count is
    higher, by names that meet in a table of the server."""
    runs = [count_instructions.measure_others(module) for _ in range(COUNTS)]
    return {
        sent: {state: [run[sent][state] for run in runs] for state in states}
        for sent, states in runs[0].items()
    }


def measured_others(flavour, modules):
    """Microseconds of processor time of the server for a command of others, and instructions. Each time
    the server is a new one: for as long as it runs, one is faster than another by a percent or two, which
    depends on the addresses that its data happens to have."""

    def cost(state):
        loaded, first, wait = state
        with server_at(flavour, loaded, "--maxclients", OTHER_CROWD + 100) as path:
            return others.cost(path, first, wait, OTHER_CROWD)

    key, lock = count_instructions.WITH_DEADLINE, "LOCK.ACQUIRE bench holder 6000000"
    states = {
        "without the module": ((), key, None),
        "with the module": (modules[:1], key, None),
        "clients wait for a lock": (modules[:1], lock, "LOCK.ACQUIRE bench owner-{} 6000000 BLOCK 0"),
        "clients wait for a list, without the module": ((), key, "BLPOP list 0"),
    }
    rounds = in_turns(states, cost, OTHER_ROUNDS)
    is_counted = flavour == count_instructions.flavour()
    return {
        "cpu": {state: rounded(values) for state, values in rounds.items()},
        "instructions": counted_others(modules[0]) if is_counted else {},
    }


def measured_commands(flavour, modules):
    found = {load: measured_cpu(flavour, modules, ways) for load, (ways, _) in WAYS.items()}
    beside = measured_beside(flavour, modules)
    return found | {"beside": beside, "aof": measured_aof(flavour, modules)}


def measured_memory(flavour, modules):
    return {"lock": measured_locks(flavour, modules), "waiter": measured_waiters(flavour, modules)}


def measured_instructions(flavour, modules):
    """Instructions of a turn, by load, and those of a pair by function; and how much of the memory a
    hand-over needs that is not in the processor's own cache."""
    # The server whose instructions are counted, and no other.
    if flavour != count_instructions.flavour():
        return None
    queues = {
        f"{name}, {crowd}": (modules, make, crowd)
        for name, make in (("LOCK.RELEASE", handover.locks), (FLOOR, handover.floor))
        for crowd in (CROWDS[0], CROWDS[-1])
    }
    alone = {name: (modules, count_instructions.each_turn(*PAIR[name])) for name in (FLOOR, NOTHING)}
    return {
        "loads": count_instructions.measure(modules[0]) | count_instructions.of_a_turn(alone),
        "functions": count_instructions.by_function(modules[0], PROFILED),
        "fetched": count_instructions.fetched(queues),
    }
