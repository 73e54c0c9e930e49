"""One node of Logmesh with its default settings, except that it seals the last records after a second."""

import json
import re
import subprocess
import time
from pathlib import Path
from typing import Any, ClassVar
from urllib.parse import urlencode

from answers import Answer, of_groups, of_lines
from cases import Query
from logs import Logs
from system import Refused, Server, free_port, wait_until

# An idle node deletes its write-ahead log within this time, if it has sealed at least this many pushes of 1 MiB.
CLEANUP_SECONDS = 60
CLEANUP_PUSHES_MIN = 64
# About 400 MB of a cluster's pushes.
UNSEALED_BATCHES_MAX = 4000


class Logmesh(Server):
    name = "Logmesh"
    settings: ClassVar[dict[str, str]] = {"LOGMESH_STORE_SEAL_AFTER_QUIET": "1s", "LOGMESH_LOG": "error"}
    may_be_incomplete = False
    # The reads from files that the last query has explained.
    last_reads = 0

    def __init__(self, binary: Path, data: Path, *options: str) -> None:
        port, self.mesh = free_port(), f"127.0.0.1:{free_port()}"
        addresses = ["--http", f"127.0.0.1:{port}", "--mesh", self.mesh]
        super().__init__([str(binary), "run", "--data", str(data), *addresses, *options], port, data, self.settings)
        self.cleanup_deadline = 0.0
        self.wait_ready("/ready")

    @staticmethod
    def version(binary: Path) -> str:
        return subprocess.check_output([binary, "--version"], text=True).split()[1]

    @staticmethod
    def query_memory_max(binary: Path) -> int:
        """Returns the default of the setting `query.memory_max` in bytes."""
        reference = subprocess.check_output([binary, "config", "--reference"], text=True)
        return int(re.findall(r'^#memory_max = "(\d+)MiB"', reference, re.MULTILINE)[0]) << 20

    def push(self, logs: Logs) -> None:
        self.post_all("/otlp/v1/logs" if logs.is_otlp else "/loki/api/v1/push", logs.pushes)
        if len(logs.pushes) >= CLEANUP_PUSHES_MIN:
            self.cleanup_deadline = time.monotonic() + CLEANUP_SECONDS

    def settle(self) -> None:
        def is_sealed() -> bool:
            segments = self.status()["segments"]
            return bool(0 < segments["batches"] == segments["sealed_batches"])

        wait_until("all records are sealed", is_sealed)

    def catch_up(self) -> None:
        def has_few() -> bool:
            segments = self.status()["segments"]
            return bool(segments["batches"] - segments["sealed_batches"] <= UNSEALED_BATCHES_MAX)

        wait_until("most records are sealed", has_few)

    def settle_fully(self) -> None:
        def count_waiting() -> int:
            time.sleep(0.5)
            return sum(map(int, re.findall(rb"\nlogmesh_store_un[a-z]+ed_\w+ (\d+)", self.get("/metrics")[2])))

        def wait_for_fewer(count: int) -> None:
            wait_until("the store coalesces or indexes", lambda: count_waiting() < count)

        self.settle()
        # A large store takes hours, so only a standstill times out.
        while waiting := count_waiting():
            wait_for_fewer(waiting)

    def disk_bytes(self) -> int:
        """Returns the size of the data directory, once the node has deleted the unsealed copies."""
        enough = self.status()["store"]["sealed_stored_bytes"] * 1.02 + 2e6
        while super().disk_bytes() > enough and time.monotonic() < self.cleanup_deadline:
            time.sleep(0.5)
        return super().disk_bytes()

    def status(self) -> Any:
        return json.loads(self.get("/logmesh/v1/status")[2])

    def ask(self, logs: Logs, query: Query, text: str) -> tuple[float, Answer]:
        if query.lists_values:
            seconds, data = self.ask_completely(f"label/{text}/values?start={logs.start}&end={logs.end}")
            return seconds, of_groups([value, "1"] for value in data)
        parameters: dict[str, str | int] = {"query": logs.fill(text)}
        if query.returns_lines:
            parameters |= {"start": logs.start, "end": logs.end, "limit": 100}
        elif query.step:
            parameters |= {"start": logs.start + query.step, "end": logs.end, "step": query.step}
        else:
            parameters |= {"time": logs.end}
        route = "query" if "time" in parameters else "query_range"
        seconds, data = self.ask_completely(f"{route}?{urlencode(parameters)}")
        result, scans = data["result"], data["stats"].get("explain", {}).get("nodes", [])
        self.last_reads = sum((scan.get("report") or {}).get("disk", {}).get("reads", 0) for scan in scans)
        if query.returns_lines:
            return seconds, of_lines(entry[0] for stream in result for entry in stream["values"])
        if not query.step:
            return seconds, of_groups([*series["metric"].values(), series["value"][1]] for series in result)
        points = ((series["metric"], *point) for series in result for point in series["values"])
        return seconds, of_groups([str(int(at) - query.step), *labels.values(), value] for labels, at, value in points)

    def ask_completely(self, path: str) -> tuple[float, Any]:
        """Returns the time and the data of an answer of Loki's API. Fails if it is incomplete."""
        seconds, response, body = self.get(f"/loki/api/v1/{path}")
        if response.getheader("Logmesh-Complete") != "true" and not self.may_be_incomplete:
            raise Refused("the answer is incomplete")
        return seconds, json.loads(body)["data"]
