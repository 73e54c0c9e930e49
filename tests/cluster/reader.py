"""A client that queries the Service without a break, and measures for how long new lines stay away."""

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from programs import Failure, expect, say
from release import Release

INTERVAL_SECONDS = 0.2


class Reader:
    def __init__(self, release: Release) -> None:
        self.release, self.stop = release, threading.Event()
        # The duration and the time of each answer.
        self.answers: list[tuple[float, str]] = []
        self.failures: list[str] = []
        # For each pod: its newest line, the time at which that appeared, and the longest time without a new one.
        self.progress: dict[str, tuple[int, float, float]] = {}

    def run(self) -> None:
        while not self.stop.wait(INTERVAL_SECONDS):
            try:
                self.ask()
            except (Failure, ValueError, LookupError) as error:
                self.failures.append(f"{time.strftime('%H:%M:%S')} {error!r}")

    def ask(self) -> None:
        query = '{app="steady", job!="kubernetes-events"} |~ "^[0-9]+$"'
        start = time.monotonic()
        status, text = self.release.request("/loki/api/v1/query_range", "grafana", query=query, since="1m", limit=200)
        expect(status == 200, f"{status} {text}")
        now = time.monotonic()
        self.answers.append((now - start, time.strftime("%H:%M:%S")))
        for stream in json.loads(text)["data"]["result"]:
            pod, newest = stream["stream"]["pod"], max(int(value[1]) for value in stream["values"])
            known, since, pause = self.progress.get(pod, (0, now, 0))
            if newest > known:
                self.progress[pod] = (newest, now, max(pause, now - since))


@contextmanager
def reading(release: Release) -> Iterator[None]:
    """Fails if a query fails meanwhile."""
    reader = Reader(release)
    reader.ask()
    thread = threading.Thread(target=reader.run)
    thread.start()
    try:
        yield
    finally:
        reader.stop.set()
        thread.join()
    pauses = ", ".join(f"{pod} {pause:.1f} s" for pod, (_, _, pause) in sorted(reader.progress.items()))
    seconds, at = max(reader.answers)
    say(f"{len(reader.answers)} answers, the slowest {seconds:.1f} s at {at}; longest wait for a new line: {pauses}")
    if reader.failures:
        raise Failure(f"{len(reader.failures)} queries have failed: {reader.failures[:5]}")
