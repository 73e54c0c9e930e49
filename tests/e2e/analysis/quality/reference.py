"""Prints random predictions and outcomes, and their metrics by scikit-learn and Fairlearn, as JSON lines.

A line is either a log line with its second, or the parameters of a question with the expected numbers of its answer.
The tests read them from reference.jsonl. `make soak-quality` compares that file with this output.
"""

import json
import math
import random
from collections.abc import Callable, Iterator
from typing import Any

from fairlearn import metrics as fair
from sklearn import metrics
from sklearn.calibration import calibration_curve

Case = dict[str, Any]
Numbers = dict[str, float]
KINDS = ["bird", "cat", "dog"]
STEP = 3600
TOP = 3


def case(source: random.Random, number: int) -> Case:
    """Returns a prediction with its truth. The scores have ties, and two versions share each id."""
    truth = random.Random(number // 2)
    fraud, kind, minutes = truth.random() < 0.4, truth.choice(KINDS), round(truth.expovariate(0.1), 1)
    return {
        "id": number // 2,
        "second": number // 2 % 2 * STEP + number,
        "model": f"v{number % 2 + 1}",
        "country": truth.choice(["de", "fr", "us"]),
        "risk": round(min(1.0, max(0.0, source.gauss(0.4 + 0.25 * fraud, 0.25))), 1 + number % 2),
        "guess": kind if source.random() < 0.6 else source.choice([*KINDS, "fox"]),
        "eta": round(minutes + source.gauss(1, 3), 2),
        "items": source.sample(range(6), 4),
        "is_labelled": truth.random() < 0.85,
        "fraud": fraud,
        "kind": kind,
        "minutes": minutes,
        "stars": {item: truth.randrange(4) for item in truth.sample(range(6), 2)},
    }


def lines(one: Case) -> Iterator[tuple[int, str]]:
    """Yields the log lines. Some labels precede their prediction, and some correct an earlier one."""
    fields = {name: one[name] for name in ["id", "model", "country", "risk", "guess", "eta", "items"]}
    yield one["second"], json.dumps({"e": "p", **fields}, separators=(",", ":"))
    if not one["is_labelled"] or one["model"] != "v1":
        return
    second = one["second"] + (-60 if one["id"] % 7 == 0 else 5 * STEP)
    if one["id"] % 5 == 0:
        yield second - 1, f"e=o ref={one['id']} fraud={not one['fraud']} kind=fox minutes=99"
        yield second - 1, f"e=c ref={one['id']} item={min(one['stars'])} stars=9"
    fraud = [one["fraud"], int(one["fraud"]), float(one["fraud"])][one["id"] % 3]
    yield second, f"e=o ref={one['id']} fraud={fraud} kind={one['kind']} minutes={one['minutes']}"
    for item, stars in one["stars"].items():
        yield second, f"e=c ref={one['id']} item={item} stars={stars}"


def columns(cases: list[Case], *names: str) -> list[list[Any]]:
    return [[one[name] for one in cases if one["is_labelled"]] for name in names]


def scores(cases: list[Case]) -> Numbers:
    truth, risk = columns(cases, "fraud", "risk")
    chosen, served = [score >= 0.5 for score in risk], [one["risk"] >= 0.5 for one in cases]
    return {
        "accuracy": metrics.accuracy_score(truth, chosen),
        "precision": metrics.precision_score(truth, chosen),
        "recall": metrics.recall_score(truth, chosen),
        "auc": metrics.roc_auc_score(truth, risk),
        "log_loss": metrics.log_loss(truth, risk),
        "selection_rate": fair.selection_rate(served, served),
        "labelled_selection_rate": fair.selection_rate(truth, chosen),
        "false_positive_rate": fair.false_positive_rate(truth, chosen),
        "false_negative_rate": fair.false_negative_rate(truth, chosen),
    }


def gaps_and_calibration(cases: list[Case]) -> Numbers:
    truth, risk, groups = columns(cases, "fraud", "risk", "country")
    chosen, served = [score >= 0.5 for score in risk], [one["risk"] >= 0.5 for one in cases]
    everyone = [one["country"] for one in cases]
    gaps = {
        "selection_rate": fair.demographic_parity_difference(served, served, sensitive_features=everyone),
        "false_positive_rate": fair.false_positive_rate_difference(truth, chosen, sensitive_features=groups),
        "false_negative_rate": fair.false_negative_rate_difference(truth, chosen, sensitive_features=groups),
    }
    numbers = {f"metrics/{name}_gap/value": gap for name, gap in gaps.items()}
    curve = calibration_curve(truth, risk, n_bins=10, strategy="uniform")
    for at, (positives, score) in enumerate(zip(*curve, strict=True)):
        numbers |= {f"calibration/{at}/positives/value": positives, f"calibration/{at}/mean_score": score}
    return numbers


def classes(cases: list[Case]) -> Numbers:
    truth, guess = columns(cases, "kind", "guess")
    precision, recall, *_ = metrics.precision_recall_fscore_support(truth, guess, average="macro", zero_division=0)
    return {"accuracy": metrics.accuracy_score(truth, guess), "precision": precision, "recall": recall}


def cats(cases: list[Case]) -> Numbers:
    truth, guess = ([kind == "cat" for kind in column] for column in columns(cases, "kind", "guess"))
    return {"precision": metrics.precision_score(truth, guess), "recall": metrics.recall_score(truth, guess)}


def errors(cases: list[Case]) -> Numbers:
    truth, eta = columns(cases, "minutes", "eta")
    return {
        "mae": metrics.mean_absolute_error(truth, eta),
        "rmse": metrics.root_mean_squared_error(truth, eta),
        "bias": (math.fsum(eta) - math.fsum(truth)) / len(eta),
    }


def rankings(cases: list[Case]) -> Numbers:
    pairs = list(zip(*columns(cases, "items", "stars"), strict=True))
    truth = [[stars.get(item, 0) for item in range(6)] for _, stars in pairs]
    order = [[-items.index(item) if item in items else -9 for item in range(6)] for items, _ in pairs]
    hits = [[1 / (at + 1) for at, item in enumerate(items[:TOP]) if stars.get(item)] for items, stars in pairs]
    reciprocal = math.fsum(max(ranks, default=0) for ranks in hits) / len(hits)
    return {"ndcg": metrics.ndcg_score(truth, order, k=TOP), "reciprocal_rank": reciprocal}


def expected(cases: list[Case], measure: Callable[[list[Case]], Numbers]) -> Numbers:
    """Returns the numbers of all versions, groups and steps, by their JSON pointers."""
    numbers: Numbers = {}
    for at, model in enumerate(["v1", "v2"]):
        own = [one for one in cases if one["model"] == model]
        rows = {"": own}
        for index, name in enumerate(["de", "fr", "us"]):
            rows[f"groups/{index}/"] = [one for one in own if one["country"] == name]
        for index in range(2):
            rows[f"steps/{index}/"] = [one for one in own if one["second"] // STEP == index]
        found = gaps_and_calibration(own) if measure is scores else {}
        for path, row in rows.items():
            found |= {f"{path}metrics/{name}/value": value for name, value in measure(row).items()}
            found[f"{path}unlabelled_share"] = sum(not one["is_labelled"] for one in row) / len(row)
        numbers |= {f"/{at}/{path}": round(float(value), 7) for path, value in found.items()}
    return numbers


def main() -> None:
    source = random.Random(1)
    cases = [case(source, number) for number in range(300)]
    for line in (line for one in cases for line in lines(one)):
        print(json.dumps(line))
    for form, measure in [
        ("outcome=e:o&score=risk&label=fraud", scores),
        ("outcome=e:o&predicted=guess&label=kind", classes),
        ("outcome=e:o&predicted=guess&label=kind&positive=cat", cats),
        ("outcome=e:o&task=number&predicted=eta&label=minutes", errors),
        (f"outcome=e:c&task=ranking&predicted=items&item=item&label=stars&top={TOP}", rankings),
    ]:
        print(json.dumps([form, expected(cases, measure)]))


if __name__ == "__main__":
    main()
