"""The cache's settings, before and after the migration."""

import os

REDIS_URL = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}"

CACHES = {
    "default": {
        "BACKEND": "django_redis.cache.RedisCache",
        "LOCATION": REDIS_URL,
        "OPTIONS": {"REDIS_CLIENT_CLASS": "shop.locking.LockingRedis"},
    }
}
CACHES["old"] = CACHES["default"] | {"OPTIONS": {}}
