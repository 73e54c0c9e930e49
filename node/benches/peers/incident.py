"""Measures small pushes, searches of the newest records, bursts, a slow host, and charts that are refreshed.

Prints tables. Fails only if an answer is wrong. The systems take turns, and each figure is the median of the runs.
"""

import argparse
import math
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import cycle, takewhile
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from unittest.mock import patch
from urllib.parse import urlencode

from fleet import Fleet, Program, Question, on_core
from logmesh import Logmesh
from sender import Load, Outcome, generate_lines
from system import TIMEOUT_SECONDS
from victorialogs import VictoriaLogs

# The results of one run, each with its name and unit.
type Figures = Iterator[tuple[str, float]]

COUNT = Question("a count", 'sum(count_over_time({job="bench"}[RANGE]))', "| count() n")
ERRORS = Question(
    "errors by service",
    'sum by (service_name) (count_over_time({job="bench"} | json | level="error" [RANGE]))',
    "level:=error | stats by (service_name) count() n",
)
WORD = Question("a count of a word", 'sum(count_over_time({job="bench"} |= "timeout" [RANGE]))', "timeout | count() n")
LATEST = Question(
    "the latest lines with a phrase", '{job="bench"} |= "is not updated"', '"is not updated" | last 100 by (_time)'
)
SCAN = Question(
    "a scan", 'sum(count_over_time({job="bench"} |~ "[0-9a-f]{3}-4[0-9a-f]{2}7-[a-z0-9]+.[0-9]{4}" [RANGE]))'
)
CHARTS = {
    "lines by level": 'sum by (detected_level) (count_over_time({job="bench"}[30m]))',
    "a word by service": 'sum by (service_name) (count_over_time({job="bench"} |= "timeout" [30m]))',
    "a quantile": 'quantile_over_time(0.99, {job="bench"} | json | unwrap took | __error__="" [30m])'
    " by (http_request_method)",
    "a top list": "topk(5, sum by (user_plan, http_response_status)"
    ' (count_over_time({job="bench"} | json | took > 100 [30m])))',
}
# A range that covers all pushes.
ALL_SECONDS = 1800
# How long a sender that is behind goes on.
GRACE_SECONDS = 10
# The index of the slow node.
SLOW = 5
SCANS = 5
STREAMS = 12
REFRESHES = 15
STEP_SECONDS = 1800
WEEK = 7 * 86_400
FAULTY_DISK = Path(__file__).resolve().parents[3] / "tests/harness/faulty_disk.c"
RULES_BYTES = 4096


@dataclass(frozen=True)
class Incident:
    lines: list[bytes]
    # The factor for all rates and sizes.
    scale: float
    # Replaces the duration of the pushes.
    seconds: int | None

    def load(self, records_in_push: int, rate: int, seconds: int, *, is_balanced: bool = False) -> Load:
        return Load(records_in_push, round(rate * self.scale), self.seconds or seconds, is_balanced=is_balanced)

    def small(self, nodes: int, records_in_push: int, rate: int, program: Program) -> Figures:
        """Measures the CPU time of pushes with their sealing, and searches right after them."""
        load = self.load(records_in_push, rate, 20)
        with program.start(nodes) as fleet:
            before = fleet.cpu_seconds()
            outcomes = load.send(fleet.servers, self.lines, GRACE_SECONDS)
            fleet.wait_searchable()
            pushed, questions = fleet.cpu_seconds(), [ERRORS, COUNT, WORD, LATEST]
            times = [[fleet.ask(question, ALL_SECONDS)[0] for _ in range(9)] for question in questions]
            searched = fleet.cpu_seconds()
            fleet.wait_sealed()
            cpu = pushed - before + fleet.cpu_seconds() - searched
            yield "CPU time for a record, µs", cpu * 1e6 / load.stored(outcomes)
            yield from delays(outcomes)
            for question, runs in zip(questions, times, strict=True):
                yield from with_first(question.name, runs)
            check(fleet, load.stored(outcomes))

    def pool(self, program: Program) -> Figures:
        """Measures how many single records three nodes take from the sender's 64 connections."""
        load = self.load(1, 3_000, 20)
        with program.start(3) as fleet:
            begun = time.monotonic()
            outcomes = load.send(fleet.servers, self.lines, 0)
            yield "pushes stored in a second", load.stored(outcomes) / (time.monotonic() - begun)
            yield from delays(outcomes)
            check(fleet, load.stored(outcomes))

    def peak(self, program: Program, *, is_balanced: bool) -> Figures:
        """Measures counts of the last 30 seconds while three nodes take the peak of the mission."""
        load = self.load(100, 36_000, 45, is_balanced=is_balanced)
        times: dict[Question, list[float]] = {question: [] for question in (COUNT, ERRORS, WORD, LATEST)}
        with program.start(3) as fleet, ThreadPoolExecutor(1) as pool:
            before, sending = fleet.cpu_seconds(), pool.submit(load.send, fleet.servers, self.lines, GRACE_SECONDS)
            time.sleep(waited := load.seconds * 2 / 3)
            yield "cores for the pushes", (fleet.cpu_seconds() - before) / waited
            for question in takewhile(lambda _: not sending.done(), cycle(times)):
                times[question].append(fleet.ask(question, 30)[0])
                time.sleep(0.25)
            yield from delays(sending.result())
            yield from ((f"{it.name} of the last 30 s, ms", quantile(runs, 0.5)) for it, runs in times.items())
            check(fleet, load.stored(sending.result()))

    def burst(self, rate: int, program: Program) -> Figures:
        load = self.load(1000, rate, 60)
        with program.start(3) as fleet:
            begun = time.monotonic()
            outcomes = load.send(fleet.servers, self.lines, 0)
            sent, refused = time.monotonic(), [it.seconds_since_sent for it in outcomes if not it.is_stored]
            yield "records stored in a second", load.stored(outcomes) / (sent - begun)
            yield "pushes refused with a 429", len(refused)
            yield "the slowest 429 after its request, s", max(refused, default=0)
            yield "the slowest answer after its request, s", max(it.seconds_since_sent for it in outcomes)
            yield "peak memory of a node, MB", max(node.peak_bytes() for node in fleet.nodes) / 1e6
            yield from delays(outcomes)
            fleet.wait_sealed()
            yield "time until all is sealed, s", time.monotonic() - sent
            check(fleet, load.stored(outcomes))

    def slow_host(self, program: Program, *, has_faults: bool) -> Figures:
        """Measures a scan of six nodes with 60 MB each. Five share one core, and the sixth has the other."""
        with ExitStack() as stack:
            directory = Path(stack.enter_context(TemporaryDirectory()))
            library, rules = directory / "faulty_disk.so", directory / "rules"
            subprocess.run(["cc", "-std=gnu2x", "-shared", "-fPIC", "-O1", "-o", library, FAULTY_DISK], check=True)
            rules.write_bytes(bytes(RULES_BYTES))

            @contextmanager
            def surroundings(at: int, data: Path) -> Iterator[None]:
                disk = {"LD_PRELOAD": str(library), "FAULTY_DISK_CONTROL": str(rules), "FAULTY_DISK_ROOT": str(data)}
                with on_core(at == SLOW), patch.dict(os.environ, disk if at == SLOW else {}):
                    yield

            fleet = stack.enter_context(program.start(6, surroundings))
            self.fill(fleet, 1_200_000, 1800)
            wanted = fleet.ask(SCAN, 3600)[1]

            def scan() -> list[float]:
                times, counts = zip(*(fleet.ask(SCAN, 3600) for _ in range(SCANS)), strict=True)
                if set(counts) != {wanted}:
                    sys.exit(f"error: the scans count {counts} instead of {wanted}")
                return list(times)

            before = fleet.cpu_seconds()
            yield "healthy, ms", median(scan())
            yield "healthy, ms of CPU time", (fleet.cpu_seconds() - before) * 1e3 / SCANS
            faults: dict[str, Callable[[], list[float]]] = {
                "one host has four busy processes": partial(while_busy, scan),
                "one host takes 20 ms for each read": partial(with_slow_reads, rules, scan),
                "one host runs 20 ms in each second": partial(while_stalling, fleet.nodes[SLOW].pid, scan),
            }
            for name, run in faults.items() if has_faults else []:
                yield from with_first(name, run())
                # Each fault meets a mesh that has forgotten the previous one.
                for _ in range(3):
                    scan()

    def refresh(self, program: Program) -> Figures:
        """Measures four charts over a week, with 750 MB on three nodes. New records arrive between the refreshes."""
        times: dict[str, list[float]] = {name: [] for name in CHARTS}
        with program.start(3) as fleet:
            self.fill(fleet, 2_400_000, WEEK - 6 * 3600)
            fleet.nodes[0].query_headers = {}
            for refresh in range(1 + REFRESHES):
                # As in Grafana, the ends are multiples of the step. Each third refresh moves them.
                end = (int(time.time()) // STEP_SECONDS + 1 + refresh // 3) * STEP_SECONDS
                for name, chart in CHARTS.items():
                    before, parameters = fleet.cpu_seconds(), {"start": end - WEEK, "end": end, "step": STEP_SECONDS}
                    fleet.nodes[0].ask_completely(f"query_range?{urlencode({'query': chart, **parameters})}")
                    times[name].append((fleet.cpu_seconds() - before) * 1e3)
                Load(10, 100, 1, STREAMS).send(fleet.servers, self.lines, TIMEOUT_SECONDS)
        times["all four"] = [sum(runs) for runs in zip(*times.values(), strict=True)]
        for name, (first, *later) in times.items():
            yield from [(f"{name}, ms of CPU time", first), ("  a refresh", sum(later) / REFRESHES)]

    def fill(self, fleet: Fleet, records: int, past_seconds: int) -> None:
        load = Load(500, round(records * self.scale / 10), 10, STREAMS, past_seconds=past_seconds)
        if load.stored(load.send(fleet.servers, self.lines, TIMEOUT_SECONDS)) != load.pushes * load.records_in_push:
            sys.exit("error: pushes were refused")
        fleet.wait_sealed()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--logmesh", type=Path, required=True, help="the binary of Logmesh")
    parser.add_argument("--baseline", type=Path, help="another binary of Logmesh")
    parser.add_argument("--victorialogs", type=Path, help="the binary of VictoriaLogs")
    parser.add_argument("--directory", type=Path, required=True, help="a directory on a disk, for temporary files")
    parser.add_argument("--runs", type=int, default=3, help="the runs of each measurement")
    parser.add_argument("--seconds", type=int, help="the duration of all loads")
    parser.add_argument("--scale", type=float, default=1, help="a factor for all rates and sizes")
    parser.add_argument("parts", nargs="*", help="some of pushes, copies, pool, peak, burst, healthy, slow, refresh")
    arguments = parser.parse_args()
    # An exit stops the systems and deletes their files.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    # The last records are sealed soon after they have been searched.
    Logmesh.settings["LOGMESH_STORE_SEAL_AFTER_QUIET"] = "5s"
    paths = {name: getattr(arguments, name.lower()) for name in (Logmesh.name, "baseline", VictoriaLogs.name)}
    programs = [Program(name, path.resolve(), arguments.directory.resolve()) for name, path in paths.items() if path]
    incident = Incident(generate_lines(programs[0].binary), arguments.scale, arguments.seconds)
    for part, title, measure in parts(incident):
        if part in (arguments.parts or [part]):
            # Only pushes to one node have a peer. With faults, a baseline can take minutes.
            able = [it for it in programs if it.name != VictoriaLogs.name or part == "pushes"]
            compare(title, able[:1] if part == "slow" else able, measure, arguments.runs)
    return 0


def parts(incident: Incident) -> Iterator[tuple[str, str, Callable[[Program], Figures]]]:
    for part, nodes in [("pushes", 1), ("copies", 3)]:
        for records, rate in [(1, 1500), (10, 10_000), (100, 36_000)]:
            title = f"a mesh of {nodes}, {rate * incident.scale:.0f} records a second, {records} a push"
            yield part, title, partial(incident.small, nodes, records, rate)
    yield "pool", f"three nodes, {3_000 * incident.scale:.0f} pushes of one record a second", incident.pool
    yield "peak", "the peak, each stream on one node", partial(incident.peak, is_balanced=False)
    yield "peak", "the peak behind a load balancer", partial(incident.peak, is_balanced=True)
    for rate in (120_000, 360_000):
        title = f"three nodes, {rate * incident.scale:.0f} records a second, 1000 a push"
        yield "burst", title, partial(incident.burst, rate)
    for part in ("healthy", "slow"):
        title = "a regular expression over all lines of six nodes"
        yield part, title, partial(incident.slow_host, has_faults=part == "slow")
    yield "refresh", "four charts over a week", incident.refresh


def compare(title: str, programs: list[Program], measure: Callable[[Program], Figures], runs: int) -> None:
    """Prints a column for each program, and the ratios of the first to the others."""
    results = [[list(measure(program)) for program in programs] for _ in range(runs)]
    print(f"\n| {title} | {programs[0].name} |" + "".join(f" {program.name} | ratio |" for program in programs[1:]))
    print("|---|" + "--:|" * (2 * len(programs) - 1))
    for row, (name, _) in enumerate(results[0][0]):
        ours, *others = (median(run[at][row][1] for run in results) for at in range(len(programs)))
        cells = (f" {other:.2f} | {ours / other:.2f} |" if other else " 0.00 | |" for other in others)
        print(f"| {name} | {ours:.2f} |{''.join(cells)}", flush=True)


def delays(outcomes: list[Outcome]) -> Figures:
    stored = [outcome.seconds_since_due * 1e3 for outcome in outcomes if outcome.is_stored]
    return ((f"{share} % of the pushes are stored within, ms", quantile(stored, share / 100)) for share in (50, 99))


def with_first(name: str, times: list[float]) -> Figures:
    yield from [(f"{name}, ms", median(times)), ("  its first run, ms", times[0])]


def quantile(values: Iterable[float], share: float) -> float:
    """Returns the value that this share of the values does not exceed, or NaN if there are none."""
    ordered = sorted(values) or [math.nan]
    return ordered[min(int(len(ordered) * share), len(ordered) - 1)]


def check(fleet: Fleet, stored: int) -> None:
    if (counted := fleet.ask(COUNT, ALL_SECONDS)[1]) != stored:
        sys.exit(f"error: {stored} records were acknowledged, but {counted} count")


def while_busy[T](work: Callable[[], T]) -> T:
    with ExitStack() as stack:
        with on_core(1):
            for _ in range(4):
                stack.callback(stack.enter_context(subprocess.Popen(["sh", "-c", "while :; do :; done"])).kill)
        return work()


def with_slow_reads[T](rules: Path, work: Callable[[], T]) -> T:
    """The node has mapped the file of rules, so it must keep its size."""
    with rules.open("r+b", buffering=0) as file:
        file.write(b"read 20 /")
        try:
            return work()
        finally:
            os.pwrite(file.fileno(), bytes(RULES_BYTES), 0)


def while_stalling[T](pid: int, work: Callable[[], T]) -> T:
    with ThreadPoolExecutor(1) as pool:
        working = pool.submit(work)
        while not working.done():
            for change, seconds in [(signal.SIGSTOP, 0.98), (signal.SIGCONT, 0.02)]:
                os.kill(pid, change)
                time.sleep(seconds)
        return working.result()


if __name__ == "__main__":
    sys.exit(main())
