"""Turns a directory of log files into the files that `logmesh generate --pushes` writes."""

import bz2
import gzip
import importlib
import json
import lzma
import math
import shutil
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from logs import HOUR

JOB = "files"
PUSH_BYTES = 1 << 20
# The default limit of VictoriaLogs. No system gets a longer line.
LINE_BYTES_MAX = 256 << 10
SECOND_NANOS = 10**9
# Formats by their first bytes.
DECOMPRESSORS: dict[bytes, Callable[[Path], Any]] = {b"\x1f\x8b": gzip.open, b"BZh": bz2.open, b"\xfd7zXZ": lzma.open}
UNREADABLE = {b"\x28\xb5\x2f\xfd": "zstd", b"PK\x03\x04": "a zip archive", b"\xff\xfe": "UTF-16", b"\xfe\xff": "UTF-16"}


class Unusable(Exception):
    """The user's logs or questions cannot be used. The message says why."""


@dataclass
class Totals:
    """The lines that the systems get, and the number of those that are too long."""

    streams: int = 0
    lines: int = 0
    line_bytes: int = 0
    too_long: int = 0


class Stream:
    """A file that is read in slices. Its lines get times in proportion to their positions."""

    def __init__(self, name: str, path: Path, times: range) -> None:
        self.name, self.path, self.times = name, path, times
        self.size = path.stat().st_size
        self.offset = 0

    def read(self, share: float, totals: Totals) -> Iterator[tuple[int, str]]:
        """Returns the time and the text of the next lines that begin in this share of the file, except empty ones."""
        if self.offset >= self.size * share:
            return
        with self.path.open("rb") as file:
            file.seek(self.offset)
            while self.offset < self.size * share and (raw := file.readline()):
                nanos = self.times[self.offset * len(self.times) // self.size]
                self.offset += len(raw)
                line = raw.rstrip(b"\r\n").decode(errors="replace").removeprefix("\ufeff")
                if len(raw) > LINE_BYTES_MAX // 3 and len(line.encode()) > LINE_BYTES_MAX:
                    totals.too_long += 1
                elif line:
                    totals.lines += 1
                    totals.line_bytes += len(raw)
                    yield nanos, line


def open_streams(directory: Path, scratch: Path, end: int) -> list[Stream]:
    """Returns a stream for each file that is neither empty nor hidden. Decompresses files into `scratch`.

    The times are within the hour before `end`, and no two streams have one in common.
    """
    names = sorted(path.relative_to(directory) for path in directory.rglob("*") if path.is_file())
    names = [name for name in names if not any(part.startswith(".") for part in name.parts)]
    streams = []
    for number, name in enumerate(names):
        times = range((end - HOUR + 1) * SECOND_NANOS + number, (end - 1) * SECOND_NANOS, len(names))
        streams.append(Stream(str(name), as_text(directory / name, scratch / str(number)), times))
    return [stream for stream in streams if stream.size]


def as_text(path: Path, copy: Path) -> Path:
    """Returns the file, or `copy` with its decompressed text."""
    with path.open("rb") as file:
        head = file.read(8)
    for magic, name in UNREADABLE.items():
        if head.startswith(magic):
            raise Unusable(f"{path} is {name}; convert it to plain text in UTF-8")
    for magic, decompressor in DECOMPRESSORS.items():
        if head.startswith(magic):
            try:
                with decompressor(path) as source, copy.open("wb") as target:
                    shutil.copyfileobj(source, target)
            except (OSError, EOFError, lzma.LZMAError, zlib.error) as error:
                raise Unusable(f"cannot decompress {path}: {error}") from error
            return copy
    return path


def is_mostly_json(streams: list[Stream]) -> bool:
    """Returns whether the files that begin with a JSON object have most of the bytes."""
    balance = 0
    for stream in streams:
        with stream.path.open(encoding="utf-8-sig", errors="replace") as file:
            balance += stream.size if is_object(file.readline(LINE_BYTES_MAX)) else -stream.size
    return balance > 0


def write_pushes(streams: list[Stream], directory: Path, as_json: bool) -> Totals:
    """Writes pushes of about 1 MiB. Each has the next slice of every file, as if all files grew at once."""
    snappy = importlib.import_module("cramjam").snappy
    totals = Totals(len(streams))
    slices = math.ceil(sum(stream.size for stream in streams) / PUSH_BYTES)
    written = 0
    for done in range(1, slices + 1):
        read = {stream.name: list(stream.read(done / slices, totals)) for stream in streams}
        batch = {name: entries for name, entries in read.items() if entries}
        if batch:
            (directory / f"{written:08}.push").write_bytes(snappy.compress_raw(push_request(batch)))
            (directory / f"{written:08}.ndjson").write_bytes("".join(records(batch, as_json)).encode())
            written += 1
    return totals


def records(batch: dict[str, list[tuple[int, str]]], as_json: bool) -> Iterator[str]:
    """Returns the rows for ClickHouse. Among JSON, a line of text becomes an object with the key `line`."""
    quote = json.JSONEncoder(ensure_ascii=False).encode
    for name, entries in batch.items():
        labels = quote({"service_name": name, "job": JOB})
        for nanos, line in entries:
            if not as_json:
                body = f'"line":{quote(line)}'
            else:
                body = f'"log":{line if is_object(line) else quote({"line": line})}'
            yield f'{{"time":{nanos},"labels":{labels},{body}}}\n'


def is_object(line: str) -> bool:
    try:
        return isinstance(json.loads(line), dict)
    except (ValueError, RecursionError):
        return False


def push_request(batch: dict[str, list[tuple[int, str]]]) -> bytes:
    """Encodes a push in Loki's protobuf. node/tools/client/src/loki_push.rs lists the fields."""
    streams = []
    for name, entries in batch.items():
        parts = [field(1, f'{{service_name={json.dumps(name, ensure_ascii=False)}, job="{JOB}"}}'.encode())]
        for nanos, line in entries:
            seconds, fraction = divmod(nanos, SECOND_NANOS)
            time = b"\x08" + varint(seconds) + b"\x10" + varint(fraction)
            parts.append(field(2, field(1, time) + field(2, line.encode())))
        streams.append(field(1, b"".join(parts)))
    return b"".join(streams)


def field(number: int, value: bytes) -> bytes:
    return b"%c%b%b" % (number << 3 | 2, varint(len(value)), value)


def varint(number: int) -> bytes:
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    out.append(number)
    return bytes(out)
