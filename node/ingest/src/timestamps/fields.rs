//! Ranks the names of fields that can hold the time of a line.

/// Returns the rank of a field as the time of its line or document, or `None` if it holds no such time. The lowest rank
/// wins. Names that only loggers use come before those that programs also give to their own dates.
pub fn field_rank(name: &str) -> Option<u8> {
    Some(match name {
        // Elastic's schema and Logstash; Serilog's compact format.
        "@timestamp" => 0,
        "@t" => 1,
        // winston, structlog, tracing, GELF; pino, slog, logrus, Docker; zap, go-kit, Caddy.
        "timestamp" => 2,
        "time" => 3,
        "ts" => 4,
        // journald; Log4j; OpenTelemetry; Serilog and .NET; Python.
        "__REALTIME_TIMESTAMP" => 5,
        "instant" => 6,
        "timeMillis" => 7,
        "timeUnixNano" | "time_unix_nano" => 8,
        "Timestamp" | "TimeStamp" | "timeStamp" | "TIMESTAMP" => 9,
        "asctime" => 10,
        // nginx, Traefik, Envoy, Cloudflare.
        "time_iso8601" => 11,
        "time_local" => 12,
        "StartUTC" => 13,
        "StartLocal" | "EdgeStartTimestamp" => 14,
        // CloudTrail, Kubernetes' audit log, Azure, Windows' events, VictoriaLogs and Splunk.
        "eventTime" | "EventTime" | "event_time" => 15,
        "requestReceivedTimestamp" => 16,
        "TimeGenerated" | "TimeCreated" => 17,
        "_time" | "_timestamp" | "@time" | "log_time" | "logTime" | "logtime" => 18,
        "Time" | "TIME" => 19,
        // MongoDB and Grafana; zap's development format; Monolog.
        "t" => 20,
        "T" => 21,
        "datetime" | "dateTime" | "DateTime" | "date_time" => 22,
        "date" | "Date" => 23,
        _ => return None,
    })
}
