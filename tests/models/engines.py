"""Builds the training set in the current directory with each engine, from the recipes of the manual."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
EXAMPLES = REPOSITORY / "deploy/examples/training-set"
MANUAL = REPOSITORY / "deploy/manual/guides/training-sets.md"


def recipe(heading: str) -> str:
    """Returns the first block of code below a heading of the manual."""
    return re.search(rf"^#+ {heading}\n.*?^```\w+\n(.*?)^```", MANUAL.read_text(), re.MULTILINE | re.DOTALL)[1]


def run_recipe(heading: str, **variables):
    """Runs a recipe with the example's files next to the exports, and returns its `rows`."""
    shutil.copytree(EXAMPLES, ".", dirs_exist_ok=True)
    exec(recipe(heading), variables)  # noqa: S102 (the recipe is code of the manual)
    return variables["rows"]


def with_duckdb(**settings) -> list[dict]:
    rows = run_recipe("DuckDB", **settings)
    # DuckDB needs pytz to return a time with a zone.
    rows = rows.select("* REPLACE (make_timestamp(epoch_us(predicted_at)) AS predicted_at)")
    return [dict(zip(rows.columns, row, strict=True)) for row in rows.fetchall()]


def with_spark(**settings) -> list[dict]:
    from pyspark.sql import SparkSession

    os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"
    os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    builder = SparkSession.builder.master("local[2]").config("spark.ui.enabled", "false")
    builder = builder.config("spark.ui.showConsoleProgress", "false")
    with builder.config("spark.sql.shuffle.partitions", "2").getOrCreate() as spark:
        return [row.asDict() for row in run_recipe("Spark", spark=spark, **settings).collect()]


def with_feast(**settings) -> list[dict]:
    shutil.copytree(EXAMPLES, ".", dirs_exist_ok=True)
    subprocess.run([Path(sys.executable).with_name("feast"), "apply"], check=True, stdout=subprocess.DEVNULL)
    sys.path.insert(0, os.getcwd())
    return records(run_recipe("Feast", **settings))


def with_feast_defaults(cutoff, outcome_window, **_) -> list[dict]:
    """Retrieves the features without filter_by_created_timestamp. Call `with_feast` first."""
    import feast_join
    from feast import FeatureStore

    predictions = feast_join.labelled_predictions(cutoff, outcome_window)
    predictions = predictions.rename(columns={"predicted_at": "event_timestamp"})
    return records(FeatureStore(".").get_historical_features(predictions, feast_join.FEATURES).to_df())


def records(frame) -> list[dict]:
    return frame.astype(object).where(frame.notna(), None).to_dict("records")


ENGINES = {"duckdb": with_duckdb, "spark": with_spark, "feast": with_feast}
