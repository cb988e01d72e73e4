"""Checks for replies, so that no benchmark measures a request that fails."""


def is_token(reply: object) -> bool:
    return isinstance(reply, int) and reply > 1_000_000


def is_one(reply: object) -> bool:
    return reply == 1


def is_minus_one(reply: object) -> bool:
    return reply == -1


def is_nil(reply: object) -> bool:
    return reply is None


def is_ok(reply: object) -> bool:
    return reply == b"OK"
