"""Builds the training set of duckdb.sql with Feast. Feast joins only features, so pandas joins the outcomes."""

from datetime import datetime, timedelta

import pandas
from feast import FeatureStore

FEATURES = ["profile:budget", "profile:visits", "profile:device"]
# The columns that every export has, and the day that pandas takes from the name of a directory.
STANDARD_COLUMNS = [
    *("timestamp", "time_unix_nano", "accepted_at", "service_name", "severity_text", "trace_id", "span_id"),
    *("body", "labels", "attributes", "date"),
]


def training_set(cutoff: datetime, outcome_window: timedelta) -> pandas.DataFrame:
    """Returns a row for each prediction of the tenant `default` whose window has ended at the cutoff."""
    predictions = labelled_predictions(cutoff, outcome_window).rename(columns={"predicted_at": "event_timestamp"})
    # Without the filter, Feast also joins features that arrived after the prediction.
    job = FeatureStore(".").get_historical_features(predictions, FEATURES, filter_by_created_timestamp=True)
    return job.to_df().rename(columns={"event_timestamp": "predicted_at"})


def labelled_predictions(cutoff: datetime, outcome_window: timedelta) -> pandas.DataFrame:
    predictions = accepted_until(cutoff, "predictions/default")
    predictions["predicted_at"] = predictions[["timestamp", "accepted_at"]].min(axis="columns")
    predictions = predictions.sort_values(["predicted_at", "time_unix_nano"]).drop_duplicates("prediction_id")
    predictions = predictions[predictions["predicted_at"] + outcome_window <= cutoff].drop(columns=STANDARD_COLUMNS)

    outcomes = accepted_until(cutoff, "outcomes/default")
    outcomes = outcomes.merge(predictions[["prediction_id", "predicted_at"]], on="prediction_id")
    timely = (outcomes["timestamp"] - outcomes["predicted_at"]).between(timedelta(0), outcome_window)
    # The cast makes true 1 and false 0.
    values = outcomes[timely].astype({"value": float}).groupby("prediction_id")["value"].max()
    labels = predictions["prediction_id"].map(values)
    return predictions.assign(outcome=labels.fillna(0), outcome_missing=labels.isna())


def accepted_until(cutoff: datetime, directory: str) -> pandas.DataFrame:
    events = pandas.read_parquet(directory)
    return events[events["prediction_id"].notna() & (events["accepted_at"] <= cutoff)].copy()
