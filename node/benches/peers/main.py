"""Compares one node of Logmesh with ClickHouse and VictoriaLogs, and prints a Markdown table.

Fails if answers differ or a system refuses a query, but not if a target is missed. Each file in kinds/ names a kind of
`logmesh generate` and has its queries; cases.py describes the keys. Needs Linux and Python 3.11.
"""

import argparse
import os
import signal
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from cases import read_kinds
from clickhouse import ClickHouse
from comparison import Comparison, Setup
from logmesh import Logmesh
from report import INDEXED, Report
from victorialogs import VictoriaLogs


def main() -> int:
    kinds = read_kinds()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--logmesh", type=Path, required=True, help="the binary of Logmesh")
    parser.add_argument("--victorialogs", type=Path, help="the binary of VictoriaLogs")
    parser.add_argument("--gb", type=float, default=1, help="the size of each kind of logs")
    parser.add_argument("--directory", type=Path, required=True, help="a directory on a disk, for temporary files")
    parser.add_argument("--no-tenfold", action="store_true", help="skip the run with ten times the data")
    parser.add_argument("kinds", nargs="*", help=f"some of {', '.join(kinds)} (default: all)")
    arguments = parser.parse_args()
    if unknown := set(arguments.kinds) - kinds.keys():
        parser.error(f"no queries for {', '.join(sorted(unknown))}; the kinds are {', '.join(kinds)}")
    for binary in filter(None, [arguments.logmesh, arguments.victorialogs]):
        if not os.access(binary, os.X_OK):
            parser.error(f"{binary} is not a program")
    victorialogs = arguments.victorialogs and arguments.victorialogs.resolve()
    setup = Setup(arguments.logmesh.resolve(), victorialogs, round(arguments.gb * 1e9), not arguments.no_tenfold)

    # An exit stops the systems and deletes their files.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    print(f"{setup.size / 1e6:,.0f} MB of each kind of logs, {len(os.sched_getaffinity(0))} cores\n")
    table = Report(versions(setup))
    for name in arguments.kinds or kinds:
        begun = time.monotonic()
        with TemporaryDirectory(prefix="peers-", dir=arguments.directory.resolve()) as directory:
            Comparison(setup, kinds[name], Path(directory), table).run()
        print(f"{name} took {time.monotonic() - begun:.0f} s", file=sys.stderr)
    table.finish()
    return 1 if table.problems else 0


def versions(setup: Setup) -> dict[str, str]:
    """Returns the columns of the table."""
    columns = {Logmesh.name: Logmesh.version(setup.logmesh)}
    if setup.victorialogs:
        columns[VictoriaLogs.name] = VictoriaLogs.version(setup.victorialogs)
    return columns | {ClickHouse.name: ClickHouse.version(), INDEXED: ""}


if __name__ == "__main__":
    sys.exit(main())
