"""Measures one kind of logs on two builds of Logmesh, which answer each query in turns."""

from contextlib import closing
from pathlib import Path

import report
from comparison import Comparison, store
from logmesh import Logmesh
from report import LOGMESH, Row
from system import System
from timing import RUNS, measure_in_turns


class Baseline(Logmesh):
    name = "baseline"


def compare(comparison: Comparison, binary: Path) -> None:
    """Adds rows whose ratio is the value of Logmesh divided by that of `binary`."""
    kind, logs, table, directory = comparison.kind, comparison.logs, comparison.table, comparison.directory
    with (
        closing(Logmesh(comparison.setup.logmesh, directory / "logmesh")) as ours,
        closing(Baseline(binary, directory / "baseline")) as theirs,
    ):
        nodes: list[System] = [ours, theirs]
        cpu = store(logs, [ours]) | store(logs, [theirs])
        for query in kind.queries:
            timings = measure_in_turns({node: [query.logql] for node in nodes}, logs, query, 2 * RUNS + 1)
            for timing in timings.values():
                comparison.check(query, timing, timings[LOGMESH].answer)
            times = {name: timing.milliseconds for name, timing in timings.items()}
            table.add(Row(kind.name, query.name, report.BASELINE_QUERY, times, False))
        table.add(Row(kind.name, "CPU time to store", report.BASELINE_STORE, cpu, False))
        sizes = {node.name: node.status()["store"]["sealed_stored_bytes"] / 1e6 for node in (ours, theirs)}
        table.add(Row(kind.name, "sealed records", report.BASELINE_DISK, sizes, False))
