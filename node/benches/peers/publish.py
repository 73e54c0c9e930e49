"""Writes the results of pods.py into the manual, as a page and a plot."""

import math
import os
import re
from html import escape
from pathlib import Path

from report import LOGMESH, Report, Row, amount, table_line

DEPLOY = Path(__file__).parents[3] / "deploy"
PAGE, PICTURE = DEPLOY / "manual/evidence/pods-figures.md", DEPLOY / "pictures/pods.svg"
HEAD = """# Figures for 3,000 pods

`make bench-cluster VICTORIALOGS=FILE ARGS="{arguments}"` writes this page from one run.
[Thousands of streams](performance.md#thousands-of-streams) explains the logs and the method.

- Machine: {machine}
- Systems: {systems}

The ratio is Logmesh's value divided by the other one, so lower is better. A row that misses its target is bold.
Questions with † were chosen after the tuning.
"""
# The positions in the plot: the ratio 1, the distance between powers of ten, the first row, and the height of a row.
MIDDLE, DECADE, TOP, ROW_HEIGHT = 580, 110, 64, 26
RATIO_MIN, RATIO_MAX = 0.01, 10
COLOURS = ["#3350e0", "#d4820a"]


def publish(report: Report, arguments: str) -> None:
    found = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    machine = f"{os.cpu_count()} cores of {found[1] if found else 'an unknown processor'}"
    head = HEAD.format(arguments=arguments, machine=machine, systems="; ".join(report.heads))
    PAGE.write_text(head + tables(report))
    PICTURE.write_text(plot([row for row in report.rows if row.target.unit == "ms" and "VictoriaLogs" in row.values]))


def tables(report: Report) -> str:
    lines = []
    for kind in dict.fromkeys(row.kind for row in report.rows):
        lines += ["", f"## {kind}", "", table_line("row", LOGMESH, "against", "ratio", "target")]
        lines += ["|---|--:|--:|--:|---|", *(line(row) for row in report.rows if row.kind == kind)]
    return "\n".join(lines) + "\n"


def line(row: Row) -> str:
    name, own = row.name + " †" * row.held_out, amount(row.values[LOGMESH], row.target.unit)
    if not row.is_compared:
        return table_line(name, own, "", "", "")
    ratio = f"{row.ratio:.2f}" if row.holds else f"**{row.ratio:.2f}**"
    return table_line(name, own, amount(row.base, row.target.unit), ratio, str(row.target).split(";")[0])


def plot(rows: list[Row]) -> str:
    """Draws a bar for each warm question and each size of logs."""
    rows = [row for row in rows if "," not in row.kind]
    kinds, names = list(dict.fromkeys(row.kind for row in rows)), list(dict.fromkeys(row.name for row in rows))
    bottom, width = TOP + ROW_HEIGHT * len(names), MIDDLE + DECADE + 30
    font = 'font-family="sans-serif" font-size="13" fill="#1f2328"'
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{bottom + 32}" {font}>',
        f'<rect width="{width}" height="{bottom + 32}" fill="#fff"/>',
        '<text x="16" y="24" font-weight="bold">Time of Logmesh ÷ time of VictoriaLogs; left is faster</text>',
    ]
    for ratio in (RATIO_MIN, 0.1, 1, RATIO_MAX):
        x, colour = position(ratio), "#57606a" if ratio == 1 else "#d8dee4"
        parts.append(f'<path d="M{x} {TOP - 6}V{bottom}" stroke="{colour}"/>')
        parts.append(f'<text x="{x}" y="{bottom + 18}" text-anchor="middle">{ratio:g}</text>')
    for at, kind in enumerate(kinds):
        parts.append(f'<rect x="{16 + 130 * at}" y="36" width="10" height="10" fill="{COLOURS[at]}"/>')
        parts.append(f'<text x="{32 + 130 * at}" y="46">{escape(kind)}</text>')
    for at, name in enumerate(names):
        parts.append(f'<text x="16" y="{TOP + ROW_HEIGHT * at + 14}">{escape(name)}</text>')
    for row in rows:
        x, at = position(row.ratio), kinds.index(row.kind)
        box = f'x="{min(x, MIDDLE)}" y="{TOP + ROW_HEIGHT * names.index(row.name) + 10 * at}"'
        parts.append(f'<rect {box} width="{max(abs(x - MIDDLE), 1)}" height="9" fill="{COLOURS[at]}"/>')
    return "\n".join([*parts, "</svg>\n"])


def position(ratio: float) -> int:
    """A bar ends at the edge of the plot."""
    return MIDDLE + round(DECADE * math.log10(min(max(ratio, RATIO_MIN), RATIO_MAX)))
