"""Connections of redis-py over a stream in memory, whose replies a test gives."""

import asyncio
import collections
import io

import redis.asyncio

# A test passes this instead of a reply, to make the server close the connection.
BROKEN = object()


class ErrorReply(str):
    pass


def encode(reply):
    match reply:
        case None:
            return b"$-1\r\n"
        case ErrorReply():
            return b"-%b\r\n" % reply.encode()
        case int():
            return b":%d\r\n" % reply
        case str():
            return encode(reply.encode())
        case bytes():
            return b"$%d\r\n%b\r\n" % (len(reply), reply)
    return b"*%d\r\n%b" % (len(reply), b"".join(map(encode, reply)))


def commands_in(data):
    stream = io.BytesIO(data)
    while header := stream.readline():
        words = [stream.read(int(stream.readline()[1:]) + 2) for _ in range(int(header[1:]))]
        yield [word[:-2].decode() for word in words]


class Stream(asyncio.Transport):
    def __init__(self, protocol, on_command):
        super().__init__()
        self._protocol = protocol
        self._on_command = on_command
        self._replies = collections.deque()
        self._is_closed = False

    def expect(self):
        """A future for the next reply or message."""
        self._replies.append(asyncio.get_running_loop().create_future())
        self._replies[-1].add_done_callback(self._deliver)
        return self._replies[-1]

    def _deliver(self, _):
        while self._replies and self._replies[0].done() and not self._is_closed:
            if (reply := self._replies.popleft().result()) is BROKEN:
                self.close()
            else:
                self._protocol.data_received(encode(reply))

    def write(self, data):
        for words in commands_in(data):
            self._on_command(self, words, self.expect())

    def get_protocol(self):
        return self._protocol

    def set_protocol(self, protocol):
        self._protocol = protocol

    def is_closing(self):
        return self._is_closed

    def close(self):
        if not self._is_closed:
            self._is_closed = True
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)


def streamed_client(on_command, is_direct):
    """Returns a client that calls `on_command(stream, words, reply)` for each command.

    `stream` is the connection's fake transport, `words` are the command's name and arguments, and
    `reply` is a future that the test completes.
    """

    class Streamed(redis.asyncio.Connection):
        async def _connect(self):
            self._reader = asyncio.StreamReader()
            protocol = asyncio.StreamReaderProtocol(self._reader)
            stream = Stream(protocol, on_command)
            protocol.connection_made(stream)
            loop = asyncio.get_running_loop()
            self._writer = asyncio.StreamWriter(stream, protocol, self._reader, loop)

    class Hooked(Streamed):
        """A connection with an overridden method, which rules out the direct path."""

        def pack_commands(self, commands):
            return super().pack_commands(commands)

    pool = redis.asyncio.ConnectionPool(connection_class=Streamed if is_direct else Hooked)
    return redis.asyncio.Redis(connection_pool=pool)
