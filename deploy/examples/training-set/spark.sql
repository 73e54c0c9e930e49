-- One row for each prediction, with the features that were known at its time and the outcome that followed.
-- Reads the exports as the views `predictions`, `features` and `outcomes`, and needs the parameters `cutoff`,
-- `outcome_window` and `feature_age_max`. deploy/manual/guides/training-sets.md has the rules, and duckdb.sql follows the same.

-- A prediction was made no later than it was accepted, even if the clock of its host is ahead.
WITH numbered_predictions AS (
    SELECT
        *,
        least(timestamp, accepted_at) AS predicted_at,
        row_number() OVER (
            PARTITION BY tenant, prediction_id ORDER BY least(timestamp, accepted_at), time_unix_nano
        ) AS copy_number
    FROM predictions
    WHERE prediction_id IS NOT NULL AND accepted_at <= :cutoff
),

-- While its window is open, a prediction without an outcome may still get one.
closed_predictions AS (
    SELECT * EXCEPT (copy_number)
    FROM numbered_predictions
    WHERE copy_number = 1 AND predicted_at + :outcome_window <= :cutoff
),

-- A feature is known once its time has come and a node has accepted it.
known_features AS (
    SELECT *, greatest(timestamp, accepted_at) AS known_at
    FROM features
    WHERE accepted_at IS NOT NULL
),

ranked_features AS (
    SELECT *, max(timestamp) OVER (PARTITION BY tenant, user_id ORDER BY known_at) AS newest_known
    FROM known_features
),

-- A feature that arrives after a newer one never applies. Each of the others applies until the next becomes known.
current_features AS (
    SELECT
        * EXCEPT (newest_known),
        lead(known_at) OVER (
            PARTITION BY tenant, user_id ORDER BY known_at, timestamp, accepted_at, time_unix_nano
        ) AS replaced_at
    FROM ranked_features
    WHERE timestamp = newest_known
),

-- The maximum does not count an outcome twice if it was logged twice. The cast makes true 1 and false 0.
results AS (
    SELECT p.tenant, p.prediction_id, max(CAST(o.value AS DOUBLE)) AS outcome
    FROM closed_predictions AS p
    JOIN outcomes AS o ON p.tenant = o.tenant AND p.prediction_id = o.prediction_id
    WHERE o.accepted_at <= :cutoff AND o.timestamp BETWEEN p.predicted_at AND p.predicted_at + :outcome_window
    GROUP BY p.tenant, p.prediction_id
)

SELECT
    p.* EXCEPT (
        timestamp, time_unix_nano, accepted_at, service_name, severity_text, trace_id, span_id, body, labels, attributes
    ),
    f.* EXCEPT (
        timestamp, time_unix_nano, accepted_at, service_name, severity_text, trace_id, span_id, body, labels, attributes,
        tenant, user_id, known_at, replaced_at
    ),
    coalesce(r.outcome, 0) AS outcome,
    r.outcome IS NULL AS outcome_missing
FROM closed_predictions AS p
LEFT JOIN current_features AS f
    ON p.tenant = f.tenant AND p.user_id = f.user_id
    AND p.predicted_at >= f.known_at AND (f.replaced_at IS NULL OR p.predicted_at < f.replaced_at)
    AND p.predicted_at <= f.timestamp + :feature_age_max
LEFT JOIN results AS r ON p.tenant = r.tenant AND p.prediction_id = r.prediction_id
