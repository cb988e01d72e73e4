"""Rule 7: ordinary settings work or are named."""

import re

from testkit import TlsServer

from .registry import Reach, scenario
from .steps import calls, hold, pass_on_in_order, queue_up


@scenario(reach=Reach.PACKAGES)
def tls_and_password(trial):
    server = trial.start(TlsServer)
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", 2)
    assert lock.release()
    pass_on_in_order(requests)


@scenario(needs="prefix", reach=Reach.PACKAGES)
def key_prefix(trial):
    """Only for clients that have one."""
    server = trial.server()
    driver = trial.driver(server, prefix="shop:")
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", 2, prefix="shop:")
    assert lock.release()
    pass_on_in_order(requests)


@scenario(reach=Reach.PACKAGES)
def wrong_setting_is_named_with_its_unit(trial):
    server = trial.server()
    driver = trial.driver(server)
    for setting in ("ttl", "keep"):
        text = driver.send("misconfigure", setting=setting).field("text")
        assert setting in text.lower(), text
        assert re.search(r"second|[\d ]ms\b", text), text
    assert calls(server, "LOCK.ACQUIRE") == 0
