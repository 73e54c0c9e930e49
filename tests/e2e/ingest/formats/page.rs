//! Writes the page of the manual: `introduction.txt`, and a row for each sample.

use super::sample::{Cell, Sample};

pub(super) fn render(samples: &[Sample]) -> String {
    let table = |is_syslog: bool| -> String {
        let rows = samples.iter().filter(|sample| sample.is_syslog() == is_syslog).map(row);
        std::iter::once(HEAD.to_owned()).chain(rows).collect()
    };
    let captured = samples.iter().filter(|sample| sample.program.is_some()).count();
    let text = super::read("introduction.txt").replace("{all}", &samples.len().to_string());
    text.replace("{captured}", &captured.to_string())
        .replace("{files}\n", &table(false))
        .replace("{syslog}\n", &table(true))
}

fn row(sample: &Sample) -> String {
    let cell =
        |cell: Cell, text: &str| if sample.unread.contains(&cell) { "**no**".to_owned() } else { text.to_owned() };
    let time = match &sample.time {
        None => "none",
        Some(_) if sample.needs_zone() => "yes, local",
        Some(_) => "yes",
    };
    let host = sample.host.as_deref().unwrap_or(if sample.is_syslog() { "sender" } else { "node" });
    let lines = match sample.text.lines().count() {
        1 => String::new(),
        count => count.to_string(),
    };
    let cells = [
        sample.name.clone(),
        cell(Cell::Time, time),
        cell(Cell::Level, sample.level.as_deref().unwrap_or("none")),
        cell(Cell::Host, host),
        cell(Cell::Lines, &lines),
        sample.settings.as_ref().map(|settings| format!("`{settings}`")).unwrap_or_default(),
        sample.program.clone().unwrap_or_default(),
    ];
    format!("| {} |\n", cells.join(" | "))
}

const HEAD: &str =
    "| format | time | level | host | joined lines | settings | written by |\n|---|---|---|---|---|---|---|\n";
