"""Prints the measurements as a Markdown table, and judges them by the targets."""

import math
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

LOGMESH, INDEXED = "Logmesh", "ClickHouse, indexed"


@dataclass(frozen=True)
class Target:
    """Bounds for the ratio of a row. They are the minimum that must hold, and the aim."""

    name: str
    unit: str
    least: float
    aim: float | None = None
    # The amount by which Logmesh may exceed the minimum.
    slack: float = 0
    # Whether the inverse of the ratio must keep the bounds, too.
    is_mutual: bool = False

    def __str__(self) -> str:
        bounds = [bound for bound in (self.least, self.aim) if bound is not None]
        texts = [f"{1 / bound:.3g} to {bound:.3g}" if self.is_mutual else f"at most {bound:.3g}" for bound in bounds]
        if self.slack:
            texts[0] += f", plus {self.slack:g} {self.unit}"
        return "; aim: ".join(texts)


QUERY = Target("queries: none slower than the better peer, beyond 2 ms", "ms", 1, 0.5, slack=2)
STORE_TEXT = Target("CPU time to store text", "s", 1, 1 / 3)
STORE_JSON = Target("CPU time to store JSON", "s", 0.4, 1 / 3)
DISK = Target("disk", "MB", 1, 0.8)
SPELLING = Target("another spelling, against the first", "ms", 2, 1.1, is_mutual=True)
OPTIONAL_KEYS = Target("optional keys in any order, against fixed keys", "ms", 2, 1.1)
TENFOLD = Target("ten times the data", "ms", 11)
TENFOLD_ID = Target("ten times the data, an id", "ms", 4)
STORE_MEMORY_MB = 300
STORE_MEMORY = Target(f"peak memory while storing, against {STORE_MEMORY_MB} MB", "MB", 1, 200 / STORE_MEMORY_MB)
GROUPS_MIN = 5_000_000
GROUP_MEMORY = Target("peak memory while grouping 5 million values, against `query.memory_max`", "MB", 1)
TARGETS = [QUERY, STORE_TEXT, STORE_JSON, DISK, SPELLING, OPTIONAL_KEYS, TENFOLD, TENFOLD_ID]
TARGETS += [STORE_MEMORY, GROUP_MEMORY]
STORE_FILES = Target("CPU time to store", "s", 1, 0.5)
DISK_FILES = Target("disk", "MB", 1, 0.7)
WRAPPED = Target("text inside JSON, against the same text outside", "ms", 1.5, 1.1)
FILE_TARGETS = [QUERY, STORE_FILES, DISK_FILES, WRAPPED]
# The fifth allows for noise.
BASELINE_QUERY = Target("queries, against the baseline", "ms", 1.2, slack=2)
BASELINE_STORE = Target("CPU time to store, against the baseline", "s", 1.2)
BASELINE_DISK = Target("sealed records, against the baseline", "MB", 1.05)
BASELINE_TARGETS = [BASELINE_QUERY, BASELINE_STORE, BASELINE_DISK]


@dataclass(frozen=True)
class Row:
    kind: str
    name: str
    target: Target
    # The value of each system, in the unit of the target. Infinite if the system has refused.
    values: Mapping[str, float]
    held_out: bool
    # The value with which Logmesh is compared, if it is not that of the better peer.
    reference: float | None = None

    @property
    def is_compared(self) -> bool:
        return self.reference is not None or len(self.values) > 1

    @property
    def base(self) -> float:
        peers = [value for name, value in self.values.items() if name != LOGMESH]
        return min(peers) if self.reference is None else self.reference

    @property
    def ratio(self) -> float:
        ratio = self.values[LOGMESH] / self.base
        return ratio if 0 < ratio < math.inf else math.inf

    @property
    def judged_ratio(self) -> float:
        return max(self.ratio, 1 / self.ratio) if self.target.is_mutual else self.ratio

    @property
    def holds(self) -> bool:
        return self.judged_ratio <= self.target.least + self.target.slack / self.base

    @property
    def meets_aim(self) -> bool:
        return self.target.aim is not None and self.judged_ratio <= self.target.aim


class Report:
    """The table. Rows appear at once, except for those that were held out, which come last."""

    def __init__(self, versions: Mapping[str, str], targets: Sequence[Target] = TARGETS) -> None:
        self.systems, self.targets = list(versions), targets
        self.rows: list[Row] = []
        self.problems: list[str] = []
        # Sentences that follow the tables.
        self.notes: list[str] = []
        self.heads = [f"{name} {version}".strip() for name, version in versions.items()]
        print("The ratio is Logmesh's value divided by the better peer's, or by the value in brackets.\n")
        print(table_line("logs", "row", *self.heads, "ratio", "target", "verdict"))
        print(f"|---|---|{'--:|' * (len(self.heads) + 1)}---|---|", flush=True)

    def add(self, row: Row) -> None:
        self.rows.append(row)
        print(self.line(row), file=sys.stderr if row.held_out else sys.stdout, flush=True)

    def fail(self, problem: str) -> None:
        self.problems.append(problem)
        print(f"error: {problem}", file=sys.stderr, flush=True)

    def line(self, row: Row) -> str:
        cells = [amount(row.values[name], row.target.unit) if name in row.values else "" for name in self.systems]
        if row.reference is not None:
            cells[0] += f" (against {amount(row.reference, row.target.unit)})"
        if not row.is_compared:
            return table_line(row.kind, row.name, *cells, "", "", "")
        verdict = "aim" if row.meets_aim else "holds" if row.holds else "**misses**"
        return table_line(row.kind, row.name, *cells, f"{row.ratio:.2f}", str(row.target), verdict)

    def finish(self) -> None:
        """Prints the rows that were held out, the verdict for each target, and the errors."""
        held_out = [row for row in self.rows if row.held_out]
        if held_out:
            print(table_line("**held out**", "**chosen after the tuning**", *[""] * (len(self.systems) + 3)))
            print("\n".join(map(self.line, held_out)))
        print("\n" + table_line("target", "ratio", "rows", "hold", "meet the aim", "worst", "verdict"))
        print("|---|---|--:|--:|--:|--:|---|")
        compared = [row for row in self.rows if row.is_compared]
        for prefix, is_held_out in [("", False), ("held out: ", True)]:
            for target in self.targets:
                rows = [row for row in compared if row.target == target and row.held_out == is_held_out]
                if rows or not is_held_out:
                    print(table_line(prefix + target.name, *summary(target, rows)))
        if self.notes:
            print("\n" + "\n".join(f"- {note}" for note in self.notes))
        has_queries = any(row.target.unit == "ms" and len(row.values) > 1 for row in compared)
        success = "All answers agree." if has_queries else "No answers were compared."
        print("\n" + ("\n".join(f"- error: {problem}" for problem in self.problems) or success))


def summary(target: Target, rows: list[Row]) -> list[str]:
    if not rows:
        return [str(target), "0", "", "", "", "not run"]
    holding, aimed = sum(row.holds for row in rows), sum(row.meets_aim for row in rows)
    kinds = len({row.kind for row in rows})
    return [
        str(target),
        f"{len(rows)} in {kinds} kind{'s' * (kinds > 1)}",
        str(holding),
        str(aimed) if target.aim else "",
        f"{max(rows, key=lambda row: row.judged_ratio).ratio:.2f}",
        "aim" if aimed == len(rows) else "holds" if holding == len(rows) else "**misses**",
    ]


def amount(value: float, unit: str) -> str:
    return f"{value:,.{1 if value < 20 else 0}f} {unit}" if math.isfinite(value) else "refused"


def table_line(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"
