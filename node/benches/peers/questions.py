"""Reads a user's file of questions. deploy/manual/guides/benchmarking.md describes it."""

import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cases import Kind, Query
from files import JOB, Unusable

SETTINGS = {"format", "victorialogs_parameters", "clickhouse_type", "held_out", "unwrapped"}
# With its default of 1,024 paths in columns of their own, ClickHouse can need more than 20,000 open files for 100 MB.
CLICKHOUSE_TYPE = "JSON(max_dynamic_paths = 128)"
QUERY_KEYS = {"name", "logql", "victorialogs", "clickhouse", "step"}


@dataclass(frozen=True)
class Collection:
    """A directory of log files, and the questions about them."""

    directory: Path
    kind: Kind
    # Whether the peers parse the lines when they store them: "json" or "text". If it is empty, the files decide.
    format: str = ""
    # The name of another collection, which has the same text outside of JSON and questions with the same names.
    unwrapped: str = ""


def read_collection(directory: Path, questions: Path | None) -> Collection:
    """Reads the questions, by default from DIRECTORY.questions.toml if that exists."""
    if not directory.is_dir():
        raise Unusable(f"{directory} is not a directory")
    directory = directory.resolve()
    beside = directory.parent / f"{directory.name}.questions.toml"
    path = questions or (beside if beside.exists() else None)
    try:
        table = read_table(path) if path else {}
        queries = [read_query(query) for query in table.pop("query", [])]
        check_keys(table, SETTINGS)
        if table.get("format", "json") not in ("json", "text"):
            raise ValueError('format must be "json" or "text"')
    except (OSError, TypeError, ValueError) as error:
        raise Unusable(f"{path}: {error}") from error
    table.setdefault("clickhouse_type", CLICKHOUSE_TYPE)
    own = {key: table.pop(key) for key in ("format", "unwrapped") if key in table}
    return Collection(directory, Kind(directory.name, queries, f'{{job="{JOB}"}}', **table), **own)


def read_table(path: Path) -> dict[str, Any]:
    """Reads TOML. A file with another extension has one query in LogQL on each line."""
    text = path.read_text(encoding="utf-8-sig")
    if path.suffix == ".toml":
        return tomllib.loads(text)
    lines = map(str.strip, text.splitlines())
    return {"query": [{"logql": line} for line in lines if line and not line.startswith("#")]}


def read_query(table: Any) -> Query:
    if not isinstance(table, dict) or not isinstance(table.get("logql"), str):
        raise TypeError("each question needs the heading [[query]] and the key logql")
    check_keys(table, QUERY_KEYS)
    logql = table["logql"].strip()
    return Query(**{"name": " ".join(logql.split()), **table, "logql": logql})


def check_keys(table: dict[str, Any], known: set[str]) -> None:
    if unknown := table.keys() - known:
        raise ValueError(f"unknown key {min(unknown)}; the keys are {', '.join(sorted(known))}")
