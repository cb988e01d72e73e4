"""Commands that the server runs only while a lease holds the lock."""

from collections.abc import Sequence
from typing import Any

from ._calls import call
from ._errors import LockError
from ._inspection import is_visible
from ._lease import Lease
from ._link import server_link_of
from ._protocol import Command, Name, code_of
from ._settings import check_name


async def guard(client: Any, lease: Lease, command: Sequence[Name]) -> Any:
    link, claim = lease.link, lease.claim
    if claim.is_quorum:
        raise LockError("a quorum cannot guard a command: check the token where the data is")
    arguments = [link.encode(check_name("each argument of guard", each)) for each in command]
    lease.check()
    if link.may_change_keys:
        # Such a client would prefix the lock and miss the command's keys, which stand further back.
        # Without it the token matches only if the lock's key is unchanged, as under tracing.
        link = server_link_of(client, type(link.runtime), may_borrow=False)
    guarded: Command = ("LOCK.GUARD", claim.key, lease.token, *arguments)
    try:
        return _decode(
            client.get_encoder(), (await call(link, claim, guarded, is_single=True)).reply
        )
    except link.library.errors.ResponseError as error:
        if code_of(error) != "NOTHELD":
            raise
    if lease.link.may_change_keys and await is_visible(lease):
        raise LockError(
            "guard cannot tell how this client changes keys: put the prefix in the names"
        )
    lease.lose()
    lease.check()


def _decode(encoder: Any, reply: object) -> object:
    if isinstance(reply, list):
        return [_decode(encoder, each) for each in reply]
    return encoder.decode(reply)
