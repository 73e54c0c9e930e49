"""The machine of one play: its clock, its loopback network and its processes."""

import glob
import shlex
import subprocess
import time
from typing import NamedTuple

from bucket import ENDPOINT

HOUR = 3600
DAY = 24 * HOUR
# The limit for anything that must happen, in seconds. It is generous, because plays share the cores.
PATIENCE = 90
NODES_MAX = 100
# The processes of node N have the group FIRST_GROUP + N. The source address of a connection does not name its node.
FIRST_GROUP = 61000


class Stuck(Exception):
    """Something that must happen has not happened, so the play cannot go on."""


class Said(NamedTuple):
    """The result of a command. `code` is None if it was ended after PATIENCE."""

    code: int | None
    out: str
    text: str


class Host:
    def __init__(self, binary, directory):
        self.binary, self.directory = binary, directory
        self.transcript = directory / "transcript"
        self.began, self.processes, self.offset = time.monotonic(), [], 0
        libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        if not libraries:
            raise SystemExit("faketime is missing: run deploy/setup.sh tests")
        self.variables = {
            "HOME": str(directory),
            "TZ": "UTC",
            "LD_PRELOAD": libraries[0],
            "FAKETIME_TIMESTAMP_FILE": str(directory / "clock"),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            # Otherwise, timed waits return at once, and the thread of the allocator keeps a core busy.
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
            "AWS_ENDPOINT_URL": ENDPOINT,
            "AWS_ACCESS_KEY_ID": "operator",
            "AWS_SECRET_ACCESS_KEY": "unchecked",
        }
        # Every play begins at a quarter past, so that a replay sees the same hours.
        self.advance(int((HOUR // 4 - time.time()) % HOUR))
        # libfaketime names its shared memory after process ids, which repeat in each play.
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/dev/shm"], check=True)
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        marks = ", ".join(f"{FIRST_GROUP + number} : {number}" for number in range(1, NODES_MAX))
        nft(
            "add table ip play",
            "add chain ip play mark_dialler { type filter hook output priority 0 ; }",
            f"add rule ip play mark_dialler ct mark 0 ct mark set meta skgid map {{ {marks} }}",
            "add chain ip play cut { type filter hook input priority 0 ; }",
        )

    def now(self):
        """Returns the time that all nodes and commands see, in seconds."""
        return time.time() + self.offset

    def advance(self, seconds):
        """Sets all wall clocks ahead. Running processes follow within two seconds."""
        self.offset += seconds
        (self.directory / "clock.new").write_text(f"+{self.offset}\n")
        (self.directory / "clock.new").replace(self.directory / "clock")

    def cut(self, one, other):
        """Drops all packets between two groups of nodes, which are given by their numbers."""
        for diallers, listeners in [(one, other), (other, one)]:
            marks, addresses = ", ".join(map(str, diallers)), ", ".join(map(address, listeners))
            nft(f"add rule ip play cut ct mark {{ {marks} }} ct original ip daddr {{ {addresses} }} drop")

    def reconnect(self):
        nft("flush chain ip play cut")

    def spawn(self, number, variables, log):
        with open(log, "ab") as output:
            process = subprocess.Popen(
                [self.binary, "run"],
                env=self.variables | variables,
                group=FIRST_GROUP + number,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        self.processes.append(process)
        return process

    def run(self, *words, variables=None, stdin=""):
        """Runs a command of logmesh, without a terminal."""
        self.note(f"$ logmesh {shlex.join(words)}")
        command, env = [self.binary, *words], self.variables | (variables or {})
        try:
            done = subprocess.run(
                command, env=env, input=stdin, capture_output=True, text=True, timeout=PATIENCE, check=False
            )
            said = Said(done.returncode, done.stdout, done.stdout + done.stderr)
        except subprocess.TimeoutExpired:
            said = Said(None, "", "")
        if "--help" not in words:
            self.note(f"{said.text}exit code {said.code}")
        return said

    def note(self, text):
        with self.transcript.open("a") as transcript:
            print(f"[{time.monotonic() - self.began:5.1f}] {text}", file=transcript)

    def kill_all(self):
        for process in self.processes:
            process.kill()
            process.wait()


def address(number):
    return f"127.0.1.{number}"


def nft(*commands):
    subprocess.run(["nft", "-f", "-"], input="\n".join(commands) + "\n", text=True, check=True)


def wait_for(condition, seconds, pause=0.3):
    """Returns the first true result of `condition`, or its last one after `seconds`."""
    deadline = time.monotonic() + seconds
    while not (result := condition()) and time.monotonic() < deadline:
        time.sleep(pause)
    return result


def insist(what, condition):
    if not wait_for(condition, PATIENCE):
        raise Stuck(f"not within {PATIENCE} s: {what}")
