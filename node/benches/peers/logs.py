"""One hour of logs in files, from which all systems get the same records."""

import json
import re
import subprocess
import time
from pathlib import Path
from string import Template

from cases import Kind

HOUR = 3600


class Logs:
    """The files that `logmesh generate --pushes` or files.py has written."""

    def __init__(self, kind: Kind, directory: Path) -> None:
        self.kind = kind
        self.pushes = sorted(directory.glob("*.push"))
        self.records = sorted(directory.glob("*.ndjson"))
        text = self.records[len(self.records) // 2].read_text()
        sample = json.loads(text.partition("\n")[0])
        self.labels: list[str] = list(sample["labels"])
        self.is_json = "log" in sample
        self.is_otlp = "service.name" in self.labels
        # The range of the queries, in seconds since 1970.
        self.start: int = sample["time"] // 10**9 // HOUR * HOUR
        self.end = self.start + HOUR
        self.values = {name: re.findall(pattern, text)[0] for name, pattern in kind.values.items()}
        self.values |= {"all": kind.selector, "recent": time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(self.end - 900))}

    def fill(self, query: str) -> str:
        """Replaces the placeholders of a query."""
        return Template(query).safe_substitute(self.values)


def generate(binary: Path, kind: str, size: int, seconds: range, *options: str) -> None:
    """Runs `logmesh generate`. No record is at either end of the range, where the systems would disagree."""
    times = ["--since", f"{len(seconds) - 2}s", "--until", str((seconds.stop - 1) * 10**9)]
    command = [str(binary), "generate", "--kind", kind, "--size", str(size), *times, *options]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def line_bytes(binary: Path, kind: str) -> float:
    """Returns the average length of the lines of a kind."""
    text = subprocess.check_output([binary, "generate", "--kind", kind, "--size", "1MB"])
    return len(text) / text.count(b"\n")
