"""Exports the logs, joins them to a training set with DuckDB, and saves its features as a baseline."""

import contextlib
import csv
import time
from collections.abc import Sequence
from dataclasses import asdict, fields
from datetime import UTC, datetime, timedelta
from pathlib import Path

import duckdb
from local_node import Failure, Node
from ranker import Row
from service import STREAM
from shop import Item, Profile, Visit

JOIN = Path(__file__).resolve().parent.parent / "training-set/duckdb.sql"
# Real users need minutes or days.
OUTCOME_WINDOW = timedelta(seconds=1)
# The directory, the event and the columns of each export.
EXPORTS = [
    ("predictions", "prediction", "prediction_id:string,user_id:string,candidates:string,item:int,propensity:float"),
    ("features", "features", "user_id:string,budget:float,visits:int,device:string,favourite:string"),
    ("outcomes", "outcome", "prediction_id:string,value:float"),
]


def training_set(node: Node, catalogue: Sequence[Item]) -> list[Row]:
    """Returns a row for each prediction so far, the oldest first."""
    time.sleep(OUTCOME_WINDOW.total_seconds())
    settings = {"cutoff": datetime.now(UTC), "outcome_window": OUTCOME_WINDOW, "feature_age_max": timedelta(days=1)}
    for directory, event, columns in EXPORTS:
        node.show("export", f'{STREAM} | event_name="{event}"', "--since", "1d", "--out", directory, "--field", columns)
    with contextlib.chdir(node.directory), duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        for name, value in settings.items():
            database.execute(f"SET VARIABLE {name} = ?", [value])
        joined = database.sql(JOIN.read_text()).order("split_part(prediction_id, '-', 2)::INT")
        columns = "user_id, candidates, item, propensity, outcome, budget, visits, device, favourite"
        table = joined.select(columns).fetchall()
    rows = []
    for user, candidates, item, propensity, outcome, *features in table:
        if None in features:
            raise Failure(f"the features of {user} were not logged before the prediction")
        visit = Visit(user, Profile(*features), tuple(catalogue[int(number)] for number in candidates.split()))
        rows.append(Row(visit, catalogue[item], propensity, outcome > 0))
    return rows


def save_baseline(node: Node, version: str, rows: Sequence[Row]) -> None:
    """Saves the features with which a version was trained, under the names that predictions give them."""
    name = f"training-{version}"
    with (node.directory / f"{name}.csv").open("w", newline="") as file:
        writer = csv.DictWriter(file, ["user_id", *(field.name for field in fields(Profile))])
        writer.writeheader()
        writer.writerows({"user_id": row.visit.user, **asdict(row.visit.profile)} for row in rows)
    node.show("baseline", "save", name, "--file", f"{name}.csv", "--prefix", "features", "--unit", "user_id")
