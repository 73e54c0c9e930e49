"""Prints 100 random tables as JSON lines, with the intervals and p-values of SciPy and statsmodels.

The tests of this crate read them from reference.jsonl. `make soak-experiment` passes that file, to compare instead.
"""

import json
import math
import sys
from pathlib import Path

import numpy as np
from scipy import stats
from statsmodels.stats import proportion


def variant(random: np.random.Generator, units: int, rate: float) -> tuple[int, np.ndarray]:
    """Returns the number of units with an outcome, and a skewed value for each unit."""
    values = random.lognormal(2, 1, units) * (random.random(units) < 0.6)
    values[0] += 1
    return int(random.binomial(units, rate * (1 + random.normal() / np.sqrt(units) / 2))), values


def table(random: np.random.Generator) -> dict[str, object]:
    shares = random.dirichlet([3] * int(random.integers(2, 5)))
    units = random.multinomial(int(10 ** random.uniform(1, 6.7)), shares) + 3
    rate = 10 ** random.uniform(-2, -0.3)
    variants = [variant(random, int(count), rate) for count in units]
    (control_hits, control), rows = variants[0], []
    for at, (hits, values) in enumerate(variants):
        expected = [*proportion.proportion_confint(hits, len(values), method="wilson")]
        expected += stats.ttest_1samp(values, 0).confidence_interval()
        if at > 0:
            counts, sizes = [hits, control_hits], [len(values), len(control)]
            welch = stats.ttest_ind(values, control, equal_var=False)
            expected += proportion.confint_proportions_2indep(hits, sizes[0], control_hits, sizes[1], method="newcomb")
            expected += [proportion.proportions_ztest(counts, sizes)[1] if sum(counts) else None]
            expected += [*welch.confidence_interval(), welch.pvalue]
        sums = {"units": len(values), "hits": hits, "mean": values.mean(), "variance": values.var()}
        rows.append({"share": shares[at], **sums, "expected": [x and float(f"{x:.8g}") for x in expected]})
    return {"variants": rows, "split": stats.chisquare(units, shares * units.sum()).pvalue}


def agree(one: object, other: object) -> bool:
    """Compares two tables. The last digits of a sum depend on the processor."""
    if isinstance(one, dict) and isinstance(other, dict):
        return agree(list(one), list(other)) and agree(list(one.values()), list(other.values()))
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(agree, one, other, strict=True))
    if isinstance(one, float) and isinstance(other, float):
        return math.isclose(one, other, rel_tol=1e-6)
    return one == other


def main() -> None:
    generator = np.random.default_rng(1)
    lines = [json.dumps(table(generator), separators=(",", ":")) for _ in range(100)]
    if len(sys.argv) == 1:
        print(*lines, sep="\n")
        return
    stored = Path(sys.argv[1]).read_text().splitlines()
    for number, (line, other) in enumerate(zip(lines, stored, strict=True), start=1):
        if not agree(json.loads(line), json.loads(other)):
            sys.exit(f"line {number} of {sys.argv[1]} should be {line}")


if __name__ == "__main__":
    main()
