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
# The tests clear these caches, so they avoid database 0, which other programs use at the same time.
CACHES["locks"] = CACHES["default"] | {"LOCATION": f"{REDIS_URL}/14"}
CACHES["pages"] = CACHES["default"] | {"LOCATION": f"{REDIS_URL}/15"}
