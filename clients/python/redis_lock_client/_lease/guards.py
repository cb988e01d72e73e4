"""Commands that the server runs only while a lease holds the lock."""

from collections.abc import Sequence
from typing import Any

from .._adapter.library import decode_as
from .._errors import LockError
from .._protocol.commands import Command, Name
from .._protocol.replies import code_of
from .._protocol.settings import check_name
from .._transport.calls import call
from .._transport.session import own_session_of
from .inspection import is_visible
from .lease import RESTARTED, Lease


async def guard(client: Any, lease: Lease, command: Sequence[Name]) -> Any:
    session, holder = lease.session, lease.holder
    if holder.is_quorum:
        raise LockError("a quorum cannot guard a command: check the token where the data is")
    arguments = [session.encode(check_name("each argument of guard", each)) for each in command]
    lease.check()
    if session.may_change_keys:
        # Bypass a client that may add a prefix: it would prefix the lock's key, but not the keys of
        # the guarded command. The bypass is safe, because the token matches only if the client
        # leaves the lock's key unchanged.
        session = own_session_of(client, type(session.runtime))
        holder = session.holder(holder.name)
    guarded: Command = ("LOCK.GUARD", holder.key, lease.token, *arguments)
    try:
        return decode_as(client, (await call(session, holder, guarded, is_single=True)).reply)
    except Exception as error:
        code = code_of(error) if session.library.is_reply(error) else None
        if code not in ("NOTHELD", "RESTARTED"):
            raise
    if code == "RESTARTED":
        lease.lose(RESTARTED)
    elif lease.session.may_change_keys and await is_visible(lease):
        raise LockError(
            "guard cannot tell how this client changes keys: put the prefix in the names"
        )
    else:
        lease.lose()
    lease.check()
