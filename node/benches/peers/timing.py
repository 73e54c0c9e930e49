"""Measures the time of a query."""

import math
from dataclasses import dataclass, field
from statistics import median

from answers import Answer
from cases import Query, as_list
from logs import Logs
from system import Refused, System

RUNS = 5
CLEARLY_SLOWER = 1.5


@dataclass
class Timing:
    """The medians for the fastest spelling of a query on one system. They are infinite if it has refused."""

    milliseconds: float = math.inf
    cpu_milliseconds: float = math.inf
    # The answer to each spelling.
    answers: dict[str, Answer] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)

    @property
    def answer(self) -> Answer | None:
        return next(iter(self.answers.values()), None)


def measure(system: System, logs: Logs, query: Query, spellings: str | list[str]) -> Timing:
    return measure_in_turns({system: as_list(spellings)}, logs, query, RUNS)[system.name]


def measure_in_turns(spellings: dict[System, list[str]], logs: Logs, query: Query, runs: int) -> dict[str, Timing]:
    """Runs all spellings of all systems in turns. A spelling runs only twice if its system has a clearly faster one."""
    timings = {system.name: Timing() for system in spellings}
    # The elapsed milliseconds and those of the CPU, for each run of each spelling that is still measured.
    samples: dict[System, dict[str, list[tuple[float, float]]]] = {
        system: {text: [] for spelling in texts for text in system.variants(query, spelling)}
        for system, texts in spellings.items()
    }
    for turn in range(runs):
        for system, texts in samples.items():
            timing = timings[system.name]
            for text in list(texts):
                try:
                    before = system.cpu_seconds()
                    seconds, timing.answers[text] = system.ask(logs, query, text)
                    texts[text].append((seconds * 1e3, (system.cpu_seconds() - before) * 1e3))
                except Refused as error:
                    timing.errors.append(f"{system.name} refuses {text}: {error}")
                    del texts[text]
            if turn == 1:
                limit = CLEARLY_SLOWER * min((min(taken)[0] for taken in texts.values()), default=0)
                samples[system] = {text: taken for text, taken in texts.items() if min(taken)[0] <= limit}
    for system, texts in samples.items():
        medians = [tuple(map(median, zip(*taken, strict=True))) for taken in texts.values()]
        timing = timings[system.name]
        timing.milliseconds, timing.cpu_milliseconds = min(medians, default=(math.inf, math.inf))
    return timings
