"""Tests the parts of the comparison that need no running system."""

import contextlib
import io
import math
import unittest

import report
from answers import difference, of_groups
from cases import Query, read_kinds
from report import LOGMESH, Report, Row


def differs(logql: str, spelling: str, ours: str, theirs: str) -> bool:
    """Compares two answers that are written as `group=number group=number`."""
    one, other = (of_groups(row.split("=") for row in rows.split()) for rows in (ours, theirs))
    return difference(Query("", logql), spelling, one, other) is not None


class Answers(unittest.TestCase):
    def test_only_rounding_estimates_and_ties_may_differ(self) -> None:
        for *case, expected in [
            ("sum", "", "a=1 b=2", "b=2 a=1", False),
            ("sum", "", "", "=0", False),
            ("sum", "", "a=1", "a=1 b=1", True),
            ("sum", "", "a=1", "b=1", True),
            ("sum", "", "a=5000000", "a=5000001", True),
            ("avg", "", "a=0.3", "a=0.30000000001", False),
            ("quantile", "quantile(0.99)", "a=100", "a=110", False),
            ("quantile", "quantile(0.99)", "a=100", "a=200", True),
            ("quantile", "quantileExactInclusive(0.99)", "a=100", "a=110", True),
            ("topk", "", "a=9 b=2", "a=9 c=2", False),
            ("topk", "", "a=9 b=2", "c=9 b=2", True),
            ("topk", "", "a=9 b=2", "a=9 c=1", True),
            ("bottomk", "", "a=1 b=2", "c=1 b=2", True),
        ]:
            self.assertEqual(differs(*case), expected, case)


class Verdicts(unittest.TestCase):
    def test_a_row_is_judged_by_the_better_peer(self) -> None:
        cases = [(5, True, True), (12, True, False), (13, False, False), (math.inf, False, False)]
        for ours, holds, meets_aim in cases:
            row = Row("", "", report.QUERY, {LOGMESH: ours, "one": 100, "other": 10}, False)
            self.assertEqual((row.holds, row.meets_aim), (holds, meets_aim), ours)

    def test_either_spelling_can_be_too_slow(self) -> None:
        for ours, holds in [(4, False), (6, True), (19, True), (21, False)]:
            self.assertEqual(Row("", "", report.SPELLING, {LOGMESH: ours}, False, 10).holds, holds, ours)

    def test_a_row_shows_its_target_and_divides_by_the_reference(self) -> None:
        with contextlib.redirect_stdout(io.StringIO()):
            table = Report({LOGMESH: "1"})
        for target, ours, ending in [
            (report.QUERY, 11.5, "| 1.15 | at most 1, or 2 ms more; aim: at most 0.5 | holds |"),
            (report.STORE_JSON, 4.5, "| 0.45 | at most 0.4; aim: at most 0.333 | **misses** |"),
            (report.SPELLING, 4, "| 0.40 | 0.5 to 2; aim: 0.909 to 1.1 | **misses** |"),
            (report.TENFOLD, 90, "| 9.00 | at most 11 | holds |"),
        ]:
            self.assertIn(ending, table.line(Row("", "", target, {LOGMESH: ours}, False, 10)))

    def test_held_out_rows_come_last_and_have_their_own_verdict(self) -> None:
        with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(io.StringIO()):
            table = Report({LOGMESH: "1", "peer": "2"})
            table.add(Row("flat", "chosen late", report.QUERY, {LOGMESH: 30, "peer": 10}, True))
            table.add(Row("flat", "tuned", report.QUERY, {LOGMESH: 3, "peer": 10}, False))
            table.finish()
        text = out.getvalue()
        self.assertLess(text.index("| tuned |"), text.index("| chosen late |"))
        self.assertRegex(text, r"\n\| queries: .* \| 0\.30 \| aim \|\n")
        self.assertRegex(text, r"\n\| held out: queries: .* \| 3\.00 \| \*\*misses\*\* \|\n")
        self.assertRegex(text, r"\n\| disk .* \| not run \|\n")


class Kinds(unittest.TestCase):
    def test_the_queries_of_a_kind_have_different_names(self) -> None:
        kinds = read_kinds().values()
        self.assertTrue(kinds)
        for kind in kinds:
            self.assertEqual(len({query.name for query in kind.queries}), len(kind.queries), kind.name)
