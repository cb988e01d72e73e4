"""`setup` and `remove` with the ACL roles of Valkey 9.2.

No test server has roles. So their lines go into the files after the server has started, and a mock
adds them to the server's replies, in the format of Valkey's documentation.
"""

import contextlib
import socket
import socketserver

from set_up import assert_refused, file_of, restart, stock
from support import configure, deployed

from testkit import MODULE, wait_until
from testkit.deployments import Monitored
from testkit.proxy import spawn

SAVED = ("role lockers +get ~order:*", "user app on nopass role=lockers")
ROLE = "role lockers ~order:* resetchannels -@all +get"
USER = "user app on nopass resetchannels -@all role=lockers"


def read_message(stream):
    """One whole request or reply of RESP2, as it is on the wire."""
    line = stream.readline()
    if line.startswith(b"$") and int(line[1:]) >= 0:
        return line + stream.read(int(line[1:]) + 2)
    if line.startswith(b"*"):
        return line + b"".join(read_message(stream) for _ in range(int(line[1:])))
    return line


def bulk(data):
    return b"$%d\r\n%b\r\n" % (len(data), data)


class Mock(socketserver.ThreadingTCPServer):
    """Relays to a server. Adds `lines` to ACL LIST, and a call of `changed_by` to INFO."""

    daemon_threads = True

    def __init__(self, server, lines, changed_by):
        super().__init__(("127.0.0.1", 0), Relay)
        self.upstream, self.lines, self.changed_by = server.port, lines, changed_by

    def amend(self, request, reply):
        header, _, body = reply.partition(b"\r\n")
        if request == b"*2\r\n" + bulk(b"ACL") + bulk(b"LIST"):
            added = b"".join(bulk(line.encode()) for line in self.lines)
            return b"*%d\r\n%b%b" % (int(header[1:]) + len(self.lines), added, body)
        if self.changed_by and b"# Commandstats\r\n" in body:
            calls = f"# Commandstats\r\ncmdstat_acl|{self.changed_by}:calls=1".encode()
            return bulk(body.removesuffix(b"\r\n").replace(b"# Commandstats", calls))
        return reply


class Relay(socketserver.StreamRequestHandler):
    def handle(self):
        with (
            contextlib.suppress(ConnectionError),
            socket.create_connection(("127.0.0.1", self.server.upstream)) as upstream,
            upstream.makefile("rb") as replies,
        ):
            while request := read_message(self.rfile):
                upstream.sendall(request)
                self.wfile.write(self.server.amend(request, read_message(replies)))


@contextlib.contextmanager
def listing(server, *lines, changed_by=None):
    """Yields the CLI's options for a server that also lists these roles and users."""
    with Mock(server, lines, changed_by) as mock:
        spawn(mock.serve_forever, 0.01)
        try:
            yield "-p", mock.server_address[1]
        finally:
            mock.shutdown()


def append(path, *lines):
    with path.open("a") as file:
        print(*lines, sep="\n", file=file)


def servers_with_a_file_for_roles(flavour):
    """Yields a server and the file for its roles: the main file, an included one, an ACL file."""
    for directive in (None, "include", "aclfile"):
        with stock(flavour, modules=[MODULE]) as server:
            path = server.home / "users" if directive else file_of(server)
            if directive:
                path.touch()
                server.add_line(f"{directive} {path}")
                restart(server)
            yield server, path


def plans(options, server, *lines, status=0, changed_by=None):
    with listing(server, *lines, changed_by=changed_by) as address:
        for command in ("setup", "remove"):
            yield configure(options, server, command, *address, status=status)


def saved_roles_pass_and_differences_are_reported(options, flavour):
    for server, path in servers_with_a_file_for_roles(flavour):
        # The server has a role that no file has.
        for plan in plans(options, server, ROLE, status=1):
            assert "configuration: role lockers. " in plan, plan

        append(path, *SAVED)
        for plan in plans(options, server, ROLE, USER, changed_by="setrole"):
            assert "role" not in plan.replace(str(server.home), ""), plan
        # The file has a role that the server lacks.
        assert_refused(options, server, "configuration: app, role lockers\\. ")
        for plan in plans(options, server, f"{ROLE} ~stock:*", USER, status=1):
            assert "configuration: role lockers. " in plan, plan
        for plan in plans(options, server, f"{ROLE} +set", USER, changed_by="setrole"):
            assert "rights that are not saved: role lockers. " in plan, plan
        without_role = USER.removesuffix(" role=lockers")
        for plan in plans(options, server, ROLE, without_role, changed_by="setuser"):
            assert "rights that are not saved: app. " in plan, plan

        # A role and a user can have the same name.
        append(path, "role app +get")
        for plan in plans(options, server, ROLE, USER, "role app resetchannels -@all +get"):
            assert "PROBLEM" not in plan, plan


def remove_deletes_lock_commands_from_roles(options, flavour):
    role = "role lockers ~order:* +@lock +get (~job:* +lock.info +ttl)"
    for is_running in (True, False):
        for server, path in servers_with_a_file_for_roles(flavour):
            append(path, role, USER)
            if not is_running:
                server.crash()
            with listing(server, role, USER) as address:
                output = configure(options, server, "remove", "--yes", *address * is_running)
            assert "from the role lockers: +@lock +lock.info" in output, output
            assert path.read_text().endswith(f"role lockers ~order:* +get (~job:* +ttl)\n{USER}\n")


def setup_refuses_an_included_role_under_sentinel(options, flavour):
    """Sentinel's CONFIG REWRITE would copy the role into the main file."""
    with deployed(Monitored, flavour) as deployment:
        _, replica, _ = deployment.servers
        wait_until("a Sentinel connects", lambda: b"sentinel-" in replica.call("CLIENT", "LIST"))
        included = replica.home / "roles.conf"
        append(included, ROLE)
        replica.add_line(f"include {included}")
        with listing(replica, ROLE) as address:
            plan = configure(options, replica, "setup", *address, status=1)
            assert f"role is set in {included}. Sentinel rewrites only" in plan, plan
            included.write_text("")
            replica.add_line(ROLE)
            configure(options, replica, "setup", *address)
