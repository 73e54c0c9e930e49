//! LogQL: parsing, planning and evaluation of queries.
//!
//! [`parse`] converts the text into a typed tree ([`Expr`]). [`plan()`] derives the [`Part`] of the query that every node
//! evaluates over its own records, with a [`Runner`]. The coordinator combines the [`Partial`] results of the nodes
//! with [`Merge`] into a [`QueryResult`], which is written as Loki's JSON.
//!
//! This crate must never do I/O, read a clock, or panic on input from clients or peers.

mod access;
mod ast;
mod budget;
mod captures;
mod conditions;
mod distribution;
mod error;
mod exact;
mod field_paths;
mod fingerprint;
mod focus;
mod groups;
mod inflation;
mod ip;
mod lexer;
mod loki_3;
mod lookup;
mod parser;
mod partial;
mod paths;
mod patterns;
mod phrase;
mod pipeline;
mod plan;
mod predicate;
pub mod question;
mod repeated;
mod result;
mod root;
mod row_pipeline;
mod runner;
mod selector;
mod series_labels;
mod spelling;
mod summary;
mod time;

pub use ast::{
    BinaryOp, BinaryOperation, CompareOp, Conversion, Expr, Extraction, FormatValue, Grouping, LabelFilter,
    LabelFormat, LabelPick, LabelReplace, LineFilter, LineOp, LinePattern, LogExpr, MatchGroup, MatchOp, MatchSide,
    Matcher, Matching, MetricExpr, Quantity, RangeAggregation, RangeOp, Selector, Stage, Unwrap, VectorAggregation,
    VectorOp, pretty, ranges_of,
};
pub use budget::{Budget, Lease, Pool};
pub use distribution::Distribution;
pub use error::{EvalError, ParseError, PlanError, TimeError, abridged};
pub use exact::{CompactSum, ExactSum, Moments};
pub use field_paths::json_field_paths;
pub use fingerprint::{DETECTED_LEVELS, Fingerprint};
pub use focus::{Focus, Focused, Rounding};
pub use groups::{GroupsPart, Pass, limit_threads};
pub use lexer::{skip_blank, token_len};
pub use lookup::Lookup;
pub use parser::{
    NESTING_MAX, QUERY_BYTES_MAX, REGEXES_MAX, RegexAllowance, TERMS_MAX, is_same_selector, parse, parse_quantity,
    parse_request, parse_selector, parse_stored_selector,
};
pub use partial::{Entry, Pane, Partial, SeriesPart};
pub use phrase::Phrase;
pub use pipeline::{
    ERROR, ERROR_DETAILS, FIELDS_MAX, FieldLimit, KeyedValue, LineTest, RowLabels, keyed_values, needed_labels,
    push_sanitized, reads_level,
};
pub use plan::{
    CELLS_MAX, CUTS_MAX, Cuts, Direction, ENTRIES_BYTES_MAX, INNER_SERIES_MAX, PANES_MAX, POINTS_MAX, Part, PartScan,
    PartText, Piece, Plan, QueryParams, VALUES_MAX, dynamic_step, plan,
};
pub use predicate::Predicate;
pub use question::{Dimension, Unit, Value, unit_of_name};
pub use repeated::{Repeated, Source};
pub use result::{Encoding, QueryResult, Sample, SeriesPoints, Stream, StreamEntry, json_string_bytes, write_streams};
pub use root::{Answered, Merge, MergedEntry, Scanner};
pub use row_pipeline::RowPipeline;
pub use runner::{
    Counter, EntryReader, FIXED_KEYS_BYTES_MAX, FieldEntry, FieldReader, FieldSample, FieldScan, Implied, Layer,
    Picker, ReadEntry, ReadField, Runner, Stats, label_of, lines_bytes, rows_within, unwrapped,
};
pub use selector::{StreamMatcher, required_by_all, selected, unselected};
pub use series_labels::SeriesLabels;
pub use spelling::{class_spelling, id_spelling, is_absent, usual_spelling};
pub use summary::{Retired, Summary};
pub use time::{parse_duration, parse_timestamp};
