"""The servers of one program during an incident, and the questions that they get."""

import json
import os
import secrets
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple
from urllib.parse import urlencode

from logmesh import Logmesh
from system import Server, wait_until
from victorialogs import VictoriaLogs

# Returns the context in which the node with this index and this data directory starts.
type Surroundings = Callable[[int, Path], AbstractContextManager[object]]

# VictoriaLogs writes the parts in its memory after five seconds.
FLUSH_SECONDS = 6


class Question(NamedTuple):
    name: str
    # A metric query ends its range with [RANGE].
    logql: str
    logsql: str = ""


@dataclass(frozen=True)
class Fleet:
    """Nodes of Logmesh, or one VictoriaLogs."""

    servers: list[Server]

    @property
    def nodes(self) -> list[Logmesh]:
        return [server for server in self.servers if isinstance(server, Logmesh)]

    def cpu_seconds(self) -> float:
        return sum(server.cpu_seconds() for server in self.servers)

    def wait_searchable(self) -> None:
        if not self.nodes:
            self.servers[0].get("/internal/force_flush")

    def wait_sealed(self) -> None:
        if not self.nodes:
            time.sleep(FLUSH_SECONDS)
        # The second pass covers the copies that a node has fetched during the first.
        for node in self.nodes * 2:
            node.settle()

    def ask(self, question: Question, seconds: int) -> tuple[float, int]:
        """Asks the first server about the last seconds. Returns the milliseconds, and the count or number of lines."""
        if not self.nodes:
            query = urlencode({"query": f"_time:{seconds}s {question.logsql}"})
            taken, _, body = self.servers[0].get(f"/select/logsql/query?{query}")
            return taken * 1e3, sum(int(json.loads(row).get("n", 1)) for row in body.splitlines())
        route = f"query_range?since={seconds}s&" if question.logql.startswith("{") else "query?"
        query = urlencode({"query": question.logql.replace("RANGE", f"{seconds}s")})
        taken, _, body = self.servers[0].get(f"/loki/api/v1/{route}{query}")
        found = json.loads(body)["data"]["result"]
        return taken * 1e3, sum(int(one["value"][1]) if "value" in one else len(one["values"]) for one in found)


class Program(NamedTuple):
    """A binary to measure, and the directory for its temporary files."""

    name: str
    binary: Path
    directory: Path

    @contextmanager
    def start(self, count: int, surroundings: Surroundings = lambda *_: nullcontext()) -> Iterator[Fleet]:
        with ExitStack() as stack:
            directory = Path(stack.enter_context(TemporaryDirectory(prefix="incident-", dir=self.directory)))
            if self.name == VictoriaLogs.name:
                yield Fleet([stack.enter_context(closing(VictoriaLogs(self.binary, directory)))])
                return
            (secret := directory / "secret").touch(0o600)
            secret.write_text(secrets.token_hex(32))
            nodes: list[Logmesh] = []
            for at in range(count):
                options = ["--name", f"n{at}", "--secret-file", str(secret), *(f"--seed={it.mesh}" for it in nodes[:1])]
                with surroundings(at, directory / str(at)):
                    nodes.append(stack.enter_context(closing(Logmesh(self.binary, directory / str(at), *options))))
            for node in nodes:
                wait_for_members(node, count)
            yield Fleet([*nodes])


def wait_for_members(node: Logmesh, count: int) -> None:
    wait_until("the nodes have met", lambda: [it["state"] for it in node.status()["members"]].count("live") == count)


@contextmanager
def on_core(at: int) -> Iterator[None]:
    """Pins the processes that start meanwhile to one of the allowed cores."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [sorted(cores)[at]])
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)
