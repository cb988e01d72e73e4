"""Runs a version's `training` command, such as a JVM that caches the classes which it loads."""

import dataclasses

from trial import Trial
from versions import COMMAND_TIMEOUT_S, Target, Version


def train(version: Version) -> None:
    """Takes a lock with each client, in one driver."""
    trainee = dataclasses.replace(version, driver=version.training)
    targets = [Target(trainee, client) for client in version.clients]
    with Trial(targets) as trial:
        server, driver = trial.server(), trial.unconnected_driver()
        for target in targets:
            driver.connect(server, client=target.client).ok()
            lock = driver.acquire("k")
            lock.token()
            assert lock.release()
            driver.send("disconnect").ok()
        assert driver.end_input(COMMAND_TIMEOUT_S) == 0, trial.log()
