"""An application that writes to whichever host accepts it."""

import contextlib
import socket
import ssl
import threading

from reader import PASSWORD


def increment(reader):
    """Returns the counter's new value, or None if the server refuses."""
    connection = socket.create_connection((reader.host.address, 6379), timeout=5)
    if reader.has_tls:
        context = ssl.create_default_context(cafile=reader.certificates / "ca.crt")
        context.load_cert_chain(
            *(reader.certificates / f"client.{kind}" for kind in ("crt", "key"))
        )
        connection = context.wrap_socket(connection, server_hostname=reader.name)
    with connection, connection.makefile("rb") as replies:
        login = f"*2\r\n$4\r\nAUTH\r\n${len(PASSWORD)}\r\n{PASSWORD}\r\n"
        connection.sendall(f"{login}INCR visits\r\n".encode())
        replies.readline()
        reply = replies.readline()
    return int(reply[1:]) if reply.startswith(b":") else None


@contextlib.contextmanager
def counting(everybody):
    """No write that is acknowledged during the block may be lost."""
    counts, is_over = [], threading.Event()

    def count():
        for reader in everybody:
            with contextlib.suppress(OSError):
                counts.extend(filter(None, [increment(reader)]))

    def keep_counting():
        while not is_over.wait(0.05):
            count()

    thread = threading.Thread(target=keep_counting)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
    before = len(counts)
    count()
    assert 0 < before < len(counts), "no server accepts writes"
    assert counts == sorted(set(counts)), "a write was lost"
