"""Tests the parts of the comparison that need no running system."""

import contextlib
import gzip
import io
import json
import math
import sys
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock

import report
from answers import difference, of_groups
from cases import Query, read_kinds
from file_comparison import prepare, wrapping_rows
from files import LINE_BYTES_MAX, PUSH_BYTES, Totals, Unusable, push_request
from logs import Logs
from questions import read_collection
from report import LOGMESH, Report, Row
from system import Refused
from timing import measure_in_turns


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
            (report.QUERY, 11.5, "| 1.15 | at most 1, plus 2 ms; aim: at most 0.5 | holds |"),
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

    def test_a_row_without_a_peer_has_no_verdict(self) -> None:
        with contextlib.redirect_stdout(io.StringIO()) as out:
            table = Report({LOGMESH: "1", "peer": "2"}, report.FILE_TARGETS)
            table.add(Row("web", "alone", report.QUERY, {LOGMESH: 3}, False))
            table.finish()
        self.assertIn("| web | alone | 3.0 ms |  |  |  |  |\n", out.getvalue())
        self.assertRegex(out.getvalue(), r"(?s)\n\| queries: [^\n]* \| not run \|\n.*No answers were compared")


class Turns(unittest.TestCase):
    def test_systems_take_turns_and_the_fastest_spelling_counts(self) -> None:
        asked = []

        def ask(_logs: None, _query: Query, text: str) -> tuple[float, dict]:
            asked.append(text)
            if text == "bad":
                raise Refused("no")
            return int(text), {}

        spellings = {}
        for name, texts in {"one": ["1"], "two": ["9", "bad", "2"], "three": ["bad"]}.items():
            system = mock.Mock(ask=ask, variants=lambda _, text: [text], cpu_seconds=lambda: 0)
            system.name = name
            spellings[system] = texts
        timings = measure_in_turns(spellings, None, Query("", ""), 3)
        self.assertEqual(" ".join(asked), "1 9 bad 2 bad 1 9 2 1 2")
        self.assertEqual([timing.milliseconds for timing in timings.values()], [1000, 2000, math.inf])
        self.assertEqual([len(timing.errors) for timing in timings.values()], [0, 1, 1])


class Files(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(TemporaryDirectory()))
        (self.root / "web").mkdir()
        self.enterContext(mock.patch.dict(sys.modules, cramjam=mock.Mock(snappy=mock.Mock(compress_raw=bytes))))

    def prepare(self, files: dict[str, bytes], questions: str = "") -> tuple[Totals, list[dict]]:
        """Returns the totals and the records of a directory with these files."""
        for name, content in files.items():
            (self.root / "web" / name).parent.mkdir(exist_ok=True)
            (self.root / "web" / name).write_bytes(content)
        (self.root / "web.questions.toml").write_text(questions)
        collection = read_collection(self.root / "web", None)
        totals = prepare(collection, self.root / "kept")
        self.logs = Logs(collection.kind, self.root / "kept" / "pushes")
        return totals, [json.loads(line) for path in self.logs.records for line in path.read_bytes().splitlines()]

    def test_each_file_is_a_stream_of_its_lines(self) -> None:
        totals, records = self.prepare(
            {
                "a.log": b"\xef\xbb\xbfone\r\n\n50%\r99%\n\xff\0\n" + b"x" * (LINE_BYTES_MAX + 1) + b"\nno end",
                "old/a.log.gz": gzip.compress("größe\n".encode()),
                "empty": b"",
                ".git/config": b"hidden\n",
            }
        )
        lines = [(record["labels"]["service_name"], record["line"]) for record in records]
        first = [("a.log", line) for line in ["one", "50%\r99%", "\ufffd\0", "no end"]]
        self.assertEqual(lines, [*first, ("old/a.log.gz", "größe")])
        self.assertEqual((totals.streams, totals.lines, totals.too_long), (2, 5, 1))

    def test_all_lines_get_different_times_within_one_hour(self) -> None:
        line = b"x" * 999 + b"\n"
        _, records = self.prepare({"a": line * (PUSH_BYTES // 1000), "b": line * (PUSH_BYTES // 1000), "c": line * 3})
        times = {record["time"] for record in records}
        self.assertEqual(len(times), 2 * (PUSH_BYTES // 1000) + 3)
        self.assertTrue(self.logs.start * 10**9 < min(times) < max(times) < self.logs.end * 10**9)
        self.assertEqual([push.read_bytes().count(b"service_name") for push in self.logs.pushes], [3, 3, 3])

    def test_text_among_json_becomes_an_object(self) -> None:
        _, records = self.prepare({"a": b'{"status": 200}\n{"cut": \n', "b": b"text\n"})
        self.assertEqual(
            [record["log"] for record in records], [{"status": 200}, {"line": '{"cut": '}, {"line": "text"}]
        )

    def test_the_format_overrides_the_files(self) -> None:
        self.assertEqual(self.prepare({"a": b"{}\n"}, 'format = "text"')[1][0]["line"], "{}")

    def test_kept_pushes_are_used_again_but_not_with_other_settings(self) -> None:
        self.assertEqual(self.prepare({"a": b"one\n"}), self.prepare({"a": b"two\n"}))
        self.assertRaisesRegex(Unusable, "other settings", self.prepare, {}, 'format = "json"')

    def test_nothing_is_written_among_the_logs(self) -> None:
        collection = read_collection(self.root / "web", None)
        self.assertRaisesRegex(Unusable, "among the logs", prepare, collection, collection.directory)

    def test_a_message_names_what_cannot_be_used(self) -> None:
        for content, questions, message in [
            (b"\n", "", "web has no lines"),
            ("text".encode("utf-16"), "", "a is UTF-16"),
            (b"\x28\xb5\x2f\xfd", "", "a is zstd"),
            (gzip.compress(b"text")[:-5], "", "cannot decompress"),
            (b"x", "[[query]]\nname = 'a'", "the key logql"),
            (b"x", "[query]\nlogql = 'a'", "the heading"),
            (b"x", "[[query]]\nlogql = 'a'\nsql = 'b'", "unknown key sql"),
            (b"x", "format = 'csv'", "format must be"),
            (b"x", "$all", "web.questions.toml: .*line 1"),
        ]:
            self.assertRaisesRegex(Unusable, message, self.prepare, {"a": content}, questions)

    def test_a_plain_file_has_a_query_on_each_line(self) -> None:
        (self.root / "questions").write_text('# errors\n  $all |= "error"\n\nsum(rate($all [1h]))\n')
        queries = read_collection(self.root / "web", self.root / "questions").kind.queries
        self.assertEqual([query.logql for query in queries], ['$all |= "error"', "sum(rate($all [1h]))"])

    def test_wrapped_text_is_compared_with_the_same_question_outside(self) -> None:
        (self.root / "web.questions.toml").write_text('unwrapped = "plain"')
        times = [("web", "a", 6), ("web", "b", 1), ("plain", "a", 3), ("other", "b", 1)]
        rows = [Row(kind, name, report.QUERY, {LOGMESH: time}, False) for kind, name, time in times]
        found = wrapping_rows(read_collection(self.root / "web", None), rows)
        self.assertEqual([(row.name, row.ratio, row.holds) for row in found], [("a: against plain", 2, False)])

    def test_a_push_is_the_protobuf_of_loki(self) -> None:
        labels, entry = b'{service_name="a", job="files"}', b"\x0a\x05\x08\xac\x02\x10\x07\x12\x02hi"
        self.assertEqual(
            push_request({"a": [(300 * 10**9 + 7, "hi")]}), b"\x0a\x2e\x0a\x1f" + labels + b"\x12\x0b" + entry
        )


class Kinds(unittest.TestCase):
    def test_the_queries_of_a_kind_have_different_names(self) -> None:
        kinds = read_kinds().values()
        self.assertTrue(kinds)
        for kind in kinds:
            self.assertEqual(len({query.name for query in kind.queries}), len(kind.queries), kind.name)
