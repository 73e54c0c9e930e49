//! The part of `logmesh status` about received records whose times may be wrong. They are no problem for `--check`,
//! because any sender can cause them.

use std::time::Duration;

use logmesh_api::status::DoubtfulTimes;

use super::super::output::{Colour, Paint, human_count, human_duration, printable};

/// Returns a line with the cause and the remedy.
pub(super) fn show(times: &DoubtfulTimes, paint: Paint) -> String {
    let DoubtfulTimes { protocol, cause, setting, records, last_seconds_ago } = times;
    let ago = human_duration(Duration::try_from_secs_f64(*last_seconds_ago).unwrap_or_default());
    let remedy = match setting {
        Some(setting) => format!("set {setting}"),
        None => "let the sender write times like 2026-12-17T11:51:57+01:00".to_owned(),
    };
    let said = format!("{protocol}: {cause} (records: {}, the last {ago} ago); {remedy}", human_count(*records));
    format!("times     {}\n", paint.paint(Colour::Yellow, &printable(&said)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_and_the_setting_are_named() {
        let json = r#"{"protocol":"syslog+udp","cause":"why","setting":"a.b","records":2,"last_seconds_ago":61}"#;
        let shown = show(&serde_json::from_str(json).unwrap(), Paint::plain());
        assert_eq!(shown, "times     syslog+udp: why (records: 2, the last 1m 1s ago); set a.b\n");
    }
}
