"""An operator at one host, who types the blocks of the guide."""

import json
import re
import shlex
import subprocess

from testkit import guide, runbook, wait_until

# They have to survive the shell, the server's configuration, and systemd's EnvironmentFile.
PASSWORD = 'a "b" \\c $d \'e'
JOB_PASSWORD = PASSWORD + " `f` & \\"
QUOTED = '"' + PASSWORD.replace("\\", "\\\\").replace('"', '\\"') + '"'
CONFIGURATION = "/etc/redis/redis.conf"


def primary_of(everybody):
    (primary,) = (reader for reader in everybody if reader.info("role") == "master")
    return primary


class Reader:
    """`certificates` is a folder with the files for TLS, or None."""

    def __init__(self, host, certificates=None):
        self.host, self.has_tls = host, certificates is not None
        self.certificates = certificates
        # With TLS, the certificate has only names.
        self.name = host.name if self.has_tls else host.address
        self.login = guide.block("setup.md", "read -rs REDISCLI_AUTH")
        if self.has_tls:
            self.login += "shopt -s expand_aliases\n" + guide.block("setup.md", "rediss://")
            for file in ("ca.crt", "client.crt", "client.key"):
                host.write(f"tls/{file}", (certificates / file).read_bytes(), 0o600)
            host.shell("sudo cp -r tls /root")

    def url(self, port):
        return f"{'rediss' if self.has_tls else 'redis'}://{self.name}:{port}"

    def as_root(self, script):
        """`sudo -i` is for a terminal: given a script, it would expand the variables in it."""
        return f"sudo -H bash -lec {shlex.quote(self.login + script)}"

    def type(self, script, typed=""):
        """Runs a script in a shell that was prepared as the manual says."""
        return self.host.shell(self.as_root(script), f"{PASSWORD}\n{typed}\n")

    def follow(self, page, *words, typed=""):
        return self.type(guide.block(page, *words), typed)

    def fails(self, command, status=1):
        """Returns the output of a command that has to exit with this status."""
        return self.type(f"{command.strip()} 2>&1 && exit 1; test $? = {status}")

    def create_user(self, line):
        """Sends a `user` line to the server, and saves it, as the set-up page says."""
        _, *rules = (word.replace("PASSWORD", JOB_PASSWORD) for word in line.split())
        self.call(f"ACL SETUSER {shlex.join(rules)}")
        if self.call("CONFIG GET aclfile") == "aclfile":
            self.add_lines(" ".join(["user", *map(json.dumps, rules)]))
        else:
            self.call("ACL SAVE")

    def call(self, command):
        return self.type(f"redis-cli -e {command}")

    def info(self, field):
        """Empty if the server has no such field, or is down."""
        return self.type(f"redis-cli INFO everything | sed -n 's/^{field}://p'")

    def wait_for(self, field, value):
        wait_until(f"{field} is {value}", lambda: self.info(field) == value, interval=0.5)

    def add_lines(self, *lines, file=CONFIGURATION):
        self.host.shell(f"sudo tee -a {file}", "\n".join(["", *lines, ""]))

    def listen(self, port, file=CONFIGURATION):
        """Opens a stock configuration to the other hosts."""
        self.add_lines("bind * -::*", file=file)
        if self.has_tls:
            self.host.shell("sudo install -o redis -m 600 tls/* /etc/redis")
            self.add_lines(
                *("port 0", f"tls-port {port}", "tls-ca-cert-file /etc/redis/ca.crt"),
                *("tls-cert-file /etc/redis/client.crt", "tls-key-file /etc/redis/client.key"),
                file=file,
            )

    def install(self, package):
        """Returns apt's output. The package takes the name that the page gives it."""
        line = guide.block("install.md", "make package").splitlines()[-1]
        self.host.write(re.search(r"dist/\S+", line)[0], package.read_bytes())
        # The same release again replaces its files as an upgrade does.
        return self.host.shell(f"{line} --reinstall --allow-downgrades")

    def release(self):
        return self.host.shell("redis-lock --version").split()[-1]

    def upgrade_under_sentinel(self, everybody):
        """Runs the script of the page on upgrades, with a stand-in for ssh."""
        servers = {f"{reader.name}:6379": reader for reader in everybody}
        (old,) = (name for name, reader in servers.items() if reader.info("role") == "master")
        sentinels = [f"{reader.name}:26379" for reader in everybody]
        script = runbook.shard_command([old, *servers.keys() - {old}], sentinels, is_plain=False)
        with subprocess.Popen(
            self.host.command(self.as_root(runbook.stand_in("ssh") + script)),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as shell:
            print(PASSWORD, file=shell.stdin, flush=True)
            output = ""
            for line in shell.stdout:
                output += line
                if line.startswith(runbook.CALL):
                    servers[line.split()[-1]].host.shell("sudo systemctl restart redis-server")
                    print(file=shell.stdin, flush=True)
        assert shell.returncode == 0, output
        assert servers[old].info("role") == "slave", output
