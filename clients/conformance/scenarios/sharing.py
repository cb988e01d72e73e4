"""Read/write locks and semaphores."""

from testkit import wait_until

from .registry import Reach, scenario
from .steps import hold, is_free, pass_on, queue_up


@scenario(reach=Reach.PACKAGES, safety=True)
def readers_together_and_writers_alone(trial):
    server = trial.server()
    drivers = [trial.driver(server), trial.driver(server)]
    first, second = [hold(driver, "k", shared=True) for driver in drivers]
    [writer] = queue_up(server, drivers[0], "k", 1)
    later = queue_up(server, drivers[1], "k", 2, shared=True)
    assert first.release()
    assert server.lock("k")["waiters"] == 3, "the writer did not wait for all readers"
    assert second.release()
    writer.token()
    assert server.lock("k")["waiters"] == 2, "later readers did not wait for the writer"
    assert writer.release()
    assert all(reader.token() > writer.token() for reader in later)
    pass_on(later)
    assert is_free(server, "k")


@scenario(reach=Reach.PACKAGES, safety=True)
def two_at_once_until_all_had_their_turn(trial):
    server = trial.server()
    drivers = [trial.driver(server), trial.driver(server)]
    waiting = [drivers[number % 2].acquire("k", limit=2) for number in range(50)]
    while waiting:
        wait_until("two work", lambda: sum(request.done() for request in waiting) >= 2)
        working = [request for request in waiting if request.done()]
        assert len(working) == server.lock("k")["holders"] == 2
        pass_on(working)
        waiting[:] = [request for request in waiting if request not in working]
    assert is_free(server, "k")


@scenario(reach=Reach.PACKAGES)
def shared_lock_is_renewed_until_its_process_is_killed(trial):
    server = trial.server()
    victim, driver = trial.driver(server), trial.driver(server)
    hold(victim, "k", ttl=6000, shared=True)
    [writer] = queue_up(server, driver, "k", 1)
    wait_until("the lock is older than its lease", lambda: server.lock("k")["age"] > 7000)
    assert not writer.done(), "the lease of the reader was over"
    victim.kill()
    pass_on([writer])
