"""A session's Pub/Sub subscription, which passes each notification to the waiter that it names."""

from collections.abc import Callable

from .._adapter.connection import Connection
from .._adapter.topology import Topology
from .._errors import logger
from .._protocol.commands import random_id
from .._protocol.constants import (
    ATTEMPT_TIMEOUT,
    GRANT_SUFFIX,
    MAX_BACKOFF,
    REFUSED_SUBSCRIPTION,
    SUBSCRIBER_IDLE,
    backoff,
)
from .._protocol.replies import describe
from .._runtime.base import Runtime
from .transport import Transport

# How often, in seconds, the subscriber checks whether it should stop or move to another server.
TICK = 0.25
# How long a subscription may be silent before a PING tests it.
PING_INTERVAL = 3.0

# Called with a notification. It gets None if notifications may have been missed or the channel has
# changed, so that the waiter asks again.
Listener = Callable[[bytes | None], None]


class Subscriber:
    def __init__(self, runtime: Runtime, topology: Topology, transport: Transport) -> None:
        self.is_running = False
        # Whether the last attempt to subscribe failed, so that waiters have to poll.
        self.is_refused = False
        self._name = f"redis-lock:{random_id()}"
        self._runtime = runtime
        self._topology = topology
        self._transport = transport
        self._listeners: dict[bytes, Listener] = {}
        self._linger_until = 0.0
        self._retry_at = 0.0
        self._failures = 0

    @property
    def channel(self) -> str:
        """The channel to pass to NOTIFY.

        Its suffix asks the server to put the grant into the message, and to treat a waiter that
        does not react as dead. That needs a working subscription, so the suffix is omitted while
        waiters poll.
        """
        return self._name if self.is_refused else self._name + GRANT_SUFFIX

    @property
    def has_waiters(self) -> bool:
        return bool(self._listeners)

    def add(self, request_id: str, listener: Listener) -> None:
        with self._runtime.mutex:
            self._listeners[request_id.encode()] = listener
        if not self.is_running:
            self._runtime.start(self._run)

    def remove(self, request_id: str) -> None:
        if not self._listeners:
            return
        with self._runtime.mutex:
            if request_id.encode() in self._listeners:
                self._linger_until = self._runtime.now() + SUBSCRIBER_IDLE
                del self._listeners[request_id.encode()]

    async def stop_if_unused(self, deadline: float) -> None:
        self._linger_until = 0.0
        while self.is_running and not self._listeners and self._runtime.now() < deadline:
            await self._runtime.sleep(TICK / 10)

    async def _run(self) -> None:
        # The outer loop restarts the subscription for a waiter that arrives just as the inner loop
        # ends.
        while self._begin():
            try:
                while self._listeners:
                    if (pause := self._retry_at - self._runtime.now()) > 0:
                        await self._runtime.sleep(min(pause, TICK))
                    else:
                        await self._subscribe()
            finally:
                self.is_running = False

    def _begin(self) -> bool:
        with self._runtime.mutex:
            if self.is_running or not self._listeners:
                return False
            self.is_running = True
            return True

    async def _subscribe(self) -> None:
        epoch = self._topology.epoch
        # Notifications reach every node of a cluster, so each attempt tries a random one.
        address = self._topology.address_of(random_id().encode())
        if address is None:
            self._transport.request_lookup()
            self._retry_at = self._runtime.now() + TICK
            return
        connection, is_subscribed = None, False
        try:
            connection = await self._topology.connect(address)
            await connection.call("SUBSCRIBE", self._name + GRANT_SUFFIX)
            is_subscribed, self.is_refused = True, False
            self._wake_all()
            await self._listen(connection, epoch)
        except Exception as error:
            if not is_subscribed and not self.is_refused:
                self.is_refused = True
                self._wake_all()
                with self._runtime.allow_waiting():
                    logger.warning("cannot subscribe, falling back to polling: %s", describe(error))
            self._back_off(error)
        finally:
            if connection:
                await connection.close()

    def _wake_all(self) -> None:
        for listener in self._listeners.copy().values():
            listener(None)

    def _back_off(self, error: Exception) -> None:
        if not self._topology.library.is_transient(error):
            self._retry_at = self._runtime.now() + REFUSED_SUBSCRIPTION
            return
        self._failures += 1
        self._retry_at = self._runtime.now() + backoff(self._failures)
        self._transport.request_lookup()

    async def _listen(self, connection: Connection, epoch: int) -> None:
        started = heard = now = self._runtime.now()
        # The timeout of a PING is counted in polls, not in seconds, because a process that was
        # blocked could not read the reply.
        polls_since_ping = None
        while (self._listeners or now < self._linger_until) and epoch == self._topology.epoch:
            message = await connection.poll(TICK)
            now = self._runtime.now()
            if now > started + MAX_BACKOFF:
                self._failures = 0
            if message is not None:
                heard, polls_since_ping = now, None
                self._deliver(message)
            elif polls_since_ping is not None:
                polls_since_ping += 1
                if polls_since_ping * TICK >= ATTEMPT_TIMEOUT:
                    raise self._topology.library.timeout("timeout waiting for a reply to PING")
            elif self._listeners and now > heard + PING_INTERVAL:
                polls_since_ping = 0
                await connection.write([(b"PING",)])

    def _deliver(self, message: object) -> None:
        match message:
            case [b"message", _, bytes(text)]:
                if listener := self._listeners.get(text.partition(b" ")[0]):
                    listener(text)
