//! Recognises the configurations of other shippers than Promtail, so that the refusal can say what to do.

use regex::Regex;

/// Returns the refusal for a file that could not be imported, if it belongs to another program.
pub(super) fn refusal(bytes: &[u8]) -> Option<String> {
    let text = logmesh_ingest::text::decode(bytes).ok()?;
    let has = |mark: &str| Regex::new(&format!("(?m-u)^(?:{mark})")).expect("the marks are valid").is_match(&text);
    if has("scrape_configs:") {
        return None;
    }
    let (_, name, setting, path) = SHIPPERS.iter().find(|(mark, ..)| has(mark))?;
    Some(format!(
        "is a configuration of {name}, and only those of Promtail are translated. To send from {name}, point {setting} at \
         http://NODE:3100{path}. Or let the node read the logs, with `logmesh run --collect`"
    ))
}

const PUSH: &str = "/loki/api/v1/push";
/// The beginning of a typical line, the program, its setting for the destination, and the path that this needs.
const SHIPPERS: [(&str, &str, &str, &str); 5] = [
    (r#"\s*(loki|local|discovery|otelcol|prometheus)\.[\w.]+\s+"\w+"\s*\{"#, "Alloy", "the url of loki.write", PUSH),
    (r"logs:", "Grafana Agent", "the url of its clients", PUSH),
    (r"sinks:|\[sinks\.", "Vector", "the endpoint of a sink of the type loki", ""),
    (r"\[(INPUT|OUTPUT)\]|pipeline:", "Fluent Bit", "the output loki", PUSH),
    (r"exporters:", "the OpenTelemetry Collector", "the exporter otlphttp", "/otlp"),
];
