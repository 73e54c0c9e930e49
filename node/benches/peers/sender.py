"""Sends pushes at a fixed rate, and times each from when it was due.

The sender shares the cores with the nodes, so it prepares its lines, and speaks HTTP itself.
"""

import json
import re
import socket
import subprocess
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import NamedTuple

from system import TIMEOUT_SECONDS, Refused, Server

SECOND = 10**9
SERVICES = 20
# The pushes that can be on their way. Together, the large ones exceed the memory that three nodes have for pushes.
CLIENTS, CLIENTS_IN_BURST = 64, 512
# More than an extent has, so that repeating the lines saves no space.
LINES_SIZE = "63MB"


class Outcome(NamedTuple):
    is_stored: bool
    seconds_since_due: float
    seconds_since_sent: float


def generate_lines(binary: Path) -> list[bytes]:
    """Returns entries of a push, each with a placeholder for its time."""
    text = subprocess.check_output([binary, "generate", "--kind", "nested", "--size", LINES_SIZE], text=True)
    return [f'["%d",{json.dumps(line).replace("%", "%%")}]'.encode() for line in text.split("\n") if line]


@dataclass(frozen=True)
class Load:
    """Pushes with one stream each."""

    records_in_push: int
    records_per_second: int
    seconds: int
    streams: int = 1000
    # Whether each push goes to any node, as behind a load balancer. Otherwise, each stream has its node.
    is_balanced: bool = False
    # The time before now over which the records are spread. With 0, they are new.
    past_seconds: int = 0

    @property
    def pushes(self) -> int:
        return self.seconds * self.records_per_second // self.records_in_push

    def stored(self, outcomes: list[Outcome]) -> int:
        """Returns the number of acknowledged records."""
        return sum(outcome.is_stored for outcome in outcomes) * self.records_in_push

    def send(self, servers: Sequence[Server], lines: list[bytes], grace_seconds: float) -> list[Outcome]:
        """Gives up on the pushes that cannot begin within the grace after the end. Repeats no refused push."""
        numbers, begun, start = count(), time.perf_counter(), time.time_ns()

        def run_client() -> Iterator[Outcome]:
            with ExitStack() as stack:
                connections = [stack.enter_context(Connection(server)) for server in servers]
                while (push := next(numbers)) < self.pushes:
                    if time.perf_counter() > begun + self.seconds + grace_seconds:
                        return
                    due = begun + self.seconds * push / self.pushes
                    time.sleep(max(0, due - time.perf_counter()))
                    target = hash((push,)) >> 20 if self.is_balanced else push % self.streams
                    body, sent = self.body(push, start, lines), time.perf_counter()
                    is_stored = connections[target % len(connections)].post(body)
                    yield Outcome(is_stored, time.perf_counter() - due, time.perf_counter() - sent)

        clients = CLIENTS if self.records_in_push < 1000 else CLIENTS_IN_BURST
        with ThreadPoolExecutor(clients) as pool:
            return [outcome for some in pool.map(lambda _: list(run_client()), range(clients)) for outcome in some]

    def body(self, push: int, start: int, lines: list[bytes]) -> bytes:
        """Its records are from the time since the previous push of its stream, but new ones from the last second."""
        step = (self.past_seconds or self.seconds) * SECOND // self.pushes
        span = step * self.streams if self.past_seconds else min(step * self.streams, SECOND)
        gap, stream = span // self.records_in_push, push % self.streams
        first = start - self.past_seconds * SECOND + push * step - span + gap
        at = push * self.records_in_push % (len(lines) - self.records_in_push)
        times = range(first, first + gap * self.records_in_push, gap)
        values = b",".join(lines[at : at + self.records_in_push]) % tuple(times)
        labels = b'"job":"bench","service_name":"service-%d","pod":"pod-%d"' % (stream % SERVICES, stream)
        return b'{"streams":[{"stream":{%b},"values":[%b]}]}' % (labels, values)


class Connection(ExitStack):
    """Connects for the first push, and again after the server has closed the connection."""

    def __init__(self, server: Server) -> None:
        super().__init__()
        self.server = server
        self.socket: socket.socket | None = None

    def post(self, body: bytes) -> bool:
        """Returns whether the push is stored. Fails if it is refused with anything but a 429 with Retry-After."""
        if self.socket is None:
            self.socket = self.enter_context(socket.create_connection(("127.0.0.1", self.server.port), TIMEOUT_SECONDS))
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.reader = self.enter_context(self.socket.makefile("rb"))
        fields = b"host: localhost\r\ncontent-type: application/json\r\ncontent-length: %d" % len(body)
        self.socket.sendall(b"POST %b HTTP/1.1\r\n%b\r\n\r\n%b" % (self.server.loki_route.encode(), fields, body))
        head = b""
        while (line := self.reader.readline()).strip():
            head += line.lower()
        text = self.reader.read(int(length[1])) if (length := re.search(rb"content-length: (\d+)", head)) else b""
        if b"connection: close" in head:
            self.close()
            self.socket = None
        if b" 204 " not in head and not (b" 429 " in head and b"retry-after" in head):
            raise Refused(f"{self.server.name}: {(head + text).decode() or 'the connection is closed'}")
        return b" 204 " in head
