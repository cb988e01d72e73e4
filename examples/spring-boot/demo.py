"""Starts two instances of the shop, and sends them more buyers than there are tickets."""

import json
import re
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path

JAR = Path(__file__).resolve().parent / "target/shop.jar"
QUICK_START = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
TICKETS = 100
BUYERS = 150
TIMEOUT_S = 120


@contextmanager
def instance(log: Path) -> Iterator[int]:
    """Runs the shop in the folder of its log, and yields its port."""
    command = ["java", *QUICK_START, "-jar", str(JAR), "--server.port=0"]
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=log.parent, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + TIMEOUT_S
        while not (started := re.search(r"Tomcat started on port (\d+) ", log.read_text())):
            if process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError("the shop did not start")
            time.sleep(0.1)
        yield int(started[1])
    except Exception:
        print(log.read_text())
        raise
    finally:
        process.kill()
        process.wait()


def order(port: int) -> tuple[int, bytes]:
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
        connection.request("POST", "/orders/ticket")
        response = connection.getresponse()
        return response.status, response.read()


def grants(port: int) -> int:
    """Returns how many locks an instance was granted, according to its metrics."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", "/actuator/metrics/redis.lock.wait?tag=outcome:granted")
        measurements = json.load(connection.getresponse())["measurements"]
    return next(int(each["value"]) for each in measurements if each["statistic"] == "COUNT")


def main() -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        instance(Path(folder, "first.log")) as first,
        instance(Path(folder, "second.log")) as second,
        ThreadPoolExecutor(16) as buyers,
    ):
        responses = list(buyers.map(order, [first, second] * (BUYERS // 2)))
        statuses = Counter(status for status, _ in responses)
        left = sorted(int(body) for status, body in responses if status == HTTPStatus.OK)
        print(f"{len(left)} tickets sold, {statuses[HTTPStatus.CONFLICT]} buyers came too late")
        assert statuses[HTTPStatus.CONFLICT] == BUYERS - TICKETS, statuses
        assert left == list(range(TICKETS)), left
        assert grants(first) + grants(second) == BUYERS


if __name__ == "__main__":
    main()
