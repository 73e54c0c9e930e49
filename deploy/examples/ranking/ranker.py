"""Trains a ranking model, and estimates its click rate from the logs of other models."""

import math
import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from shop import CANDIDATES, Item, Profile, Visit
from sklearn.linear_model import LogisticRegression

# The share of requests that show a random candidate. Without them, the logs say nothing about the other candidates.
EXPLORATION = 0.3

Inputs = Callable[[Profile, Item], list[float]]


def by_rating(_: Profile, item: Item) -> list[float]:
    return [item.rating]


def by_budget(profile: Profile, item: Item) -> list[float]:
    distance = abs(math.log(item.price / profile.budget))
    return [item.rating, distance, math.log(profile.visits), profile.device == "phone"]


def by_budget_and_category(profile: Profile, item: Item) -> list[float]:
    return [*by_budget(profile, item), item.category == profile.favourite]


@dataclass(frozen=True)
class Row:
    """A row of the training set."""

    visit: Visit
    shown: Item
    # The probability with which the serving model has shown this item.
    propensity: float
    clicked: bool


@dataclass(frozen=True)
class Estimate:
    """A value with its 95 % interval."""

    value: float
    low: float
    high: float

    @classmethod
    def of_mean(cls, values: Sequence[float]) -> Estimate:
        mean, margin = statistics.fmean(values), 1.96 * statistics.stdev(values) / math.sqrt(len(values))
        return cls(mean, mean - margin, mean + margin)

    def __str__(self) -> str:
        return f"{100 * self.value:.1f} ({100 * self.low:.1f} to {100 * self.high:.1f})"


class Model:
    """Ranks candidates by their probability of a click."""

    def __init__(self, version: str, inputs: Inputs, rows: Sequence[Row]) -> None:
        self.version, self.inputs, self.trained_at = version, inputs, datetime.now(UTC)
        self.classifier = LogisticRegression(max_iter=1000)
        self.classifier.fit([inputs(row.visit.profile, row.shown) for row in rows], [row.clicked for row in rows])

    def best(self, visits: Sequence[Visit]) -> list[Item]:
        """Returns the first candidate of the ranking for each visit."""
        table = [self.inputs(visit.profile, item) for visit in visits for item in visit.candidates]
        places = self.classifier.decision_function(table).reshape(-1, CANDIDATES).argmax(axis=1)
        return [visit.candidates[place] for visit, place in zip(visits, places, strict=True)]

    def weighted_clicks(self, rows: Sequence[Row]) -> list[float]:
        """Returns each click, weighted by how much more often this model would have shown the item.

        Their mean estimates the click rate of this model without bias (inverse propensity scoring).
        """
        best = self.best([row.visit for row in rows])
        pairs = zip(rows, best, strict=True)
        return [row.clicked * propensity(row.shown, first) / row.propensity for row, first in pairs]


def propensity(shown: Item, best: Item) -> float:
    return EXPLORATION / CANDIDATES + (1 - EXPLORATION) * (shown == best)


def estimate_gain(current: Model, candidate: Model, rows: Sequence[Row]) -> Estimate:
    pairs = zip(current.weighted_clicks(rows), candidate.weighted_clicks(rows), strict=True)
    return Estimate.of_mean([new - old for old, new in pairs])
