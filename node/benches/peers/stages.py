"""Times the questions of stages.toml on the logs of 3,000 pods, through the route and the command.

Fails if a system refuses a question or returns another number of rows, but not if a target is missed.
"""

import argparse
import json
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable
from contextlib import ExitStack, closing
from copy import copy
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from urllib.parse import urlencode

from logmesh import Logmesh
from pods import DAY, MILLIONS_PER_DAY, Cluster
from report import Report, Row, Target
from system import Server
from timing import RUNS
from victorialogs import VictoriaLogs

TARGETS = {
    "logql": Target("one measure, against its LogQL", "ms", 1.1, 1, slack=5),
    "measures": Target("five measures of two fields, against one", "ms", 2, 1.3),
    "lookup": Target("a lookup in 100,000 rows, against none", "ms", 1.5, 1.1),
    "victorialogs": Target("against VictoriaLogs", "ms", 1, 0.5, slack=5),
    "growth": Target("against a tenth of the records", "ms", 12, slack=20),
    "command": Target("the command, against the route", "ms", 1.1, slack=30),
    "memory": Target("peak memory for millions of groups, against 1 GB", "MB", 1),
}
MANY_GROUPS = "* | stats count() as n, max(duration_ms) by trace_id | stats count(), sum(n)"
GROUPS_MILLIONS = 5.2

type Run = Callable[[], int]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--logmesh", type=Path, required=True, help="the binary of Logmesh")
    parser.add_argument("--victorialogs", type=Path, help="the binary of VictoriaLogs")
    parser.add_argument("--directory", type=Path, required=True, help="a directory on a disk, for temporary files")
    parser.add_argument("--keep", type=Path, help="keep the stores here, and go on with them within a day")
    parser.add_argument("--millions", type=float, default=30, help="millions of records at a billion a day")
    arguments = parser.parse_args()
    binary, peer = arguments.logmesh.resolve(), arguments.victorialogs
    versions = {Logmesh.name: Logmesh.version(binary)}
    versions |= {VictoriaLogs.name: VictoriaLogs.version(peer)} if peer else {}
    table = Report(versions, list(TARGETS.values()))
    with TemporaryDirectory(prefix="stages-", dir=arguments.directory) as temporary, ExitStack() as stack:
        stores: list[tuple[Server, Cluster]] = []
        kinds: list[tuple[type[Logmesh | VictoriaLogs], Path, float]] = [
            (Logmesh, binary, arguments.millions / 10),
            (Logmesh, binary, arguments.millions),
        ]
        kinds += [(VictoriaLogs, peer.resolve(), arguments.millions)] if peer else []
        for kind, path, millions in kinds:
            directory = (arguments.keep or Path(temporary)) / f"busy-{millions:g}M"
            logs = Cluster(directory, millions, millions / MILLIONS_PER_DAY * DAY)
            with closing(kind(path, directory / kind.name)) as system:
                logs.store(binary, system)
                system.stop()
            stores.append((stack.enter_context(closing(kind(path, directory / kind.name))), logs))
        teams = Path(temporary) / "teams.csv"
        teams.write_text("user,team\n" + "".join(f"user-{at},team-{at % 50}\n" for at in range(100_000)))
        for node, logs in stores[:2]:
            node.settle_fully()
            logs.choose_values(node)
            command(binary, node, "table", "save", "teams", str(teams))
        compare(binary, stores, table)
    table.finish()
    return 1 if table.problems else 0


def compare(binary: Path, stores: list[tuple[Server, Cluster]], table: Report) -> None:
    (small, few), (node, logs), *peers = stores
    for key, cases in tomllib.loads(Path(__file__).with_suffix(".toml").read_text()).items():
        for case in cases:
            question, name = case["question"], f"`{case['question']}`"
            runs: list[Run] = [partial(ask, node, logs, question), partial(ask, small, few, question)]
            if key == "logql":
                runs.append(partial(ask_in_logql, node, logs, case["other"]))
            elif key != "victorialogs":
                runs.append(partial(ask, node, logs, case["other"]))
            elif peers:
                runs.append(partial(ask_in_logsql, peers[0][0], logs, case["other"]))
            (ours, rows), (tenth, _), *others = timed(runs)
            for theirs, their_rows in others:
                table.add(Row(key, name, TARGETS[key], {Logmesh.name: ours}, False, theirs))
                if abs(rows - their_rows) > (key == "logql"):
                    table.fail(f"{question}: {rows} rows against {their_rows}")
            table.add(Row("growth", name, TARGETS["growth"], {Logmesh.name: ours}, False, tenth))
    # The command cannot turn the cache off, so it gets a question that is never cached.
    question = "* | sort -duration_ms | head 10000 | table time, user, duration_ms"
    for system, size in stores[:2]:
        period = ["--from", f"{size.start}000000000", "--to", f"{size.end}000000000", "--output", "csv"]
        printed = partial(command, binary, system, "query", question, *period)
        (route, _), (ours, _) = timed([partial(ask, system, size, question), printed])
        table.add(Row(size.directory.name, "10,000 rows", TARGETS["command"], {Logmesh.name: ours}, False, route))
    measure_memory(node, logs, table)


def measure_memory(node: Server, logs: Cluster, table: Report) -> None:
    """Groups the first records by their ids, which all differ."""
    first = copy(logs)
    first.end = min(logs.end, logs.start + round(GROUPS_MILLIONS / MILLIONS_PER_DAY * DAY))
    node.reset_peak()
    seconds, _, body = node.get(path_of(first, MANY_GROUPS))
    name = f"{json.loads(body)['rows'][0][0]:,} groups in {seconds:.0f} s"
    table.add(Row("memory", name, TARGETS["memory"], {Logmesh.name: node.peak_bytes() / 1e6}, False, 1000))


def timed(runs: list[Run]) -> list[tuple[float, int]]:
    """Runs all in turns. Returns the median milliseconds of each, and its rows."""
    samples: list[list[tuple[float, int]]] = [[] for _ in runs]
    for _ in range(RUNS):
        for run, taken in zip(runs, samples, strict=True):
            begun, rows = time.perf_counter(), run()
            taken.append(((time.perf_counter() - begun) * 1e3, rows))
    return [(median(milliseconds for milliseconds, _ in taken), taken[0][1]) for taken in samples]


def path_of(logs: Cluster, question: str) -> str:
    return f"/logmesh/v1/question?{urlencode({'question': logs.fill(question), 'start': logs.start, 'end': logs.end})}"


def ask(node: Server, logs: Cluster, question: str) -> int:
    return len(json.loads(node.get(path_of(logs, question) + "&strict=true")[2])["rows"])


def ask_in_logql(node: Server, logs: Cluster, query: str) -> int:
    path = f"/loki/api/v1/query?{urlencode({'query': logs.fill(query), 'time': logs.end})}"
    return len(json.loads(node.get(path)[2])["data"]["result"])


def ask_in_logsql(peer: Server, logs: Cluster, query: str) -> int:
    parameters = {"query": logs.fill(query), "start": logs.start, "end": logs.end}
    return len(peer.get(f"/select/logsql/query?{urlencode(parameters)}")[2].splitlines())


def command(binary: Path, node: Server, *words: str) -> int:
    printed = subprocess.run([binary, *words, "--node", node.push_url], check=True, capture_output=True)
    return len(printed.stdout.splitlines())


if __name__ == "__main__":
    sys.exit(main())
