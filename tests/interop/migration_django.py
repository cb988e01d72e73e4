"""The recipe for django-redis in docs/reference/migrating.md."""

import os
import pathlib
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from django.core.cache import cache, caches  # type: ignore[import-not-found, unused-ignore]
from django_redis import get_redis_connection  # type: ignore[import-not-found, unused-ignore]
from redis.exceptions import LockError, LockNotOwnedError

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "clients/python"))
from redis_lock_client import Lock
from redis_lock_client.compat import RedisPyLock

os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
ORDERS = 10


class DjangoRedis(unittest.TestCase):
    def test_cache_lock_takes_the_modules_lock_on_the_old_key(self) -> None:
        with cache.lock("job", timeout=60) as lock:
            [grant] = Lock(get_redis_connection(), ":1:job").inspect().grants
            assert grant.token
            assert lock.extend(60)
            assert cache.ttl("job") > 60
            assert not cache.lock("job").acquire(blocking=False)
            with self.assertRaises(LockError), cache.lock("job", blocking_timeout=0.01):
                pass
        assert not cache.has_key("job")

    def test_a_lock_without_a_timeout_has_a_lease(self) -> None:
        with cache.lock("endless"):
            assert 0 < cache.ttl("endless") <= 30

    def test_a_lost_lock_raises_the_error_of_redis_py(self) -> None:
        with self.assertRaises(LockNotOwnedError), cache.lock("lost", timeout=60):
            cache.delete("lost")

    def test_clear_deletes_a_held_lock(self) -> None:
        with self.assertRaises(LockNotOwnedError), caches["locks"].lock("job", timeout=60):
            caches["locks"].clear()

    def test_clear_of_a_cache_in_another_database_spares_a_held_lock(self) -> None:
        with caches["locks"].lock("job", timeout=60):
            caches["pages"].clear()
            assert not caches["locks"].lock("job").acquire(blocking=False)

    def test_a_single_call_moves_with_or_without_the_class(self) -> None:
        for alias in ("old", "default"):
            client = get_redis_connection(alias)
            with client.lock(cache.make_key("single"), timeout=30, lock_class=RedisPyLock):
                assert not caches["old"].lock("single").acquire(blocking=False)

    def test_old_and_new_programs_lose_no_update(self) -> None:
        def work(alias: str) -> None:
            for _ in range(ORDERS):
                with caches[alias].lock("orders", timeout=60, sleep=0.01):
                    shipped = cache.get("shipped", 0)
                    # Without mutual exclusion, another thread would now read the same count.
                    time.sleep(0.001)
                    cache.set("shipped", shipped + 1)

        self.addCleanup(cache.delete, "shipped")
        aliases = ["old", "default"] * 2
        with ThreadPoolExecutor(len(aliases)) as threads:
            list(threads.map(work, aliases))
        assert cache.get("shipped") == ORDERS * len(aliases)


unittest.main()
