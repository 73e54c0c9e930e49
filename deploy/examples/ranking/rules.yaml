# Watches one version of the model. The example fills in the version. In production, an interval of a minute is enough.
groups:
  - name: ranker-$version
    interval: 2s
    rules:
      - alert: FeatureDiffersFromTraining
        expr: sum(count_over_time({service_name="ranker"} | event_name="prediction" | model_version="$version" [1h]))
        labels:
          model_version: $version
        annotations:
          logmesh_condition: difference
          logmesh_saved: training-$version
          logmesh_fields: features_*
          logmesh_unit: user_id
          logmesh_threshold: "0.25"
      - alert: ModelTooOld
        expr: sum(count_over_time({service_name="ranker"} | event_name="prediction" | model_version="$version" [1h]))
        labels:
          model_version: $version
        annotations:
          logmesh_condition: age
          logmesh_trained: trained_at
          logmesh_max_age: 30d
