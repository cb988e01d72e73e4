"""Types the manual's blocks on the host of one server, and stands in for its service manager."""

import os
import re
import subprocess

from support import SUDO

from testkit import MODULE, TIMEOUT_S, guide, runbook, wait_until

SERVICE = "systemctl:"
MODULES = "/usr/lib/redis/modules"
PAGE = "append-only.md"


class HostShell:
    """Like an interactive shell, it goes on after an error. `user` has its name as password."""

    def __init__(self, program, server, user=None):
        self.program, self.server, self.user = program, server, user
        self.config = server.home / "server.conf"

    def run(self, text):
        """Returns the exit status and the output."""
        text = text.replace(
            "redis-lock setup", f"redis-lock setup --module {MODULES}/{MODULE.name}"
        )
        # sudo clears the environment, and the password is then the user's in the file.
        user = f" --user {self.user}" * bool(self.user)
        text = re.sub("redis-lock (setup|remove)", rf"\g<0> {self.config}{user}", text)
        text = text.replace("/etc/redis/redis.conf", str(self.config))
        text = text.replace(MODULES, str(self.server.home))
        text = text.replace(runbook.INSTALLED, str(runbook.SCRIPTS))
        variables = {
            "PATH": f"{self.program.parent}:{os.environ['PATH']}",
            "REDIS_LOCK_URL": f"redis://{self.server}",
        }
        client = f"redis-cli -p {self.server.port}"
        if self.user:
            variables |= {"REDIS_LOCK_USER": self.user, "REDISCLI_AUTH": self.user}
            variables["REDIS_LOCK_AUTH"] = self.user
            client += f" --user {self.user}"
        functions = f"""{SUDO}
redis-cli() {{ command {client} "$@"; }}
systemctl() {{
  if [ "$1" = show ]; then echo {self.server.process.pid}; else echo "{SERVICE} $1"; read -r; fi
}}
export -f systemctl
"""
        with subprocess.Popen(
            ["timeout", "120", "bash", "-c", functions + text],
            env=variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as shell:
            output = ""
            for line in shell.stdout:
                output += line
                if line.startswith(SERVICE):
                    self.service(line.split()[1])
                    print(file=shell.stdin, flush=True)
        return shell.returncode, output

    def service(self, verb):
        if verb in ("stop", "restart"):
            self.server.process.terminate()
            self.server.process.wait(TIMEOUT_S)
        if verb in ("start", "restart"):
            self.server.start_again()

    def follow(self, page, *words, replace=("", "")):
        block = guide.block(page, *words)
        runbook.followed.add(block)
        status, output = self.run(block.replace(*replace))
        assert status == 0, output
        return output

    def install(self, module=MODULE):
        """Puts a module where the blocks expect the package's."""
        link = self.server.home / module.name
        link.unlink(missing_ok=True)
        link.symlink_to(module)

    def check_before_file(self, prologue=""):
        """Steps 1 and 2 of the page on the append-only file. Returns the status and the output."""
        run_id = re.search(r"run_id:(\w+)", self.follow(PAGE, "INFO server"))[1]
        return self.run(prologue + guide.block(PAGE, "--before-aof").replace("RUN_ID", run_id))

    def switch_file_on(self):
        status, output = self.check_before_file()
        assert status == 0, output
        assert "OK" in self.follow(PAGE, "CONFIG SET")
        fields = re.findall(r"`(aof_\w+:\w+)`", guide.text(PAGE))
        assert fields
        wait_until(
            "the file is complete",
            lambda: set(fields) <= set(self.follow(PAGE, "INFO persistence").split()),
        )
        self.server.add_line(guide.block(PAGE, "appendonly yes", language="conf"))

    def sync_every_write(self):
        self.server.call(*re.search(r"Send `(CONFIG SET .*?)`", guide.text(PAGE))[1].split())
        self.server.add_line(guide.block(PAGE, "appendfsync"))
