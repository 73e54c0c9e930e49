"""ClickHouse with a table for the questions of pods.toml: a text index, and typed columns for the fields."""

import shutil
import subprocess
from pathlib import Path

from cases import Query
from clickhouse import ClickHouse
from logs import Logs
from system import Server

LABELS = ["service_name", "namespace", "host", "pod"]
TABLE = f"""CREATE TABLE logs (time DateTime64(9, 'UTC') CODEC(Delta, ZSTD(1)),
    {", ".join(f"{label} LowCardinality(String)" for label in LABELS)}, level LowCardinality(String),
    user String CODEC(ZSTD(1)), status UInt16 CODEC(ZSTD(1)), duration_ms UInt32 CODEC(ZSTD(1)),
    line String CODEC(ZSTD(1)), INDEX words line TYPE text(tokenizer = splitByNonAlpha))
    ENGINE = MergeTree ORDER BY (toStartOfHour(time), service_name, pod, time)"""
INSERT = f"""INSERT INTO logs SELECT fromUnixTimestamp64Nano(time_unix_nano),
    {", ".join(f"labels['{label}']" for label in LABELS)}, severity_text, user, status, duration_ms, body
    FROM file('{{files}}/**/*.parquet', Parquet)"""


class PodsClickHouse(ClickHouse):
    """It gets an export of Logmesh, so only VictoriaLogs checks that Logmesh has stored all records."""

    def copy(self, binary: Path, node: Server, logs: Logs, files: Path) -> None:
        """Loads the logs, unless an earlier run has done so. `files` is a temporary directory."""
        if self.run("EXISTS TABLE copied")[1] == [["1"]]:
            return
        shutil.rmtree(files, ignore_errors=True)
        period = ["--from", f"{logs.start}000000000", "--to", f"{logs.end}000000000"]
        fields = ["--field", "user,status:int,duration_ms:int"]
        command = [str(binary), "export", logs.fill("$all | fields"), *period, *fields, "--out", str(files)]
        subprocess.run([*command, "--node", node.push_url], check=True, capture_output=True)
        for statement in ("DROP TABLE IF EXISTS logs", TABLE, INSERT.replace("{files}", str(files.resolve()))):
            self.run(statement)
        shutil.rmtree(files)
        self.settle()
        self.run("CREATE TABLE copied (done Bool) ENGINE = Log")

    def variants(self, query: Query, text: str) -> list[str]:
        orders = ["toStartOfHour(time) DESC, time DESC", "time DESC"]
        return [f"{text} ORDER BY {order} LIMIT 100" for order in orders] if query.returns_lines else [text]
