"""Compares one node of Logmesh with ClickHouse and VictoriaLogs, and prints a Markdown table.

Fails if answers differ or a system refuses a query, but not if a target is missed. Each file in kinds/ names a kind of
`logmesh generate` and has its queries; cases.py describes the keys. With --logs, the logs are files instead.
Needs Linux and Python 3.14.
"""

import argparse
import fcntl
import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import baseline
from cases import read_kinds
from clickhouse import ClickHouse
from comparison import Comparison, Setup
from file_comparison import FileComparison, Options, wrapping_rows
from files import Unusable
from logmesh import Logmesh
from questions import read_collection
from report import BASELINE_TARGETS, FILE_TARGETS, INDEXED, Report
from system import Refused
from timing import RUNS
from victorialogs import VictoriaLogs

FILE_ARGUMENTS = ["questions", "match", "runs", "alone", "keep", "store_again"]


def main() -> int:
    parser = make_parser()
    arguments = parser.parse_args()
    for binary in filter(None, [arguments.logmesh, arguments.victorialogs, arguments.baseline]):
        if not os.access(binary, os.X_OK):
            parser.error(f"{binary} is not a program")
    if arguments.logs and (arguments.kinds or arguments.baseline):
        parser.error("kinds and --baseline need generated logs, not --logs")
    for name in FILE_ARGUMENTS:
        if not arguments.logs and getattr(arguments, name) != parser.get_default(name):
            parser.error(f"--{name.replace('_', '-')} needs --logs")
    if arguments.runs < 1:
        parser.error("--runs must be at least 1")
    victorialogs = arguments.victorialogs and arguments.victorialogs.resolve()
    setup = Setup(arguments.logmesh.resolve(), victorialogs, round(arguments.gb * 1e9), not arguments.no_tenfold)

    # An exit stops the systems and deletes their files.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        table = compare_files(setup, arguments) if arguments.logs else compare_kinds(setup, arguments)
    except Unusable as error:
        parser.exit(2, f"error: {error}\n")
    table.finish()
    return 1 if table.problems else 0


def make_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--logmesh", type=Path, required=True, help="the binary of Logmesh")
    parser.add_argument("--victorialogs", type=Path, help="the binary of VictoriaLogs")
    parser.add_argument("--directory", type=Path, required=True, help="a directory on a disk, for temporary files")
    generated = parser.add_argument_group("generated logs")
    generated.add_argument("--gb", type=float, default=1, help="the size of each kind of logs")
    generated.add_argument("--no-tenfold", action="store_true", help="skip the run with ten times the data")
    generated.add_argument("--baseline", type=Path, help="another binary of Logmesh, which replaces the peers")
    generated.add_argument("kinds", nargs="*", help=f"some of {', '.join(read_kinds())} (default: all)")
    files = parser.add_argument_group("log files")
    files.add_argument("--logs", type=Path, action="append", help="a directory of log files; can be repeated")
    files.add_argument("--questions", type=Path, help="the file of questions (default: LOGS.questions.toml)")
    files.add_argument("--match", default="", help="ask only the questions whose names contain this text")
    files.add_argument("--runs", type=int, default=RUNS, help=f"the runs of each question (default: {RUNS})")
    files.add_argument("--alone", action="store_true", help="run only Logmesh")
    files.add_argument("--keep", type=Path, help="keep the stored logs in this directory, and use those that it has")
    files.add_argument("--store-again", action="store_true", help="replace the kept data of Logmesh")
    return parser


def compare_kinds(setup: Setup, arguments: argparse.Namespace) -> Report:
    kinds = read_kinds()
    if unknown := set(arguments.kinds) - kinds.keys():
        raise Unusable(f"no queries for {', '.join(sorted(unknown))}; the kinds are {', '.join(kinds)}")
    print(f"{setup.size / 1e6:,.0f} MB of each kind of logs, {len(os.sched_getaffinity(0))} cores\n")
    if arguments.baseline:
        table = Report({Logmesh.name: "", baseline.Baseline.name: ""}, BASELINE_TARGETS)
    else:
        table = Report(versions(setup) | {INDEXED: ""})
    for name in arguments.kinds or kinds:
        with working_directory(name, arguments) as directory:
            comparison = Comparison(setup, kinds[name], directory, table)
            if arguments.baseline:
                baseline.compare(comparison, arguments.baseline.resolve())
            else:
                comparison.run()
    return table


def compare_files(setup: Setup, arguments: argparse.Namespace) -> Report:
    collections = [read_collection(directory, arguments.questions) for directory in arguments.logs]
    options = Options(arguments.alone, arguments.store_again, arguments.match, arguments.runs)
    print(f"{len(os.sched_getaffinity(0))} cores\n")
    table = Report({Logmesh.name: Logmesh.version(setup.logmesh)} if options.alone else versions(setup), FILE_TARGETS)
    for collection in collections:
        with working_directory(collection.kind.name, arguments) as directory:
            comparison = FileComparison(setup, options, collection, directory)
            table.notes.append(comparison.description())
            try:
                comparison.run(table)
            except Refused as error:
                table.fail(f"{collection.kind.name} was not stored: {error}")
    for collection in collections:
        for row in wrapping_rows(collection, table.rows):
            table.add(row)
    return table


@contextmanager
def working_directory(name: str, arguments: argparse.Namespace) -> Iterator[Path]:
    """Provides the directory for one kind or collection, and prints how long it was used."""
    begun = time.monotonic()
    with TemporaryDirectory(prefix="peers-", dir=arguments.directory.resolve()) as directory:
        parent = arguments.keep.resolve() if arguments.keep else Path(directory)
        parent.mkdir(parents=True, exist_ok=True)
        with (parent / f".{name}.lock").open("w") as lock:
            # A second run with the same kept data waits.
            fcntl.flock(lock, fcntl.LOCK_EX)
            (parent / name).mkdir(exist_ok=True)
            yield parent / name
    print(f"{name} took {time.monotonic() - begun:.0f} s", file=sys.stderr)


def versions(setup: Setup) -> dict[str, str]:
    """Returns the columns of the table."""
    columns = {Logmesh.name: Logmesh.version(setup.logmesh)}
    if setup.victorialogs:
        columns[VictoriaLogs.name] = VictoriaLogs.version(setup.victorialogs)
    return columns | {ClickHouse.name: ClickHouse.version()}


if __name__ == "__main__":
    sys.exit(main())
