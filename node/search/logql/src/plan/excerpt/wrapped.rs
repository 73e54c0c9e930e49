//! Recognises pipelines that replace each line by one of its JSON strings, so that a scan can test and shorten this text
//! like a stored line.

use std::sync::OnceLock;

use logmesh_base::rows::{self, LineText, Shorten, Wrapped};
use logmesh_template::Interrupt;

use super::uses::{End, Uses, push_key};
use super::{NeededFields, decoded};
use crate::ast::{LabelFilter, LineFilter, LineOp, LinePattern, MatchOp, Matcher, Stage};
use crate::paths::{PathStep, parse_path};
use crate::pipeline::{ENTRY, LineTest, compile_template, family, unchanged};

/// How pipelines read the text in a string.
#[derive(Debug)]
pub(super) struct WrappedText {
    source: Source,
    rivals: NeededFields,
    packed: Option<NeededFields>,
    tests: Vec<LineTest>,
    /// `None` if no other stage reads the text. `Some(None)` if they need all of it.
    inner: Option<Option<NeededFields>>,
    pub(super) interrupt: OnceLock<Interrupt>,
}

/// The string that becomes the line.
#[derive(Debug, PartialEq)]
struct Source {
    parser: Stage,
    label: String,
    /// `None` if the label is the flattened name of the field.
    keys: Option<Vec<String>>,
    /// The filters of the new line.
    filters: Vec<LineFilter>,
}

impl WrappedText {
    /// Returns `None` unless all pipelines unwrap the same string, filter it alike, and use it in no other way.
    pub(super) fn of(pipelines: &[(&[Stage], End<'_>)]) -> Option<Self> {
        let (source, _) = Source::of(pipelines.first()?.0)?;
        let mut rivals = Uses::default();
        let exists = Matcher { name: source.label.clone(), op: MatchOp::NotEqual, value: String::new() };
        rivals.add(&[source.parser.clone(), Stage::LabelFilter(LabelFilter::Text(exists))], End::default())?;
        let (mut inner, mut is_read) = (Some(Uses::default()), false);
        for (stages, end) in pipelines {
            let (_, at) = Source::of(stages).filter(|(other, _)| *other == source && !end.needs_length)?;
            if stages[at] != Stage::Unpack {
                let (mut others, blank) = (Uses::default(), [Stage::LineFormat(String::new())]);
                others.add(&[&stages[..at], &blank, &stages[at + 1..]].concat(), *end)?;
                let is_used = others.has_all_metadata || others.metadata.contains_key(family(&source.label));
                (!is_used && !rivals.fields.keys().any(|field| others.fields.contains_key(field))).then_some(())?;
            }
            let (filtered, later) = stages[at + 1..].split_at(unchanged(&stages[at + 1..]));
            let rest = filtered.iter().filter(|stage| !matches!(stage, Stage::LineFilter(_))).chain(later);
            let rest = Vec::from_iter(rest.cloned());
            is_read |= rest.iter().any(Stage::reads_line);
            inner = inner.and_then(|mut uses| uses.add(&rest, *end).map(|_| uses));
        }
        let mut tests: Vec<_> = source.filters.iter().map(LineTest::new).collect::<Result<_, _>>().ok()?;
        tests.sort_by_key(LineTest::cost);
        let (rivals, inner) = (NeededFields::new(rivals)?, is_read.then(|| inner.and_then(undetached)));
        Some(Self { source, rivals, packed: packed_fields(pipelines), tests, inner, interrupt: OnceLock::new() })
    }
}

impl Wrapped for WrappedText {
    fn label(&self) -> &str {
        &self.source.label
    }

    fn rivals(&self) -> &dyn Shorten {
        &self.rivals
    }

    fn outer(&self) -> Option<&dyn Shorten> {
        Some(self.packed.as_ref()?)
    }

    fn is_source(&self, path: &[&[u8]]) -> bool {
        let Some(keys) = &self.source.keys else {
            let mut name = String::new();
            path.iter().for_each(|key| push_key(&mut name, &decoded(key)));
            return name == self.source.label;
        };
        keys.iter().map(String::as_bytes).eq(path.iter().copied())
    }

    fn tests(&self) -> Vec<rows::LineTest<'_>> {
        self.tests.iter().map(|test| test.for_scan(self.interrupt.get_or_init(Interrupt::default))).collect()
    }

    fn inner(&self) -> LineText<'_> {
        match &self.inner {
            None => LineText::Lengths,
            Some(Some(fields)) => LineText::Excerpts(fields),
            Some(None) => LineText::Lines,
        }
    }
}

impl Source {
    /// Returns the string that the first change of the line takes, and the index of this stage.
    fn of(stages: &[Stage]) -> Option<(Self, usize)> {
        let at = unchanged(stages);
        let mut before = stages[..at].iter().filter(|stage| !matches!(stage, Stage::LabelFilter(_)));
        let (parser, label, keys) = match (before.next(), before.next(), stages.get(at)?) {
            (None, _, Stage::Unpack) => (Stage::Unpack, ENTRY.to_owned(), Some(vec![ENTRY.to_owned()])),
            (Some(parser @ Stage::Json(fields)), None, Stage::LineFormat(template)) => {
                let label = copied_label(template)?;
                let keys = match Vec::from_iter(fields.iter().filter(|field| field.label == label))[..] {
                    _ if fields.is_empty() => None,
                    [field] => Some(keys_of(&field.expression)?),
                    _ => return None,
                };
                (parser.clone(), label, keys)
            }
            _ => return None,
        };
        let after = stages[at + 1..].iter().take_while(|stage| !stage.changes_line());
        let filters = after.filter_map(|stage| match stage {
            Stage::LineFilter(filter) if !filter.keeps_all() => Some(filter.clone()),
            _ => None,
        });
        Some((Self { parser, label, keys, filters: filters.collect() }, at))
    }
}

/// Returns the fields that pipelines need of a packed line, if `unpack` is the first change in all of them.
pub(super) fn packed_fields(pipelines: &[(&[Stage], End<'_>)]) -> Option<NeededFields> {
    let (mut uses, blank) = (Uses::default(), [Stage::LineFormat(String::new())]);
    for (stages, end) in pipelines {
        let (before, after) = stages.split_at_checked(unchanged(stages) + 1)?;
        before.last().filter(|stage| **stage == Stage::Unpack)?;
        uses.add(&[before, &blank, after].concat(), *end)?;
    }
    undetached(uses)
}

/// Returns needs that detach no value of a line.
fn undetached(mut uses: Uses) -> Option<NeededFields> {
    uses.fields.values_mut().for_each(|used| used.is_exact |= used.is_key || used.sample.is_some());
    NeededFields::new(uses)
}

/// Rewrites `| json | log =~ ".*a.*"` as a filter of the unwrapped line. The caller must not need the line.
pub(crate) fn unwrap_searches(stages: &mut Vec<Stage>) {
    let Some(parser) = stages.iter().position(|stage| !stage.is_filter()) else { return };
    let filters = stages[parser + 1..].iter().take_while(|stage| matches!(stage, Stage::LabelFilter(_)));
    let Some(label) = filters.clone().find_map(search_of).map(|(label, _)| label.to_owned()) else { return };
    let (end, template) = (parser + 1 + filters.count(), format!("{{{{.{label}}}}}"));
    let is_json = matches!(stages[parser], Stage::Json(_));
    if !is_json || stages[end..].iter().any(Stage::reads_line) || copied_label(&template).is_none() {
        return;
    }
    let (mut others, mut searches) = (Vec::new(), vec![Stage::LineFormat(template)]);
    for stage in &stages[parser + 1..end] {
        match search_of(stage) {
            Some((name, filter)) if name == label => searches.push(Stage::LineFilter(filter)),
            Some(_) | None => others.push(stage.clone()),
        }
    }
    stages.splice(parser + 1..end, others.into_iter().chain(searches));
}

/// If a stage searches within a label, returns the label, and the same filter for a line.
fn search_of(stage: &Stage) -> Option<(&str, LineFilter)> {
    let Stage::LabelFilter(LabelFilter::Text(Matcher { name, op, value })) = stage else { return None };
    let op = match op {
        MatchOp::Match => LineOp::Match,
        MatchOp::NotMatch => LineOp::NotMatch,
        MatchOp::Equal | MatchOp::NotEqual => return None,
    };
    let flags = ["(?s)", "(?i)", "(?is)", "(?si)"].into_iter().find(|flags| value.starts_with(flags)).unwrap_or("");
    let text = value[flags.len()..].strip_prefix(".*")?.strip_suffix(".*").filter(|text| !text.contains("\\Q"))?;
    let is_plain = !text.is_empty() && text.chars().all(|letter| letter.is_alphanumeric() || " _-:/=".contains(letter));
    // Only the dot of a line filter matches a line break.
    let regex = if is_plain && flags.contains('s') { format!("{flags}{text}") } else { format!("^(?-s:{value})$") };
    let filter = LineFilter { op, alternatives: vec![LinePattern::Text(regex)] };
    LineTest::new(&filter).is_ok().then_some((name, filter))
}

/// Returns the label that a template consists of.
fn copied_label(template: &str) -> Option<String> {
    let template = compile_template("line", template).ok()?;
    template.only_label().filter(|label| !label.contains("__")).map(str::to_owned)
}

/// Returns the keys of a JSON expression, unless it leads into an array or may be written with escapes.
fn keys_of(expression: &str) -> Option<Vec<String>> {
    let key = |step| if let PathStep::Key(key) = step { Some(key).filter(|key| !key.contains('\\')) } else { None };
    parse_path(expression).ok()?.into_iter().map(key).collect()
}
