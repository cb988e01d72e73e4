"""Tests that the package's encoder gives the same bytes as that of redis-py."""

import pytest
import redis

from redis_lock_client._protocol.commands import WITHDRAW, Command, Holder, is_simple, pack

HOLDERS = {
    "usual": Holder(b"lock:order:17", b"host:1:owner", 30_000, "lock:order:17"),
    "shortest": Holder(b"", b"o", 1, ""),
    "binary": Holder(b"%b\r\n\xff" * 200, b"\0%d", 2**53 - 1, ""),
    "named like an option": Holder(b"TOKEN", b"REQID", 1000, "TOKEN"),
}


def commands_of(holder: Holder) -> list[Command]:
    options: list[Command] = [(), (b"SHARED",), WITHDRAW, (b"LIMIT", 3, b"PERMITS", 2)]
    tokens = [None, 1, 2**53 - 1]
    return [
        *(holder.acquire("0123456789abcdef" * 2, each) for each in options),
        *map(holder.release, tokens),
        *map(holder.release_anew, tokens),
    ]


@pytest.mark.parametrize("holder", HOLDERS.values(), ids=HOLDERS)
def test_pack_encodes_each_acquire_and_release_as_redis_py_does(holder: Holder) -> None:
    for command in commands_of(holder):
        assert is_simple(command)
        assert pack(command) == b"".join(redis.Connection().pack_command(*command)), command
