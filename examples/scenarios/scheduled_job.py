"""A short job that three hosts start at slightly different times, and that must run once.

usage: scheduled_job.py [--without-lock]

Each host is a process, and starts only when the one before has finished. An ordinary lock would be
free again by then, so this one is held for longer than the hosts' clocks can differ.
"""

import multiprocessing

from common import WITH_LOCK, conclude, connect
from redis_lock_client import Lock

HOSTS = 3
KEY, RUNS = "scenario:job:lock", "scenario:job:runs"


def send_invoices():
    connect().incr(RUNS)


def send_invoices_once():
    lock = Lock(connect(), KEY, hold_at_least=30)
    if lock.try_acquire():
        try:
            send_invoices()
        finally:
            lock.release()


def main():
    for _ in range(HOSTS):
        host = multiprocessing.Process(target=send_invoices_once if WITH_LOCK else send_invoices)
        host.start()
        host.join()
        assert host.exitcode == 0
    client = connect()
    runs = int(client.getdel(RUNS))
    client.delete(KEY)
    conclude(f"the job ran on {runs} of {HOSTS} hosts", runs == 1)


if __name__ == "__main__":
    main()
