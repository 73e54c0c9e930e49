"""Linux namespaces that stand for a machine. Its processes, mounts and links end with it, or with this program."""

import ctypes
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from programs import expect, run

# Root in the namespaces is this unprivileged user outside, so that no kubelet can change the real machine.
FIRST_USER = 300_000
USERS = 70_000
NAMESPACES = ["--net", "--mount", "--uts", "--ipc", "--pid"]


class Machine:
    def __init__(self, name: str, directory: Path, first: Machine | None = None) -> None:
        """Starts a machine that has the users of the first one. It finds further programs in bin/ of the directory."""
        self.name, self.directory = name, directory
        self.daemons: dict[str, subprocess.Popen[bytes]] = {}
        self.arguments: dict[str, tuple[str, ...]] = {}
        unshare = ["nsenter", f"--target={first.pid}", "--user", "unshare"] if first else ["unshare", "--user"]
        # The first process ends when its input closes, and the kernel then kills all others.
        self.holder = subprocess.Popen(
            [*unshare, *NAMESPACES, "--fork", "--mount-proc", "bash", "-c", "echo; read"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd="/",
            start_new_session=True,
        )
        expect(self.holder.stdout and self.holder.stdout.readline(), "cannot create namespaces")
        self.pid: int = int(run("pgrep", "--parent", self.holder.pid))
        if not first:
            for kind in ["uid", "gid"]:
                Path(f"/proc/{self.pid}/{kind}_map").write_text(f"0 {FIRST_USER} {USERS}")
        self.shell(f"hostname {name}; mount -t tmpfs run /run; ip link set lo up; sysctl -w net.ipv4.ip_forward=1")

    def shell(self, script: str) -> None:
        run(*self.inside("bash", "-ec", script))

    def start(self, program: str, *arguments: str) -> None:
        self.arguments[program] = arguments
        with open(self.directory / f"logs/{self.name}-{program}.log", "a") as log:
            self.daemons[program] = subprocess.Popen(
                self.inside(program, *arguments),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    @contextmanager
    def without(self, program: str) -> Iterator[None]:
        """Kills a daemon, and starts it again afterwards."""
        daemon = self.daemons.pop(program)
        os.kill(int(run("pgrep", "--parent", daemon.pid)), signal.SIGKILL)
        daemon.wait()
        try:
            yield
        finally:
            self.start(program, *self.arguments[program])

    def power_off(self) -> None:
        self.holder.communicate()
        for daemon in self.daemons.values():
            daemon.wait()

    def join_network(self) -> None:
        """Moves this thread, and all threads and processes that it starts later, into the machine's network."""
        with open(f"/proc/{self.pid}/ns/net") as namespace:
            expect(ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0, "cannot join the network")

    def inside(self, *command: str) -> list[str]:
        enter = ["nsenter", f"--target={self.pid}", "--user", *NAMESPACES, f"--wdns={self.directory}"]
        variables = [f"PATH={self.directory}/bin:/usr/sbin:/usr/bin:/sbin:/bin", f"HOME={self.directory}"]
        return [*enter, "env", "-i", *variables, *command]


def give(*paths: Path) -> None:
    """Makes the root of the machines the owner of files."""
    run("chown", "--recursive", f"{FIRST_USER}:{FIRST_USER}", *paths)
