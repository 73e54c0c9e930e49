//! The reasons why lines may have been misread, each with the flag that removes it.

use std::collections::BTreeMap;

use logmesh_analysis::compare::plain_number;
use logmesh_ingest::table::{LOCAL_NUMBERS, Row, UNFIT};
use logmesh_ingest::text::{Encoding, describe_misencoded, without_colours};
use logmesh_ingest::timestamps::Doubt;
use serde::Serialize;

use super::super::output::printable;
use super::super::pieces::Piece;

/// A cause, and the lines that it concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Warning {
    cause: String,
    /// Empty if no flag helps.
    flag: &'static str,
    lines: u64,
    /// The first source with such a line.
    file: String,
    /// The beginning of the first such line.
    #[serde(skip)]
    example: Option<String>,
}

/// Returns the warnings about a piece. Each doubt has the index of its first record and the number of records.
pub(super) fn of(
    file: &str,
    piece: &Piece,
    rows: &[Row<'_>],
    doubts: &BTreeMap<Doubt, (usize, u64)>,
    encoding: Option<&'static Encoding>,
) -> Vec<Warning> {
    let warning = |cause, flag, lines, example| Warning { cause, flag, lines, file: file.to_owned(), example };
    let example = |at: usize| {
        let line = without_colours(piece.records[at].as_bytes());
        Some(printable(&String::from_iter(String::from_utf8_lossy(&line).chars().take(EXAMPLE_CHARACTERS_MAX))))
    };
    let of_time = |(doubt, (at, lines)): (&Doubt, &(usize, u64))| {
        let flag = if doubt.is_about_zone() { "--time-zone" } else { "--time-format" };
        warning(doubt.to_string(), flag, *lines, example(*at))
    };
    let of_encoding = || warning(describe_misencoded(encoding), "--encoding", piece.misencoded, None);
    let unfit = || (0..rows.len()).filter(|at| rows[*at].is_unfit);
    let of_header = unfit().next().map(|at| warning(UNFIT.to_owned(), "--header", unfit().count() as u64, example(at)));
    let is_local_number = |cell: &str| {
        cell.ends_with(char::is_numeric)
            && (cell.contains(',') || !cell.is_ascii())
            && [',', '.'].into_iter().any(|sign| plain_number(cell, sign).is_some())
    };
    let mut local = (0..rows.len()).filter(|at| rows[*at].fields.iter().any(|(_, cell)| is_local_number(cell)));
    let of_numbers =
        local.next().map(|at| warning(LOCAL_NUMBERS.to_owned(), "", 1 + local.count() as u64, example(at)));
    doubts
        .iter()
        .map(of_time)
        .chain((piece.misencoded > 0).then(of_encoding))
        .chain(of_header)
        .chain(of_numbers)
        .collect()
}

impl Warning {
    /// Adds this to the warnings so far. Returns the text for the user if the cause is new.
    pub(super) fn add_to(self, all: &mut Vec<Self>) -> Option<String> {
        if let Some(known) = all.iter_mut().find(|known| known.cause == self.cause) {
            known.lines += self.lines;
            return None;
        }
        let example = self.example.as_ref().map_or_else(String::new, |line| format!(", as in `{line}`"));
        let advice = if self.flag.is_empty() { "" } else { "; name the right one with " };
        let text = format!("{}: {}{example}{advice}{}", self.file, self.cause, self.flag);
        all.push(self);
        Some(text)
    }
}

/// Maximum characters of a line that a warning quotes.
const EXAMPLE_CHARACTERS_MAX: usize = 60;
