"""Makes django-redis' `cache.lock` use the module."""

from typing import Any

import redis

from redis_lock_client.compat import RedisPyLock


class LockingRedis(redis.Redis):
    def lock(self, *args: Any, lock_class: Any = RedisPyLock, **kwargs: Any) -> Any:
        return super().lock(*args, lock_class=lock_class, **kwargs)
