"""Asks for words as the page and the commands do, so that the time includes their translation."""

import json
from dataclasses import replace
from urllib.parse import urlencode

from answers import Answer, of_groups
from cases import Query
from logmesh import Logmesh
from logs import Logs
from system import Refused


class Typed:
    """Sends the `words` of a query to a node."""

    def __init__(self, node: Logmesh, logs: Logs) -> None:
        self.node, self.logs = node, logs

    def ask(self, query: Query) -> tuple[float, Answer]:
        """Returns the seconds of all requests, and the lines, the page's histogram, or the table of a question."""
        words, period = self.logs.fill(query.words), {"start": self.logs.start, "end": self.logs.end}
        if "|" in words:
            asked = urlencode({"question": words, "strict": "true"} | period)
            seconds, _, body = self.node.get(f"/logmesh/v1/question?{asked}")
            return seconds, of_groups([str(cell) for cell in row] for row in json.loads(body)["rows"])
        reading, _, body = self.node.get(f"/logmesh/v1/words?{urlencode({'words': words} | period)}")
        logql = json.loads(body)["query"]
        if query.returns_lines:
            seconds, answer = self.node.ask(self.logs, replace(query, logql=logql), logql.replace("$", "$$"))
            return reading + seconds, answer
        parameters = {"query": logql, "step": query.step} | period
        seconds, _, body = self.node.get(f"/logmesh/v1/counts/levels?{urlencode(parameters)}")
        last = json.loads(body.splitlines()[-1])
        if not (last.get("done") and last["complete"]):
            raise Refused(f"the histogram is incomplete: {last}")
        bars = ((level, *bar) for level, bars in last["data"]["levels"].items() for bar in enumerate(bars))
        rows = ([str(self.logs.start + at * query.step), level, str(lines)] for level, at, lines in bars)
        return reading + seconds, of_groups(rows)
