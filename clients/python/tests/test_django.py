"""The reference's Django view keeps its lock until the commit, under ATOMIC_REQUESTS."""

import pathlib
import re
import sqlite3
import types
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import django
import pytest
import redis
from django.conf import settings
from django.db import connection, models
from django.test import Client, override_settings
from django.urls import path

from redis_lock_client import HoldEnded, Lock, add_listener

REFERENCE = pathlib.Path(__file__).parents[1] / "REFERENCE.md"
(EXAMPLE,) = re.findall(r"```python\n(from django.*?)```", REFERENCE.read_text(), re.DOTALL)


@pytest.fixture(scope="module")
def stock(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    database = {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": str(tmp_path_factory.mktemp("django") / "shop"),
        "ATOMIC_REQUESTS": True,
    }
    # Other tests of this process rely on its logging and its time zone.
    settings.configure(
        DATABASES={"default": database},
        ALLOWED_HOSTS=["testserver"],
        LOGGING_CONFIG=None,
        TIME_ZONE=None,
    )
    django.setup()

    class Stock(models.Model):
        item = models.TextField(primary_key=True)
        remaining = models.IntegerField()

        class Meta:
            app_label = "shop"

    with connection.schema_editor() as editor:
        editor.create_model(Stock)
    yield Stock
    connection.close()


def stored_at_release(source: str, stock: Any, client: redis.Redis) -> int:
    """Sells one of ten tickets, and returns how many the lock's next holder would find."""
    stock.objects.update_or_create(item="ticket", defaults={"remaining": 10})
    example: dict[str, Any] = {"__name__": "views", "Lock": Lock, "client": client, "Stock": stock}
    exec(source, example)
    urls = types.ModuleType("urls")
    vars(urls)["urlpatterns"] = [path("sell/<item>", example["sell"])]
    seen: list[int] = []

    def read_at_release(event: object) -> None:
        if isinstance(event, HoldEnded):
            with closing(sqlite3.connect(connection.settings_dict["NAME"])) as other:
                seen.extend(other.execute("SELECT remaining FROM shop_stock").fetchone())

    remove = add_listener(read_at_release)
    try:
        with override_settings(ROOT_URLCONF=urls):
            assert Client().post("/sell/ticket").status_code == 200
    finally:
        remove()
    assert stock.objects.get().remaining == 9
    (remaining,) = seen
    return remaining


def test_the_example_commits_before_it_releases(stock: Any, client: redis.Redis) -> None:
    assert stored_at_release(EXAMPLE, stock, client) == 9


def test_the_request_commits_after_the_release(stock: Any, client: redis.Redis) -> None:
    source = EXAMPLE.replace("@transaction.non_atomic_requests\n", "")
    assert stored_at_release(source, stock, client) == 10
