//! The filter of a rule: stages of LogQL that a record must pass. A rule stores LogQL instead of words, so that it keeps its
//! meaning when the reading of words changes.

use logmesh_analysis::capture::Capture;
use logmesh_analysis::words::{Words, all_streams, is_meant_as_logql};
use logmesh_logql::{
    ERROR, Expr, FieldLimit, LabelFilter, LineFilter, LineOp, LogExpr, MatchOp, Matcher, ParseError, Predicate, Stage,
    needed_labels, parse, reads_level,
};
use logmesh_protocol::reading::Reading;
use logmesh_protocol::record::DETECTED_LEVEL;
use parking_lot::Mutex;

/// A checked filter.
#[derive(Debug)]
pub(super) struct Condition {
    log: LogExpr,
    reading: Reading,
    /// Compiled copies that no delivery uses. Each has buffers, and compiling one can take longer than a push.
    spare: Mutex<Vec<Predicate>>,
}

impl Condition {
    /// Checks stages such as `| json | status="200"`.
    pub(super) fn new(filter: &str, reading: Reading) -> Result<Self, String> {
        let log = read(filter)?;
        if log.stages.iter().any(Stage::has_wildcard) {
            return Err("filter: forwarders of 0.3.0 cannot read `wildcard`; write a regular expression".to_owned());
        }
        let is_template = |stage: &&Stage| matches!(stage, Stage::LineFormat(_) | Stage::LabelFormat(_));
        let templates = String::from_iter(log.stages.iter().filter(is_template).map(Stage::to_string));
        let mut names = templates.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        if names.any(|name| ["now", "__timestamp__"].contains(&name)) {
            return Err("filter: a template in a rule cannot read a time".to_owned());
        }
        let is_empty = |stage: &Stage| matches!(stage, Stage::LineFilter(filter) if filter.keeps_all());
        if !log.stages.iter().any(|stage| stage.is_filter() && !is_empty(stage)) {
            return Err("filter: it tests nothing, and therefore matches every line".to_owned());
        }
        let compiled =
            Predicate::reading(&log, FieldLimit::Unnamed, reading).map_err(|error| format!("filter: {error}"))?;
        Ok(Self { log, reading, spare: Mutex::new(vec![compiled]) })
    }

    /// Tells whether a record can pass because it lacks a text. Labels for which `is_intact` holds do not count.
    pub(super) fn has_exceptions(&self, is_intact: &dyn Fn(&str) -> bool) -> bool {
        let excludes = |filter: &LineFilter| {
            matches!(filter.op, LineOp::NotContains | LineOp::NotMatch | LineOp::NotPattern | LineOp::NotWords)
        };
        self.log.stages.iter().any(|stage| match stage {
            Stage::LineFilter(filter) => excludes(filter),
            Stage::LabelFilter(filter) => excludes_value(filter, is_intact),
            Stage::LabelsOrWords(labels, lines) => {
                labels.iter().any(|filter| excludes_value(filter, is_intact)) || lines.iter().any(excludes)
            }
            Stage::LineFormat(_) | Stage::LabelFormat(_) => true,
            Stage::Json(_) | Stage::Logfmt { .. } | Stage::Fields(_) | Stage::Pattern(_) | Stage::Regexp(_) => false,
            Stage::Unpack | Stage::Decolorize | Stage::Drop(_) | Stage::Keep(_) => false,
        })
    }

    /// Returns a compiled filter for one thread.
    pub(super) fn lend(&self) -> Predicate {
        let spare = self.spare.lock().pop();
        spare.unwrap_or_else(|| {
            Predicate::reading(&self.log, FieldLimit::Unnamed, self.reading).expect("it has compiled before")
        })
    }

    /// Keeps a result of [`Condition::lend`] for the next delivery.
    pub(super) fn take_back(&self, predicate: Predicate) {
        let mut spare = self.spare.lock();
        if spare.len() < SPARE_MAX {
            spare.push(predicate);
        }
    }
}

/// Returns the names of the labels and fields that a filter reads, or `None` if it is invalid or may read any.
pub(super) fn tested_names(filter: &str) -> Option<Vec<String>> {
    needed_labels(&read(filter).ok()?.stages)
}

/// Tells whether a filter has words or `fields`, or tests the detected level.
pub(super) fn depends_on_reading(filter: &str) -> bool {
    read(filter).is_ok_and(|log| log.stages.iter().any(Stage::is_addition) || reads_level(&log.stages))
}

fn excludes_value(filter: &LabelFilter, is_intact: &dyn Fn(&str) -> bool) -> bool {
    match filter {
        LabelFilter::Text(Matcher { name, op, value }) => {
            let is_negative = value.is_empty() || matches!(op, MatchOp::NotEqual | MatchOp::NotMatch);
            let is_harmless = name == DETECTED_LEVEL || (name == ERROR && *op == MatchOp::Equal) || is_intact(name);
            is_negative && !is_harmless
        }
        LabelFilter::Ip { name, negative, .. } => *negative && !is_intact(name),
        LabelFilter::Compare { .. } => false,
        LabelFilter::And(one, other) | LabelFilter::Or(one, other) => {
            excludes_value(one, is_intact) || excludes_value(other, is_intact)
        }
    }
}

fn read(filter: &str) -> Result<LogExpr, String> {
    if filter.len() > FILTER_BYTES_MAX {
        return Err(format!("filter: it has more than {FILTER_BYTES_MAX} bytes"));
    }
    match parse(&format!("{}\n{filter}", all_streams())) {
        Ok(Expr::Log(log)) => Ok(log),
        Err(error) if filter.trim_start().starts_with(['|', '!']) => {
            Err(format!("filter: {}", ParseError { line: error.line.saturating_sub(1), ..error }))
        }
        Ok(Expr::Metric(_)) | Err(_) => {
            Err("filter: expected stages without a selector, such as | json | status=\"200\"".to_owned())
        }
    }
}

/// Returns the filter for a search in words, with the stages of the `saved` fields that it tests. It does not depend on any logs.
pub(super) fn translate(words: &str, saved: &[Capture]) -> Result<String, String> {
    if is_meant_as_logql(words) {
        return Err("words: this is LogQL; give its selector as the selector, and its stages as the filter".to_owned());
    }
    let query = Words::read(words).and_then(|words| words.avoiding_wildcards().query(&all_streams(), |_| false));
    let mut query = query.map_err(|error| format!("words: {error}"))?;
    // The regular expression misses metadata and escapes, so the rule would remove lines that have the word.
    if query.stages.iter().flat_map(Stage::line_filters).any(|filter| filter.op == LineOp::NotMatch) {
        return Err("words: a rule cannot exclude a word with a star in its middle; write `-a*` for `-a*b`".to_owned());
    }
    saved.iter().for_each(|field| field.add_to(&mut query, 0, false));
    let LogExpr { selector, stages } = query;
    let all = all_streams().selector;
    let matchers = selector.matchers.into_iter().filter(|matcher| !all.matchers.contains(matcher));
    let stages = Vec::from_iter(matchers.map(|matcher| Stage::LabelFilter(LabelFilter::Text(matcher))).chain(stages));
    if stages.is_empty() {
        return Err("words: there are none".to_owned());
    }
    let skipped = all.to_string().len();
    Ok(LogExpr { selector: all, stages }.to_string()[skipped..].trim_start().to_owned())
}

/// Maximum size of a filter. The history stores it next to its words, within the size of a policy.
const FILTER_BYTES_MAX: usize = 16 << 10;
/// Maximum compiled copies of a filter between deliveries. Further ones are compiled when they are needed.
const SPARE_MAX: usize = 64;
