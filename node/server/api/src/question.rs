//! Questions: a search with stages, whose answer is a table.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::open_enum::open_enum;
use crate::wording::{human_bytes, human_count, human_duration};

/// The answer of [`QUESTION_PATH`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Table {
    /// The columns.
    pub columns: Vec<Column>,
    /// The rows, with a cell for each column. An empty cell is `null`. In a column of numbers, an integer that a float would
    /// round is a string, and so is a value that does not fit the type.
    pub rows: Vec<Vec<Value>>,
    /// Whether `head` or the limit of rows has left out rows.
    pub is_cut: bool,
    /// The measures for which some lines had no readable value.
    pub unread: Vec<Unread>,
    /// Sentences about how the question was read, and about what the table leaves out.
    pub notes: Vec<String>,
    /// For each row, the way to its lines. Empty unless the request asks for it, and the rows are groups of lines.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
}

/// A column of a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// The type of its cells.
    #[serde(rename = "type")]
    pub kind: ColumnType,
    /// Whether it tells the rows apart, as the groups of `stats` do. The other columns are values.
    pub is_group: bool,
    /// For a column of `bin`, the length of a bin in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<f64>,
    /// For plain numbers whose name tells their unit, the seconds that 1 means, such as 0.001 for `took_ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<f64>,
    /// Whether the column counts lines, so that a bin without a row stands for 0.
    pub is_count: bool,
}

open_enum! {
    /// The type of a column.
    ColumnType {
        /// Strings.
        Text = "text",
        /// Numbers without a unit.
        Number = "number",
        /// Numbers of seconds.
        Duration = "duration",
        /// Numbers of bytes.
        Bytes = "bytes",
        /// Numbers from 0 to 1.
        Share = "share",
        /// Strings in RFC 3339, with the offset of the requested zone.
        Time = "time",
    }
}

/// The lines that a measure has left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Unread {
    /// The name of the measure.
    pub column: String,
    /// The number of lines without a readable value.
    pub lines: u64,
}

/// The way from a row to its lines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Link {
    /// A search for the lines. It is a question if they are selected by computed columns.
    pub search: String,
    /// The start of the row's bin, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// Its end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<String>,
}

impl Column {
    /// Returns a cell for people: rounded, and with its unit.
    pub fn show(&self, cell: &Value) -> String {
        let Some(number) = cell.as_f64() else { return cell_text(cell) };
        let (sign, size) = (if number < 0.0 { "-" } else { "" }, number.abs());
        let rounded = |number: f64| {
            let digits = if number >= 100.0 { format!("{number:.2}") } else { format!("{number:.3e}") };
            digits.parse().unwrap_or(number).to_string()
        };
        let text = match self.kind {
            ColumnType::Duration if size >= 60.0 => {
                human_duration(Duration::try_from_secs_f64(size).unwrap_or(Duration::MAX))
            }
            ColumnType::Duration if size >= 1.0 || size == 0.0 => format!("{}s", rounded(size)),
            ColumnType::Duration => format!("{}ms", rounded(size * 1e3)),
            ColumnType::Bytes => human_bytes(size.round() as u64),
            ColumnType::Share => format!("{}%", rounded(size * 100.0)),
            _ if self.is_count => human_count(size as u64),
            _ if self.is_group => size.to_string(),
            _ => rounded(size),
        };
        format!("{sign}{text}")
    }
}

/// Returns a cell as plain text.
pub fn cell_text(cell: &Value) -> String {
    match cell {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        // Rust prints no exponent.
        other => {
            other.as_f64().filter(|_| other.is_f64()).map_or_else(|| other.to_string(), |number| number.to_string())
        }
    }
}

/// Returns the number in a cell. It rounds a long integer.
pub fn cell_number(cell: &Value) -> Option<f64> {
    cell.as_f64().or_else(|| cell.as_str()?.parse().ok())
}

/// The route that answers a question.
pub const QUESTION_PATH: &str = "/logmesh/v1/question";
