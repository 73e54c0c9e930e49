"""Checks that each engine builds the expected training set from the exports of a real node.

Arguments: the binary of Logmesh, and any of duckdb, spark and feast.
"""

import os
import shlex
import sys
import tempfile
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import engines
from history import FEATURE_AGE_MAX, LEAK, LEAKING_USERS, OUTCOME_WINDOW, History

sys.path.append(str(engines.REPOSITORY / "deploy/examples/ranking"))

import local_node

EPOCH = datetime.fromtimestamp(0, UTC)
MICROSECOND = timedelta(microseconds=1)


def main() -> None:
    binary, *names = sys.argv[1:]
    assert names, "name at least one engine"
    # Spark returns local times without a zone.
    os.environ["TZ"] = "UTC"
    time.tzset()
    with tempfile.TemporaryDirectory() as directory:
        # `feast apply` searches its directory, so the node keeps its data elsewhere.
        exports = Path(directory, "exports")
        exports.mkdir()
        with local_node.started(Path(binary), Path(directory)) as node:
            history = History(node.url)
            history.play()
            export(local_node.Node(node.binary, node.url, exports))
        os.chdir(exports)
        check_engines(history, names)


def export(node: local_node.Node) -> None:
    """Runs the commands of the manual, for both tenants, and also for times that are ahead."""
    until = (datetime.now(UTC) + timedelta(hours=1)).isoformat()
    for command in engines.recipe("Export").replace("\\\n", "").splitlines():
        node.run(*shlex.split(command)[1:], "--to", until, "--tenant", "default|other")


def check_engines(history: History, names: list[str]) -> None:
    settings = {
        "cutoff": EPOCH + history.cutoff * MICROSECOND,
        "outcome_window": OUTCOME_WINDOW * MICROSECOND,
        "feature_age_max": FEATURE_AGE_MAX * MICROSECOND,
    }
    expected = history.training_set()
    assert len(expected) > 400 and 100 < sum(row["outcome"] > 0 for row in expected.values()) < 400
    labels = {(row["outcome"], row["outcome_missing"]) for row in expected.values()}
    assert {(1, False), (0, False), (0, True)} <= labels
    all_times = []
    for name in names:
        rows = engines.ENGINES[name](**settings)
        assert leaks(rows) == set(), f"{name} has features that arrived after the predictions {leaks(rows)}"
        times = {row["prediction_id"]: row.pop("predicted_at").replace(tzinfo=UTC) for row in rows}
        assert len(times) == len(rows), f"{name} has a prediction twice"
        assert times.keys() == expected.keys(), f"{name} differs in the predictions {times.keys() ^ expected.keys()}"
        wrong = [(row, expected[row["prediction_id"]]) for row in rows if row != expected[row["prediction_id"]]]
        assert not wrong, f"{name} has {len(wrong)} wrong rows. The first, and what it should be: {wrong[0]}"
        check_times(history, times)
        all_times.append(times)
        print(f"{name}: {len(rows)} rows as expected; none has a feature that arrived after its prediction")
    assert all(times == all_times[0] for times in all_times), "the engines differ in the times of predictions"
    if "feast" in names:
        assert leaks(engines.with_feast_defaults(**settings)) == set(LEAKING_USERS)
        print("feast: without filter_by_created_timestamp, the late features leak, as the manual says")


def check_times(history: History, times: dict[str, datetime]) -> None:
    for identifier, found in times.items():
        first = history.named("prediction", prediction_id=identifier)[0]
        at = (found - EPOCH) // MICROSECOND
        assert min(first.timestamp, first.sent) <= at <= min(first.timestamp, first.acknowledged), identifier


def leaks(rows: list[dict]) -> set[str]:
    return {row["prediction_id"] for row in rows if row["budget"] == LEAK}


if __name__ == "__main__":
    main()
