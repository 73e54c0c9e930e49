"""Stores the logs of 3,000 pods in one node and in its peers, and asks the questions of pods.toml, warm and cold.

The logs are streamed, so that their size is limited only by the stores. Fails if answers differ, but not if a target is
missed. Needs Linux and Python 3.14.
"""

import argparse
import json
import math
import os
import shutil
import signal
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from unittest.mock import patch
from urllib.parse import urlencode

from answers import difference
from baseline import Baseline
from cases import Query, as_list
from logmesh import Logmesh
from logs import HOUR, Logs, generate
from members import Members
from pods_clickhouse import PodsClickHouse
from publish import publish
from report import Report, Row, Target
from system import Server, System
from timing import RUNS, Timing, measure, measure_in_turns
from typed import Typed
from victorialogs import VictoriaLogs

TARGETS = {
    "indexed": Target("counts by labels, listings and charts", "ms", 1, 0.5, slack=5),
    "counts": Target("counts and charts of words, or of the values of one field", "ms", 1, 0.5, slack=5),
    "ids": Target("an id, anywhere in a line", "ms", 1, 0.5, slack=5),
    "reading": Target("the lines of one pod or service", "ms", 1.2, 0.5, slack=5),
    "scans": Target("phrases, percentiles and top lists, against VictoriaLogs", "ms", 1, 0.5, slack=5),
    "cpu": Target("CPU time to store", "s", 0.5, 0.3),
    "disk": Target("disk", "MB", 0.85, 0.7),
    "growth": Target("against a tenth of the records", "ms", 12, slack=20),
    "mesh": Target("CPU time of all members, against one node", "ms", 2, slack=20),
    "reads": Target("reads of a cold question, against 500", "reads", 1),
    "slow": Target("cold with 1 ms added to each read, against cold", "ms", 2, slack=50),
    "words": Target("words with their translation, against LogQL", "ms", 1.3, slack=10),
    "memory": Target("peak memory, against 2 GB", "MB", 1),
}
# The bounds that differ for the quiet month.
QUIET_TARGETS = {
    "reading": replace(TARGETS["reading"], name="the lines of one pod or service in a month", least=1.7),
    "cpu": replace(TARGETS["cpu"], name="CPU time to store a month", least=0.7),
}
READS_MAX = 500
MEMORY_MB = 2000
DAY = 24 * HOUR
MILLIONS_PER_DAY = 1000
LINE_BYTES = 230
# The logs are sent in slices of at most this size. SIGTERM waits for the end of a slice. After any other
# interruption, the last slices are sent again, so that the store has duplicates.
SLICE_BYTES = 500_000_000
FREE_BYTES_MIN = 10_000_000_000
# One pod of this service has 0.04 % of the lines.
SERVICE = "refund-api"


class Cluster(Logs):
    """Logs that end at a full hour, and the directory of their stores."""

    def __init__(self, directory: Path, millions: float, seconds: float, senders: int = 1) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory, self.size = directory, round(millions * 1e6 * LINE_BYTES)
        self.step, self.targets = (HOUR, TARGETS | QUIET_TARGETS) if seconds > DAY else (60, TARGETS)
        self.end, self.senders = self.kept("end", int(time.time()) // HOUR * HOUR), self.kept("senders", senders)
        self.start = self.end - math.ceil(seconds / self.step) * self.step
        self.values = {"all": '{job="generate"}', "span": f"{self.end - self.start}s", "step": f"{self.step}s"}
        self.values["seconds"] = str(self.step)

    def kept(self, name: str, value: int) -> int:
        """Returns the value of the first run, so that a later one continues with the same slices."""
        if not (self.directory / name).exists():
            (self.directory / name).write_text(str(value))
        return int((self.directory / name).read_text())

    def store(self, binary: Path, system: Server) -> tuple[float, int]:
        """Sends the slices that a system lacks. Returns its CPU seconds and its peak of memory, for all slices."""
        progress, count = self.directory / f"{system.name}.json", math.ceil(self.size / SLICE_BYTES / self.senders)
        sent, seconds, peak = json.loads(progress.read_text()) if progress.exists() else (0, 0, 0)
        total = count * self.senders
        borders = [self.start + (self.end - self.start) * at // total for at in range(total + 1)]

        def send(at: int) -> None:
            # Seeds that differ by a multiple of 65,536 have the same hosts.
            options = ["--seed", str(at << 16), "--clients", "1", "--to", system.push_url]
            generate(binary, "cluster", self.size // total, range(borders[at], borders[at + 1]), *options)

        def save(done: int) -> tuple[float, int]:
            costs = seconds + system.cpu_seconds(), max(peak, system.peak_bytes())
            progress.write_text(json.dumps([done, *costs]))
            return costs

        for at in range(sent, count):
            if shutil.disk_usage(self.directory).free < FREE_BYTES_MIN:
                sys.exit(f"error: the disk is nearly full; {system.name} has {at} of {count} slices")
            system.catch_up()
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
            try:
                with ThreadPoolExecutor(self.senders) as senders:
                    list(senders.map(send, range(at, total, count)))
                save(at + 1)
            finally:
                signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
        system.settle_fully()
        return save(count) if sent < count else (seconds, peak)

    def choose_values(self, node: Server) -> None:
        """Takes the pod and the id of the questions from a line in the middle."""
        middle = (self.start + self.end) // 2
        parameters = {"query": f'{{service_name="{SERVICE}"}}', "start": middle - self.step, "end": middle, "limit": 1}
        [found] = json.loads(node.get(f"/loki/api/v1/query_range?{urlencode(parameters)}")[2])["data"]["result"]
        trace = json.loads(found["values"][0][1])["trace_id"]
        self.values |= {"service": SERVICE, "pod": found["stream"]["pod"], "id": trace}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--logmesh", type=Path, required=True, help="the binary of Logmesh")
    parser.add_argument("--victorialogs", type=Path, help="the binary of VictoriaLogs")
    parser.add_argument("--clickhouse", action="store_true", help="also ask ClickHouse, from the package chdb")
    parser.add_argument("--warm", action="store_true", help="leave out the cold runs and the smaller store")
    parser.add_argument("--baseline", type=Path, help="another binary of Logmesh, as a further peer")
    parser.add_argument("--directory", type=Path, required=True, help="a directory on a disk, for temporary files")
    parser.add_argument("--keep", type=Path, help="keep the stores here, and go on with them within a day")
    parser.add_argument("--busy", type=float, default=100, help="millions of records at a billion a day, or 0")
    parser.add_argument("--quiet", type=float, default=6, help="millions of records in 29 days, or 0")
    parser.add_argument("--mesh", type=float, default=30, help="millions of busy records for a mesh, or 0")
    parser.add_argument("--members", type=int, default=3, help="the size of this mesh, which keeps three copies")
    parser.add_argument("--senders", type=int, default=1, help="parts of the time that one node gets at once")
    parser.add_argument("--set", action="append", default=[], metavar="VARIABLE=VALUE", help="a setting of Logmesh")
    parser.add_argument("--publish", action="store_true", help="write the tables and a plot into the manual")
    arguments = parser.parse_args()
    if arguments.publish and (arguments.baseline or arguments.clickhouse or not arguments.victorialogs):
        parser.error("--publish needs VictoriaLogs as the only peer")
    if arguments.publish and (arguments.set or arguments.senders != 1):
        parser.error("--publish needs the default settings and one sender")
    if arguments.senders < 1 or not all("=" in setting for setting in arguments.set):
        parser.error("--senders needs a positive number, and --set a pair such as LOGMESH_MEMORY=2GB")
    Logmesh.settings.update(setting.split("=", 1) for setting in arguments.set)
    # An exit stops the systems and deletes their files.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    kinds: list[type[Logmesh | VictoriaLogs]] = [Logmesh, VictoriaLogs, Baseline]
    binaries = {kind: path.resolve() for kind in kinds if (path := getattr(arguments, kind.name.lower()))}
    versions = {kind.name: kind.version(binary) for kind, binary in binaries.items()}
    versions |= {PodsClickHouse.name: PodsClickHouse.version()} if arguments.clickhouse else {}
    table = Report(versions, [*TARGETS.values(), *QUIET_TARGETS.values()])
    for name, seconds in [("busy", arguments.busy / MILLIONS_PER_DAY * DAY), ("quiet", 29 * DAY)]:
        if millions := getattr(arguments, name):
            with TemporaryDirectory(prefix="cluster-", dir=arguments.directory) as temporary:
                directory = (arguments.keep or Path(temporary)) / f"{name}-{millions:g}M"
                logs = Cluster(directory, millions, seconds, arguments.senders)
                starts: dict[str, Callable[[], Server]] = {
                    kind.name: partial(kind, binary, logs.directory / kind.name) for kind, binary in binaries.items()
                }
                compare(binaries[Logmesh], logs, starts, table)
                if not arguments.warm:
                    compare_cold(logs, starts, table)
                if name == "busy" and not arguments.warm:
                    tenth = Cluster(directory.with_name(f"busy-{millions / 10:g}M"), millions / 10, seconds / 10)
                    compare_growth(binaries[Logmesh], tenth, logs, table)
    if millions := arguments.mesh:
        with TemporaryDirectory(prefix="cluster-", dir=arguments.directory) as temporary:
            directory = (arguments.keep or Path(temporary)) / f"busy-{millions:g}M"
            logs = Cluster(directory, millions, millions / MILLIONS_PER_DAY * DAY)
            compare_mesh(binaries[Logmesh], logs, arguments.members, table)
    table.finish()
    if arguments.publish and not table.problems:
        sizes = [f"--{name} {getattr(arguments, name):g}" for name in ("busy", "quiet", "mesh")]
        publish(table, " ".join([*sizes, "--publish"]))
    return 1 if table.problems else 0


def compare(binary: Path, logs: Cluster, starts: dict[str, Callable[[], Server]], table: Report) -> None:
    cpu, disk = {}, {}
    for name, start in starts.items():
        with closing(start()) as system:
            cpu[name], peak_bytes = logs.store(binary, system)
            if name == Logmesh.name:
                add_peak(table, logs, "storing", peak_bytes)
            system.stop()
            disk[name] = Server.disk_bytes(system) / 1e6
    for key, values in [("cpu", cpu), ("disk", disk)]:
        table.add(Row(logs.directory.name, TARGETS[key].name, logs.targets[key], values, False))
    with ExitStack() as stack:
        node, *peers = (stack.enter_context(closing(start())) for start in starts.values())
        assert isinstance(node, Logmesh)
        systems: list[System] = [node, *peers]
        node.settle_fully()
        logs.choose_values(node)
        if PodsClickHouse.name in table.systems:
            clickhouse = stack.enter_context(closing(PodsClickHouse(logs.directory / PodsClickHouse.name)))
            clickhouse.copy(binary, node, logs, logs.directory / "export")
            table.notes.append(f"{logs.directory.name}: ClickHouse takes {clickhouse.disk_bytes() / 1e6:,.0f} MB.")
            systems.append(clickhouse)
            node.reset_peak()
        for target, query in questions_about(logs):
            asked = {system: texts for system in systems if (texts := spellings(system, query))}
            timings = measure_in_turns(asked, logs, query, RUNS)
            add_row(table, logs.directory.name, target, query, timings)
            if query.words:
                compare_words(node, logs, query, table)
        add_peak(table, logs, "asking", node.peak_bytes())


def compare_cold(logs: Cluster, starts: dict[str, Callable[[], Server]], table: Report) -> None:
    library, source = logs.directory.resolve() / "slow_reads.so", Path(__file__).with_name("slow_reads.c")
    subprocess.run(["cc", "-std=gnu2x", "-shared", "-fPIC", "-Wall", "-Werror", "-o", library, source], check=True)
    for target, query in questions_about(logs):
        timings = {name: ask_cold(start, logs, query, table) for name, start in starts.items()}
        add_row(table, f"{logs.directory.name}, cold", target, query, timings)
        with patch.dict(os.environ, LD_PRELOAD=str(library)):
            slow = ask_cold(starts[Logmesh.name], logs, replace(query, takes_few_reads=False), table)
        kind, values = f"{logs.directory.name}, slow reads", {Logmesh.name: slow.milliseconds}
        table.add(Row(kind, query.name, TARGETS["slow"], values, query.held_out, timings[Logmesh.name].milliseconds))


def add_peak(table: Report, logs: Cluster, work: str, peak_bytes: int) -> None:
    values = {Logmesh.name: peak_bytes / 1e6}
    table.add(Row(logs.directory.name, f"peak memory while {work}", TARGETS["memory"], values, False, MEMORY_MB))


def compare_words(node: Logmesh, logs: Cluster, query: Query, table: Report) -> None:
    """A lasting query for lines is translated only once, so that its translation does not count."""
    runs = [Typed(node, logs).ask(query) for _ in range(RUNS)]
    timings = {"words": Timing(1e3 * median(seconds for seconds, _ in runs), answers={query.words: runs[0][1]})}
    if query.returns_lines:
        parameters = {"words": logs.fill(query.words), "start": logs.start, "end": logs.end, "lasting": "true"}
        lasting = json.loads(node.get(f"/logmesh/v1/words?{urlencode(parameters)}")[2])["query"]
        timings["lasting words"] = measure(node, logs, query, lasting.replace("$", "$$"))
    written = measure(node, logs, query, query.logql)
    for name, timing in timings.items():
        kind, values = f"{logs.directory.name}, {name}", {node.name: timing.milliseconds}
        table.add(Row(kind, query.name, TARGETS["words"], values, query.held_out, written.milliseconds))
        check_answers(table, kind, query, {node.name: written, name: timing})


def compare_growth(binary: Path, tenth: Cluster, logs: Cluster, table: Report) -> None:
    with closing(Logmesh(binary, tenth.directory / Logmesh.name)) as small:
        tenth.store(binary, small)
        small.stop()
    with ExitStack() as stack:
        nodes = {it: stack.enter_context(closing(Logmesh(binary, it.directory / Logmesh.name))) for it in (tenth, logs)}
        for size, node in nodes.items():
            node.settle_fully()
            size.choose_values(node)
        for _, query in questions_about(logs):
            few, many = (measure(node, size, query, query.logql) for size, node in nodes.items())
            kind = f"{logs.directory.name}, against {tenth.directory.name}"
            values = {Logmesh.name: many.milliseconds}
            table.add(Row(kind, query.name, TARGETS["growth"], values, query.held_out, few.milliseconds))
            # The answers differ with the logs, so each is checked only for a refusal.
            for timing in (few, many):
                check_answers(table, kind, query, {Logmesh.name: timing})


def compare_mesh(binary: Path, logs: Cluster, count: int, table: Report) -> None:
    """Also measures the first run of each question, because a coordinator remembers which entries it has compared."""
    start_one = partial(Logmesh, binary, logs.directory / Logmesh.name)
    start_mesh = partial(Members, binary, logs.directory, count)
    for start in (start_one, start_mesh):
        with closing(start()) as system:
            logs.store(binary, system)
            system.stop()
    for state in (f"{count} members", "one dead"):
        with closing(start_one()) as one, closing(start_mesh()) as mesh:
            mesh.settle_fully()
            logs.choose_values(one)
            logs.choose_values(mesh)
            if state == "one dead":
                mesh.kill_one()
            for (_, query), (name, runs) in product(questions_about(logs), [(f"{state}, first", 1), (state, RUNS)]):
                timings = measure_in_turns({one: [query.logql], mesh: [query.logql]}, logs, query, runs)
                alone, together = (timings[system.name].cpu_milliseconds for system in (one, mesh))
                values = {Logmesh.name: together, "one node": alone}
                table.add(Row(name, query.name, TARGETS["mesh"], values, query.held_out, alone))
                check_answers(table, name, query, timings)


def questions_about(logs: Cluster) -> list[tuple[Target, Query]]:
    listed = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
    questions = [(logs.targets[key], Query(**query)) for key, queries in listed.items() for query in queries]
    return [(target, replace(query, step=query.step * logs.step)) for target, query in questions]


def ask_cold(start: Callable[[], Server], logs: Cluster, query: Query, table: Report) -> Timing:
    """Asks once, after a start and with the files dropped from the page cache."""
    with closing(start()) as system:
        system.settle()
        os.sync()
        system.drop_cached_files()
        [text] = spellings(system, query)
        seconds, answer = system.ask(logs, query, text)
        if query.takes_few_reads and type(system) is Logmesh:
            values = {system.name: system.last_reads}
            table.add(Row(f"{logs.directory.name}, cold", query.name, TARGETS["reads"], values, False, READS_MAX))
        return Timing(seconds * 1e3, answers={text: answer})


def spellings(system: System, query: Query) -> list[str]:
    if isinstance(system, PodsClickHouse):
        return as_list(query.clickhouse)
    return as_list(query.logql if isinstance(system, Logmesh) else query.victorialogs)


def add_row(table: Report, kind: str, target: Target, query: Query, timings: dict[str, Timing]) -> None:
    table.add(Row(kind, query.name, target, {name: it.milliseconds for name, it in timings.items()}, query.held_out))
    check_answers(table, kind, query, timings)


def check_answers(table: Report, kind: str, query: Query, timings: dict[str, Timing]) -> None:
    for name, timing in timings.items():
        ours = timings[Logmesh.name].answer or {}
        differences = [difference(query, text, ours, theirs) for text, theirs in timing.answers.items()]
        for problem in filter(None, [*timing.errors, *differences]):
            table.fail(f"{kind}, {query.name}, {name}: {problem}")


if __name__ == "__main__":
    sys.exit(main())
