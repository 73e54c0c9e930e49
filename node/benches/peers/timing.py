"""Measures the time of a query."""

import math
from dataclasses import dataclass, field
from statistics import median

from answers import Answer
from cases import Query, as_list
from logs import Logs
from system import Refused, System

RUNS = 5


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
    """Runs each spelling five times, but only twice if it is clearly slower than an earlier one."""
    timing = Timing()
    for text in (text for spelling in as_list(spellings) for text in system.variants(query, spelling)):
        walls: list[float] = []
        cpus: list[float] = []
        try:
            while len(walls) < RUNS and (len(walls) < 2 or min(walls) < 1.5 * timing.milliseconds):
                before = system.cpu_seconds()
                seconds, timing.answers[text] = system.ask(logs, query, text)
                cpus.append((system.cpu_seconds() - before) * 1e3)
                walls.append(seconds * 1e3)
        except Refused as error:
            timing.errors.append(f"{system.name} refuses {text}: {error}")
            continue
        if median(walls) < timing.milliseconds:
            timing.milliseconds, timing.cpu_milliseconds = median(walls), median(cpus)
    return timing
