"""Reads the kinds of logs and their queries from kinds/*.toml. The fields of Kind and Query are the keys there."""

import tomllib
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class Query:
    """A question, spelled for each system.

    A peer can have a list of spellings, of which the fastest counts. Its rows are the values of the groups and then a
    number. Queries for lines get the latest 100; in SQL, they select `$lines`, without an order or a limit.
    `$all` selects all streams in LogQL, `$recent` is the time 15 minutes before the end
    in UTC, and `$NAME` is one of the kind's `values`.
    """

    name: str
    logql: str
    victorialogs: str | list[str] = field(default_factory=list)
    clickhouse: str | list[str] = field(default_factory=list)
    # Runs after ClickHouse has built the kind's `clickhouse_indexes`.
    clickhouse_indexed: str | list[str] = field(default_factory=list)
    # Other spellings in LogQL by their names. They are compared with `logql`.
    spellings: dict[str, str] = field(default_factory=dict)
    # The step of a range query in seconds. The first column of a peer is then the start of the step.
    step: int = 0
    # Whether the query also runs on the kind's `fixed_keys`.
    on_fixed_keys: bool = False
    # Whether the query finds an id, which has a bound of its own for ten times the data.
    finds_id: bool = False
    # Whether the answer is a number of groups, whose peak memory is reported if there are 5 million.
    counts_groups: bool = False
    # Whether the spellings are the name of a label, whose values are listed.
    lists_values: bool = False
    # What a user types for the same answer: a search or a question. With a step, it is the page's histogram.
    words: str = ""
    # Whether the reads of a cold run have a bound.
    takes_few_reads: bool = False
    # Whether the query was chosen after the tuning. Such rows are reported separately.
    held_out: bool = False

    @property
    def returns_lines(self) -> bool:
        return self.logql.startswith(("{", "$all"))

    @property
    def is_ranking(self) -> bool:
        return self.logql.startswith(("topk", "bottomk"))


@dataclass(frozen=True)
class Kind:
    """A kind of `logmesh generate`, after which its file is named."""

    name: str
    queries: list[Query]
    selector: str = '{job="generate"}'
    # Regular expressions with one group. Each takes a value for the queries from a record in the middle of the logs.
    values: dict[str, str] = field(default_factory=dict)
    # The parameters of the URL with which VictoriaLogs receives the logs.
    victorialogs_parameters: str = ""
    # The type of the column `log`, which has the lines if they are JSON. Other lines are in the column `line`.
    clickhouse_type: str = "JSON"
    clickhouse_indexes: list[str] = field(default_factory=list)
    # The kind with the same lines, but without optional keys and in one order.
    fixed_keys: str = ""
    # Whether the queries also run on ten times the data.
    tenfold: bool = False
    # Whether the kind was chosen after the tuning, with all its queries.
    held_out: bool = False


def read_kinds() -> dict[str, Kind]:
    """Returns all kinds by their names. Fails on unknown keys, and on a query that a peer lacks."""
    kinds = {}
    for path in sorted(Path(__file__).with_name("kinds").glob("*.toml")):
        table = tomllib.loads(path.read_text())
        queries = [Query(**query) for query in table.pop("query")]
        for query in queries:
            if not (query.victorialogs and query.clickhouse):
                raise ValueError(f"{path}: {query.name!r} needs a spelling for each peer")
        kinds[path.stem] = Kind(path.stem, queries, **table)
    return kinds


def as_list(spellings: str | list[str]) -> list[str]:
    return [spellings] if isinstance(spellings, str) else spellings
