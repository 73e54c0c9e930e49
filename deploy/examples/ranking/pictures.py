"""Draws the pictures of deploy/manual/guides/models.md from the answers of one run."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from html import escape
from pathlib import Path

from ranker import Estimate
from rollout import Rollout

WIDTH, LEFT, RIGHT, TOP, ROW_HEIGHT = 720, 250, 650, 48, 28
GREY, BLUE, RED = "#57606a", "#0b62c4", "#c62828"


@dataclass(frozen=True)
class Bar:
    label: str
    estimate: Estimate
    colour: str


def draw(directory: Path, estimates: Mapping[str, Estimate], rollouts: Sequence[Rollout]) -> None:
    rates, gains = [], []
    for rollout in rollouts:
        version, colour = rollout.version, BLUE if rollout.promoted else RED
        control, canary = rollout.looks[-1]["variants"]
        for variant, role, tone in ((control, "control", GREY), (canary, "canary", colour)):
            clicks = variant["outcomes"][0]
            rates.append(
                Bar(f"{variant['name']} online, as the {role}", Estimate(clicks["value"], *clicks["interval"]), tone)
            )
        rates.insert(-1, Bar(f"{version} offline, from the logs", estimates[version], colour))
        for look in rollout.looks:
            difference = look["variants"][1]["outcomes"][0]["difference"]
            if difference and difference["sequence"]:
                label = f"{version} against {control['name']}, after {look['units']:,} users"
                gains.append(Bar(label, Estimate(difference["value"], *difference["sequence"]), colour))
    (directory / "model-rates.svg").write_text(chart("Click rate in percent, with 95 % intervals", rates))
    (directory / "model-looks.svg").write_text(
        chart("Gain in points at each look, with the confidence sequence", gains)
    )


def chart(title: str, bars: Sequence[Bar]) -> str:
    """Returns an SVG with a row for each interval, on an axis that includes zero."""
    first = int(min(0, *(bar.estimate.low for bar in bars)) * 10 // 1)
    last = int(max(0, *(bar.estimate.high for bar in bars)) * 10 // 1) + 1
    bottom = TOP + ROW_HEIGHT * len(bars)

    def x(share: float) -> str:
        return f"{LEFT + (RIGHT - LEFT) * (share * 10 - first) / (last - first):.0f}"

    parts = [f'<text x="16" y="28" font-weight="bold">{escape(title)}</text>']
    for tenth in range(first, last + 1):
        parts.append(f'<path d="M{x(tenth / 10)} {TOP}V{bottom}" stroke="{"#d8dee4" if tenth else GREY}"/>')
        parts.append(f'<text x="{x(tenth / 10)}" y="{bottom + 18}" text-anchor="middle">{10 * tenth}</text>')
    for row, bar in enumerate(bars):
        y, estimate = TOP + ROW_HEIGHT * row + ROW_HEIGHT // 2, bar.estimate
        parts += [
            f'<text x="16" y="{y + 5}">{escape(bar.label)}</text>',
            f'<path d="M{x(estimate.low)} {y}H{x(estimate.high)}" stroke="{bar.colour}" stroke-width="3"/>',
            f'<circle cx="{x(estimate.value)}" cy="{y}" r="5" fill="{bar.colour}"/>',
            f'<text x="{WIDTH - 16}" y="{y + 5}" text-anchor="end">{100 * estimate.value:.1f}</text>',
        ]
    size = f'width="{WIDTH}" height="{bottom + 32}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13" fill="#1f2328">'
    return "\n".join([head, f'<rect {size} fill="#fff"/>', *parts, "</svg>\n"])
