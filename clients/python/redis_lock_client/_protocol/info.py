"""Decodes the replies to LOCK.INFO and LOCK.QINFO, in RESP2 or RESP3, as bytes or as text."""

from typing import Any

from .._info import Grant, LockInfo
from .commands import Name


def decode_info(key: Name, reply: object) -> LockInfo:
    info = _fields(reply)
    is_shared, ttl = text_of(info["mode"]) == "shared", _seconds(info["ttl"])
    if "grants" in info:
        holds = _fields(info["owners"])
        grants = [_grant(key, _fields(each), holds) for each in info["grants"]]
    else:
        token = None if is_shared else info["token"]
        grants = [Grant(key, text_of(owner), token, ttl) for owner in info["owners"]]
    return LockInfo(state_of(info) == "held", is_shared, ttl, info.get("waiters", 0), tuple(grants))


def is_blocked_for_ever(reply: object) -> bool:
    """Whether a LOCK.INFO reply shows waiters behind a key that other software wrote without an
    expiry.
    """
    try:
        info = _fields(reply)
        # Without waiters, either the wait is over or a client with a thread-local prefix has
        # inspected the wrong key.
        return info["ttl"] == -1 and text_of(info["layout"]) != "module" and bool(info["waiters"])
    except KeyError, TypeError, ValueError:
        return False


def is_free_with_waiters(reply: object) -> bool:
    """Whether a LOCK.INFO reply shows waiters for a lock that has no holder."""
    try:
        return state_of(reply) == "free" and bool(_fields(reply)["waiters"])
    except KeyError, TypeError, ValueError:
        return False


def state_of(reply: object) -> str:
    return text_of(_fields(reply)["state"])


def text_of(value: object) -> str:
    """Converts a value to text without losing invalid bytes, which `bytes_of` restores."""
    return value.decode(errors="surrogateescape") if isinstance(value, bytes) else str(value)


def bytes_of(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def _grant(key: Name, grant: dict[str, Any], holds: dict[str, Any]) -> Grant:
    owner, ttl = text_of(grant["owner"]), _seconds(grant["ttl"])
    return Grant(key, owner, grant["token"], ttl, holds.get(owner, 1), grant.get("permits", 1))


def _fields(reply: Any) -> dict[str, Any]:
    pairs = reply.items() if isinstance(reply, dict) else zip(reply[::2], reply[1::2], strict=True)
    return {text_of(name): value for name, value in pairs}


def _seconds(ms: int) -> float | None:
    return ms / 1000 if ms >= 0 else None
