"""Measures one kind of logs on all systems."""

import copy
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import report
from answers import Answer, difference
from cases import Kind, Query
from clickhouse import ClickHouse
from logmesh import Logmesh
from logs import HOUR, Logs, generate, line_bytes
from report import INDEXED, LOGMESH, Report, Row, Target
from system import System
from timing import Timing, measure
from victorialogs import VictoriaLogs


@dataclass(frozen=True)
class Setup:
    logmesh: Path
    victorialogs: Path | None
    # The size of each kind of logs in bytes.
    size: int
    tenfold: bool


class Comparison:
    """The measurements of one kind. All files are in `directory`."""

    def __init__(self, setup: Setup, kind: Kind, directory: Path, table: Report) -> None:
        self.setup, self.kind, self.directory, self.table = setup, kind, directory, table
        self.end = int(time.time()) // HOUR * HOUR
        self.logs = self.generate(kind.name, setup.size)
        # The timings of each query by system.
        self.timings: dict[str, dict[str, Timing]] = {}

    def run(self) -> None:
        with closing(Logmesh(self.setup.logmesh, self.directory / "logmesh")) as node:
            with ExitStack() as stack:
                peers: list[System] = []
                if self.setup.victorialogs:
                    peer = VictoriaLogs(self.setup.victorialogs, self.directory / "victorialogs")
                    peers.append(stack.enter_context(closing(peer)))
                clickhouse = stack.enter_context(closing(ClickHouse(self.directory / "clickhouse")))
                self.compare(node, [*peers, clickhouse], clickhouse)
            if self.kind.fixed_keys:
                self.compare_fixed_keys()
            if self.kind.tenfold and self.setup.tenfold:
                self.compare_tenfold(node)

    def generate(self, kind: str, size: int) -> Logs:
        directory = self.directory / f"{kind}-pushes"
        generate(self.setup.logmesh, kind, size, range(self.end - HOUR, self.end), "--pushes", str(directory))
        return Logs(self.kind, directory)

    def compare(self, node: Logmesh, peers: list[System], clickhouse: ClickHouse) -> None:
        systems = [node, *peers]
        cpu = store(self.logs, systems)
        memory = {system.name: system.peak_bytes() / 1e6 for system in systems}
        disk = {peer.name: peer.disk_bytes() / 1e6 for peer in peers}
        rows = [row for query in self.kind.queries for row in self.ask_all(node, peers, query)]
        if self.kind.clickhouse_indexes:
            before = clickhouse.cpu_seconds()
            clickhouse.add_indexes(self.kind.clickhouse_indexes)
            cpu[INDEXED] = cpu[clickhouse.name] + clickhouse.cpu_seconds() - before
            disk[INDEXED] = clickhouse.disk_bytes() / 1e6
            for query in filter(lambda query: query.clickhouse_indexed, self.kind.queries):
                self.timings[query.name][INDEXED] = self.ask(clickhouse, query, query.clickhouse_indexed)
        for query in self.kind.queries:
            times = {name: timing.milliseconds for name, timing in self.timings[query.name].items()}
            self.table.add(Row(self.kind.name, query.name, report.QUERY, times, self.is_held_out(query)))
        disk[LOGMESH] = node.disk_bytes() / 1e6
        name, held_out = self.kind.name, self.kind.held_out
        cpu_target = report.STORE_JSON if self.logs.is_json else report.STORE_TEXT
        rows += [
            Row(name, "CPU time to store", cpu_target, cpu, held_out),
            Row(name, "disk", report.DISK, disk, held_out),
            Row(name, "peak memory while storing", report.STORE_MEMORY, memory, held_out, report.STORE_MEMORY_MB),
        ]
        for row in rows:
            self.table.add(row)

    def ask_all(self, node: Logmesh, peers: list[System], query: Query) -> list[Row]:
        """Measures a query on all systems. Returns the rows that compare Logmesh with itself."""
        node.reset_peak()
        ours = measure(node, self.logs, query, query.logql)
        self.timings[query.name] = {LOGMESH: ours}
        self.check(query, ours, None)
        rows = []
        if query.counts_groups and ours.answer and ours.answer[()] >= report.GROUPS_MIN:
            name = f"peak memory while grouping {ours.answer[()]:,.0f} values"
            values, limit = {LOGMESH: node.peak_bytes() / 1e6}, Logmesh.query_memory_max(self.setup.logmesh) / 1e6
            rows.append(Row(self.kind.name, name, report.GROUP_MEMORY, values, self.is_held_out(query), limit))
        for peer in peers:
            spellings = query.clickhouse if isinstance(peer, ClickHouse) else query.victorialogs
            self.timings[query.name][peer.name] = self.ask(peer, query, spellings)
        for name, text in query.spellings.items():
            times = (self.ask(node, query, text).milliseconds, ours.milliseconds)
            rows.append(self.own_row(query, name, report.SPELLING, times))
        return rows

    def ask(self, system: System, query: Query, spellings: str | list[str]) -> Timing:
        """Measures a query, and compares the answers with the first one of Logmesh."""
        timing = measure(system, self.logs, query, spellings)
        self.check(query, timing, self.timings[query.name][LOGMESH].answer)
        return timing

    def check(self, query: Query, timing: Timing, ours: Answer | None) -> None:
        for problem in problems(query, timing, ours):
            self.table.fail(f"{self.kind.name}, {query.name}: {problem}")

    def compare_fixed_keys(self) -> None:
        """Repeats queries on the same number of lines without optional keys."""
        binary, kind = self.setup.logmesh, self.kind
        share = line_bytes(binary, kind.fixed_keys) / line_bytes(binary, kind.name)
        logs = self.generate(kind.fixed_keys, round(self.setup.size * share))
        with closing(Logmesh(binary, self.directory / "fixed-keys")) as node:
            node.push(logs)
            node.settle()
            for query in filter(lambda query: query.on_fixed_keys, kind.queries):
                fixed = measure(node, logs, query, query.logql)
                self.check(query, fixed, None)
                times = (self.timings[query.name][LOGMESH].milliseconds, fixed.milliseconds)
                self.table.add(self.own_row(query, "optional keys against fixed ones", report.OPTIONAL_KEYS, times))

    def compare_tenfold(self, node: Logmesh) -> None:
        """Adds the nine hours before, from other hosts, and repeats the queries over all ten."""
        logs = copy.copy(self.logs)
        logs.start = self.end - 10 * HOUR
        options = ["--seed", "2", "--to", f"http://127.0.0.1:{node.port}"]
        generate(self.setup.logmesh, self.kind.name, 9 * self.setup.size, range(logs.start, self.end - HOUR), *options)
        node.settle()
        for query in self.kind.queries:
            once = self.timings[query.name][LOGMESH]
            tenfold = measure(node, logs, query, query.logql.replace("[1h]", "[10h]"))
            self.check(query, tenfold, once.answer if query.finds_id else None)
            target = report.TENFOLD_ID if query.finds_id else report.TENFOLD
            self.table.add(self.own_row(query, "ten times the data", target, (tenfold.milliseconds, once.milliseconds)))

    def own_row(self, query: Query, variant: str, target: Target, times: tuple[float, float]) -> Row:
        """Returns a row that compares one time of Logmesh with another."""
        name = f"{query.name}: {variant}"
        return Row(self.kind.name, name, target, {LOGMESH: times[0]}, self.is_held_out(query), times[1])

    def is_held_out(self, query: Query) -> bool:
        return self.kind.held_out or query.held_out


def store(logs: Logs, systems: list[System]) -> dict[str, float]:
    """Gives each system the logs. Returns the CPU seconds of each until all have finished their merges."""
    before = {system: system.cpu_seconds() for system in systems}
    for system in systems:
        system.push(logs)
        if system.name == LOGMESH:
            system.settle()
    for system in systems:
        system.settle()
    return {system.name: system.cpu_seconds() - seconds for system, seconds in before.items()}


def problems(query: Query, timing: Timing, ours: Answer | None) -> list[str]:
    """Returns the errors of a system, and how its answers differ from that of Logmesh."""
    found = {text: difference(query, text, ours, theirs) for text, theirs in timing.answers.items() if ours is not None}
    return timing.errors + [f"the answers of Logmesh and of {text} have {how}" for text, how in found.items() if how]
