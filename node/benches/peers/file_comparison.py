"""Measures a directory of log files on all systems."""

import json
import shutil
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

import report
from cases import Query, as_list
from clickhouse import ClickHouse
from comparison import Setup, problems, store
from files import LINE_BYTES_MAX, Totals, Unusable, is_mostly_json, open_streams, write_pushes
from logmesh import Logmesh
from logs import HOUR, Logs
from questions import Collection
from report import LOGMESH, Report, Row
from system import System
from timing import RUNS, measure_in_turns
from victorialogs import VictoriaLogs

COUNT = Query("all lines", "sum(count_over_time($all [1h]))", "* | count()", "SELECT count() FROM logs")


@dataclass(frozen=True)
class Options:
    # Whether only Logmesh runs.
    alone: bool = False
    # Whether Logmesh stores the logs although an earlier run has left its data.
    store_again: bool = False
    # Only the questions whose names contain this text are asked.
    match: str = ""
    runs: int = RUNS


class FileComparison:
    """The measurements of one collection. All files are in `directory`, and a later run continues with them."""

    def __init__(self, setup: Setup, options: Options, collection: Collection, directory: Path) -> None:
        self.setup, self.options, self.directory = setup, options, directory
        self.kind = collection.kind
        self.totals = prepare(collection, directory)
        self.logs = Logs(self.kind, directory / "pushes")
        if collection.format == "text":
            parameters = f"disable_message_parsing=1&{self.kind.victorialogs_parameters}"
            self.logs.kind = replace(self.kind, victorialogs_parameters=parameters)

    def description(self) -> str:
        totals, form = self.totals, "JSON" if self.logs.is_json else "text"
        text = f"{self.kind.name}: {totals.line_bytes / 1e6:,.1f} MB of {form}"
        text += f", {totals.lines:,} lines, {totals.streams:,} files"
        if totals.too_long:
            text += f"; without {totals.too_long:,} lines above {LINE_BYTES_MAX >> 10} KiB"
        return text

    def run(self, table: Report) -> None:
        with ExitStack() as stack:
            systems = [stack.enter_context(closing(self.start(*each))) for each in self.starters().items()]
            new = [system for system in systems if not self.costs_file(system.name).exists()]
            cpu = store(self.logs, new)
            self.check_count(systems, table)
            for query in self.kind.queries:
                if self.options.match in query.name:
                    self.ask(systems, query, table)
            for system in new:
                costs = {"cpu": cpu[system.name], "disk": system.disk_bytes() / 1e6}
                self.costs_file(system.name).write_text(json.dumps(costs))
        stored = {system.name: json.loads(self.costs_file(system.name).read_text()) for system in systems}
        for key, name, target in [
            ("cpu", "CPU time to store", report.STORE_FILES),
            ("disk", "disk", report.DISK_FILES),
        ]:
            values = {system: costs[key] for system, costs in stored.items()}
            table.add(Row(self.kind.name, name, target, values, self.kind.held_out))

    def starters(self) -> dict[str, Callable[[Path], System]]:
        starters: dict[str, Callable[[Path], System]] = {LOGMESH: lambda data: Logmesh(self.setup.logmesh, data)}
        if self.options.alone:
            return starters
        if victorialogs := self.setup.victorialogs:
            starters[VictoriaLogs.name] = lambda data: VictoriaLogs(victorialogs, data)
        return starters | {ClickHouse.name: ClickHouse}

    def start(self, name: str, starter: Callable[[Path], System]) -> System:
        """Starts a system, with its data if an earlier run has stored all logs."""
        data = self.directory / name.lower()
        if name == LOGMESH and self.options.store_again:
            self.costs_file(name).unlink(missing_ok=True)
        if data.exists() and not self.costs_file(name).exists():
            shutil.rmtree(data)
        return starter(data)

    def costs_file(self, system: str) -> Path:
        return self.directory / f"{system.lower()}.json"

    def check_count(self, systems: list[System], table: Report) -> None:
        """Fails if a system has dropped lines, which would make it look cheaper."""
        for system in systems:
            count = system.ask(self.logs, COUNT, spellings(system, COUNT)[0])[1].get((), 0)
            if count != self.totals.lines:
                table.fail(f"{self.kind.name}: {system.name} has {count:,.0f} of {self.totals.lines:,} lines")

    def ask(self, systems: list[System], query: Query, table: Report) -> None:
        asked = {system: spellings(system, query) for system in systems if spellings(system, query)}
        timings = measure_in_turns(asked, self.logs, query, self.options.runs)
        for timing in timings.values():
            for problem in problems(query, timing, timings[LOGMESH].answer):
                table.fail(f"{self.kind.name}, {query.name}: {problem}")
        times = {name: timing.milliseconds for name, timing in timings.items()}
        table.add(Row(self.kind.name, query.name, report.QUERY, times, self.kind.held_out))


def spellings(system: System, query: Query) -> list[str]:
    by_system = {LOGMESH: query.logql, VictoriaLogs.name: query.victorialogs, ClickHouse.name: query.clickhouse}
    return as_list(by_system[system.name])


def prepare(collection: Collection, directory: Path) -> Totals:
    """Writes the pushes, unless an earlier run has. Fails if that run had other files or settings."""
    kind, record, pushes = collection.kind, directory / "pushes.json", directory / "pushes"
    source = [str(collection.directory), collection.format, kind.victorialogs_parameters, kind.clickhouse_type]
    if directory.is_relative_to(collection.directory):
        raise Unusable(f"the systems would store their data among the logs, in {directory}")
    if not record.exists():
        if pushes.exists():
            shutil.rmtree(pushes)
        pushes.mkdir(parents=True)
        with TemporaryDirectory(dir=directory) as scratch:
            streams = open_streams(collection.directory, Path(scratch), int(time.time()) // HOUR * HOUR)
            as_json = collection.format == "json" if collection.format else is_mostly_json(streams)
            totals = write_pushes(streams, pushes, as_json)
        if not totals.lines:
            raise Unusable(f"{collection.directory} has no lines")
        record.write_text(json.dumps({"source": source, "totals": asdict(totals)}))
    kept = json.loads(record.read_text())
    if kept["source"] != source:
        raise Unusable(f"{directory} has other logs, or was stored with other settings; delete it")
    return Totals(**kept["totals"])


def wrapping_rows(collection: Collection, rows: list[Row]) -> list[Row]:
    """Returns the rows that compare Logmesh on text inside JSON with Logmesh on the same text outside."""
    times = {(row.kind, row.name): row.values[LOGMESH] for row in rows if row.target == report.QUERY}
    kind = collection.kind
    return [
        Row(name, f"{query}: against {collection.unwrapped}", report.WRAPPED, {LOGMESH: ours}, kind.held_out, unwrapped)
        for (name, query), ours in times.items()
        if name == kind.name and (unwrapped := times.get((collection.unwrapped, query)))
    ]
