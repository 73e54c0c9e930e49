-- One row for each prediction, with the features that were known at its time and the outcome that followed.
-- Reads the exports `predictions`, `features` and `outcomes` in the current directory, and needs the variables `cutoff`,
-- `outcome_window` and `feature_age_max`. deploy/manual/guides/training-sets.md has the rules; spark.sql follows the same.
WITH settings AS (
    SELECT
        coalesce(getvariable('cutoff')::TIMESTAMPTZ, error('set the variable cutoff')) AS cutoff,
        coalesce(getvariable('outcome_window')::INTERVAL, error('set the variable outcome_window')) AS outcome_window,
        coalesce(getvariable('feature_age_max')::INTERVAL, error('set the variable feature_age_max')) AS feature_age_max
),

-- A prediction was made no later than it was accepted, even if the clock of its host is ahead.
first_predictions AS (
    SELECT logged.*, least(timestamp, accepted_at) AS predicted_at
    FROM read_parquet('predictions/*/date=*/*.parquet', hive_partitioning = false) AS logged, settings
    WHERE prediction_id IS NOT NULL AND accepted_at <= cutoff
    QUALIFY row_number() OVER (PARTITION BY tenant, prediction_id ORDER BY predicted_at, time_unix_nano) = 1
),

-- While its window is open, a prediction without an outcome may still get one. Times are subtracted as microseconds,
-- because a day of the session's time zone may have 23 or 25 hours.
closed_predictions AS (
    SELECT first_predictions.*
    FROM first_predictions, settings
    WHERE epoch_us(cutoff) - epoch_us(predicted_at) >= epoch(outcome_window) * 1000000
),

-- A feature is known once its time has come and a node has accepted it.
known_features AS (
    SELECT *, greatest(timestamp, accepted_at) AS known_at
    FROM read_parquet('features/*/date=*/*.parquet', hive_partitioning = false)
    WHERE accepted_at IS NOT NULL
),

-- A feature that arrives after a newer one never applies. Each of the others applies until the next becomes known.
current_features AS (
    SELECT *
    FROM known_features
    QUALIFY timestamp = max(timestamp) OVER (PARTITION BY tenant, user_id ORDER BY known_at)
        AND row_number() OVER (
            PARTITION BY tenant, user_id, known_at ORDER BY timestamp DESC, accepted_at DESC, time_unix_nano DESC
        ) = 1
),

matches AS (
    SELECT p.tenant, p.prediction_id, f.* EXCLUDE (tenant, user_id)
    FROM closed_predictions AS p
    ASOF JOIN current_features AS f ON p.tenant = f.tenant AND p.user_id = f.user_id AND p.predicted_at >= f.known_at
    CROSS JOIN settings
    WHERE epoch_us(p.predicted_at) - epoch_us(f.timestamp) <= epoch(feature_age_max) * 1000000
),

-- The maximum does not count an outcome twice if it was logged twice. The cast makes true 1 and false 0.
results AS (
    SELECT p.tenant, p.prediction_id, max(o.value::DOUBLE) AS outcome
    FROM closed_predictions AS p
    JOIN read_parquet('outcomes/*/date=*/*.parquet', hive_partitioning = false) AS o USING (tenant, prediction_id)
    CROSS JOIN settings
    WHERE o.accepted_at <= cutoff
        AND epoch_us(o.timestamp) - epoch_us(p.predicted_at) BETWEEN 0 AND epoch(outcome_window) * 1000000
    GROUP BY ALL
)

SELECT
    p.* EXCLUDE (
        timestamp, time_unix_nano, accepted_at, service_name, severity_text, trace_id, span_id, body, labels, attributes
    ),
    f.* EXCLUDE (
        timestamp, time_unix_nano, accepted_at, service_name, severity_text, trace_id, span_id, body, labels, attributes,
        tenant, prediction_id, known_at
    ),
    coalesce(r.outcome, 0) AS outcome,
    r.outcome IS NULL AS outcome_missing
FROM closed_predictions AS p
LEFT JOIN matches AS f ON p.tenant = f.tenant AND p.prediction_id = f.prediction_id
LEFT JOIN results AS r ON p.tenant = r.tenant AND p.prediction_id = r.prediction_id
