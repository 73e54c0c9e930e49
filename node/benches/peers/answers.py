"""The answers of all systems in one form, and their comparison."""

import math
import re
from collections.abc import Iterable

from cases import Query

# A number for each group. A group is the sorted values of its labels. A line is a group with its time as the label.
Answer = dict[tuple[str, ...], float]

# Sums of fractions depend on the order of their terms.
ROUNDING = 1e-6
# The function `quantile` of both peers uses a sample of about 10,000 values, and the generated values have long tails.
ESTIMATE = 0.3


def of_groups(rows: Iterable[list[str]]) -> Answer:
    """Converts rows that end with their number. LogQL has no series for a count of 0, and no empty label here."""
    answer: Answer = {}
    for *labels, number in rows:
        group = tuple(sorted(filter(None, labels)))
        answer[group] = answer.get(group, 0) + float(number)
    return {group: number for group, number in answer.items() if number != 0}


def of_lines(times: Iterable[str]) -> Answer:
    """Converts the times of lines in nanoseconds. No two lines have the same time."""
    return of_groups([time, "1"] for time in times)


def difference(query: Query, spelling: str, ours: Answer, theirs: Answer) -> str | None:
    """Describes how `theirs`, the answer to `spelling`, differs from `ours`."""
    if len(ours) != len(theirs):
        return f"{len(ours)} and {len(theirs)} rows"
    if query.is_ranking and ours:
        last = (min if query.logql.startswith("topk") else max)(ours.values())
        ours, theirs = without_ties(ours, last), without_ties(theirs, last)
    tolerance = ESTIMATE if re.search(r"\bquantile\(", spelling) else ROUNDING
    for group in sorted(ours.keys() | theirs.keys()):
        one, other = ours.get(group, math.nan), theirs.get(group, math.nan)
        is_count = one.is_integer() and other.is_integer() and tolerance == ROUNDING
        if not math.isclose(one, other, rel_tol=0 if is_count else tolerance):
            return f"{one} and {other} for {group}"
    return None


def without_ties(answer: Answer, last: float) -> Answer:
    """Removes the groups that share the last place of a ranking, because each system may choose others."""
    return {group: number for group, number in answer.items() if number != last}
