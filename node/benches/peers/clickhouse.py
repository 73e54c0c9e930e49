"""ClickHouse from the package chdb, in a process of its own. Its times include no network."""

import importlib
import importlib.metadata
import json
import multiprocessing
import os
import resource
import time
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection
from pathlib import Path
from queue import SimpleQueue
from typing import Any

from answers import Answer, of_groups, of_lines
from cases import Query
from logs import Logs
from system import CLIENTS, Refused, System, wait_until

# ClickHouse asks for large inserts, because each becomes a part that it must merge.
PUSHES_PER_INSERT = 50
SESSION = """SET use_query_cache = 0, use_query_condition_cache = 0, async_insert = 0, mutations_sync = 1,
    input_format_skip_unknown_fields = 0"""
TABLE = """CREATE TABLE logs (time DateTime64(9, 'UTC') CODEC(Delta, ZSTD(1)), {columns})
    ENGINE = MergeTree ORDER BY (toStartOfFiveMinutes(time), service_name, time)
    SETTINGS fsync_after_insert = 1, fsync_part_directory = 1, min_rows_to_fsync_after_merge = 1"""


class ClickHouse(System):
    name = "ClickHouse"

    def __init__(self, data: Path) -> None:
        context = multiprocessing.get_context("spawn")
        self.pipe, theirs = context.Pipe()
        self.process = context.Process(target=serve, args=(data, theirs), daemon=True)
        self.process.start()
        theirs.close()
        self.pid = self.process.pid or 0
        self.run("SELECT 1")

    @staticmethod
    def version() -> str:
        return importlib.metadata.version("chdb-core")

    def run(self, *statements: str) -> tuple[float, list[list[str]]]:
        """Runs statements, several at once. Returns the seconds and the rows of the last one."""
        self.pipe.send(statements)
        seconds, output = self.pipe.recv()
        if seconds is None:
            raise Refused(output[:300])
        return seconds, [json.loads(line) for line in output.splitlines()]

    def push(self, logs: Logs) -> None:
        """Inserts the records as JSONEachRow, as log shippers do."""
        body = f"log {logs.kind.clickhouse_type}" if logs.is_json else "line String"
        labels = [f"{label.replace('.', '_')} LowCardinality(String)" for label in logs.labels]
        self.run(TABLE.format(columns=", ".join(f"{column} CODEC(ZSTD(1))" for column in [*labels, body])))
        structure = f"time Int64, labels Tuple({', '.join(f'`{label}` String' for label in logs.labels)}), {body}"
        inserts = []
        for at in range(0, len(logs.records), PUSHES_PER_INSERT):
            files = logs.records[at : at + PUSHES_PER_INSERT]
            pattern = f"{files[0].parent}/{{{files[0].stem}..{files[-1].stem}}}.ndjson"
            source = f"file('{pattern}', JSONEachRow, '{structure}')"
            columns = f"fromUnixTimestamp64Nano(time), untuple(labels), {body.split()[0]}"
            inserts.append(f"INSERT INTO logs SELECT {columns} FROM {source}")
        self.run(*inserts)

    def settle(self) -> None:
        merges = "SELECT count() FROM system.merges"
        wait_until("ClickHouse has merged its parts", lambda: self.run(merges)[1] == [["0"]], lasting_seconds=0.5)

    def add_indexes(self, indexes: list[str]) -> None:
        for number, index in enumerate(indexes):
            self.run(f"ALTER TABLE logs ADD INDEX index_{number} {index}")
            self.run(f"ALTER TABLE logs MATERIALIZE INDEX index_{number}")
        self.settle()

    def variants(self, query: Query, text: str) -> list[str]:
        orders = ["toStartOfFiveMinutes(time) DESC, time DESC", "time DESC"]
        return [f"{text} ORDER BY {order} LIMIT 100" for order in orders] if query.returns_lines else [text]

    def ask(self, logs: Logs, query: Query, text: str) -> tuple[float, Answer]:
        text = logs.fill(text)
        if not query.returns_lines:
            seconds, rows = self.run(text)
            return seconds, of_groups([value.replace("ᴺᵁᴸᴸ", "") for value in row] for row in rows)
        seconds, rows = self.run(text.replace("$lines", "toUnixTimestamp64Nano(time), *"))
        return seconds, of_lines(row[0] for row in rows)

    def disk_bytes(self) -> int:
        """Returns the size of the active parts. ClickHouse deletes merged ones only after minutes."""
        return int(self.run("SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND table = 'logs'")[1][0][0])

    def close(self) -> None:
        self.process.kill()
        self.process.join()


def serve(data: Path, pipe: Connection) -> None:
    """Runs the statements from the pipe, and answers with seconds and output, or with None and an error."""
    # Each path of the JSON type has its own files. ClickHouse's server raises this limit, too.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    chdb = importlib.import_module("chdb")
    idle: SimpleQueue[Any] = SimpleQueue()
    for _ in range(CLIENTS):
        connection = chdb.connect(str(data))
        connection.query(SESSION)
        idle.put(connection)

    def run(statement: str) -> tuple[float, bytes]:
        connection = idle.get()
        try:
            begun = time.perf_counter()
            output = connection.query(statement, "JSONCompactStringsEachRow").bytes()
            return time.perf_counter() - begun, output
        finally:
            idle.put(connection)

    with ThreadPoolExecutor(CLIENTS) as clients:
        while True:
            try:
                pipe.send(list(clients.map(run, pipe.recv()))[-1])
            except EOFError:
                os._exit(0)
            except (chdb.ChdbError, RuntimeError) as error:
                pipe.send((None, str(error)))
