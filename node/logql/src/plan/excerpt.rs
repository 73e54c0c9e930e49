//! Determines which fields of lines a query needs. The store then returns short excerpts with only these fields
//! instead of the lines. Many lines have equal excerpts, so the runner parses each distinct excerpt only once.

use std::collections::BTreeMap;

use logmesh_protocol::rows::{KeptValue, Structure, Syntax, Template, ValueUse};

use super::Leaf;
use crate::ast::{Extraction, FormatValue, Grouping, LabelFilter, LabelPick, MatchOp, Quantity, Stage};
use crate::pipeline::{bare_name, fields_of, push_sanitized};

/// The fields that a query needs.
#[derive(Debug)]
pub(crate) struct NeededFields {
    syntax: Syntax,
    /// The keys that `logfmt` extracts under other names. If empty, all fields become labels.
    extractions: Vec<Extraction>,
    uses: Uses,
}

impl NeededFields {
    /// Returns the fields that these aggregations need, or `None` if they need whole lines.
    pub(super) fn of(leaves: &[Leaf]) -> Option<Self> {
        // The number of fields is limited for all parsers of a query together, so each query may have only one.
        let parsers_of = |leaf: &'_ Leaf| leaf.aggregation.log.stages.iter().filter(|stage| stage.reads_line()).count();
        let parsing: Vec<&Leaf> = leaves.iter().filter(|leaf| parsers_of(leaf) > 0).collect();
        let mut parsers =
            parsing.iter().flat_map(|leaf| &leaf.aggregation.log.stages).filter(|stage| stage.reads_line());
        let parser = parsers.next()?;
        if parsing.iter().any(|leaf| parsers_of(leaf) > 1) || parsers.any(|other| other != parser) {
            return None;
        }
        let mut uses = Uses { labels: BTreeMap::new(), sample: sample_of(&parsing) };
        parsing.iter().try_for_each(|leaf| uses.add_leaf(leaf))?;
        Self::new(parser, uses)
    }

    /// Returns the fields that these stages need to decide whether a line passes, or `None` if they need whole lines.
    pub(crate) fn of_filters(stages: &[Stage]) -> Option<Self> {
        let [parser] = stages.iter().filter(|stage| stage.reads_line()).collect::<Vec<_>>()[..] else { return None };
        let mut uses = Uses { labels: BTreeMap::new(), sample: None };
        stages.iter().try_for_each(|stage| uses.add_stage(stage))?;
        // The details of an error can quote any part of the line.
        Self::new(parser, uses).filter(|fields| !fields.uses.labels.contains_key("__error_details__"))
    }

    fn new(parser: &Stage, uses: Uses) -> Option<Self> {
        let (syntax, extractions) = match parser {
            Stage::Json(paths) if paths.is_empty() => (Syntax::Json, Vec::new()),
            Stage::Logfmt { fields, .. } => (Syntax::Logfmt, fields.clone()),
            _ => return None,
        };
        Some(Self { syntax, extractions, uses })
    }

    /// Returns how to shorten lines with this structure, or `None` if the query needs the whole lines.
    pub(crate) fn shorten(&self, structure: &Structure<'_>) -> Option<Template> {
        if structure.syntax != self.syntax {
            return None;
        }
        let (open, separator, colon, close) = match self.syntax {
            Syntax::Json => ("{", ",", "\":", "}"),
            Syntax::Logfmt => ("", " ", "=", ""),
        };
        let key_quote = if self.syntax == Syntax::Json { "\"" } else { "" };
        let mut values: Vec<KeptValue> = Vec::new();
        let mut before = open.to_owned();
        for (key, value) in fields_of(structure)? {
            let Some((key, needed, is_sample)) = self.needed(key) else { continue };
            if is_sample && values.iter().any(|value| value.is_sample) {
                return None;
            }
            let is_quoted = structure.sample.get(structure.values.get(value)?.end) == Some(&b'"');
            let quote = if is_quoted { "\"" } else { "" };
            before.extend([if values.is_empty() { "" } else { separator }, key_quote, &key, colon, quote]);
            values.push(KeptValue { before: before.into_bytes(), value, needed, is_sample });
            before = quote.to_owned();
        }
        before.push_str(close);
        Some(Template { values, end: before.into_bytes() })
    }

    /// Returns the key of a field in excerpts, how the query uses the field, and whether it is the sample. Returns
    /// `None` if the query does not need the field.
    fn needed(&self, key: String) -> Option<(String, ValueUse, bool)> {
        let is_sample = |label: &str| self.uses.sample.as_deref() == Some(label);
        if self.extractions.is_empty() {
            let mut label = String::new();
            push_sanitized(&mut label, key.as_bytes());
            let needed = self.uses.labels.get(&label)?.clone();
            let is_sample = is_sample(&label);
            return Some((label, needed, is_sample));
        }
        let labels = self.extractions.iter().filter(|field| field.expression == key).map(|field| &field.label);
        let labels: Vec<(&String, &ValueUse)> =
            labels.filter_map(|label| Some((label, self.uses.labels.get(label)?))).collect();
        match labels[..] {
            [] => None,
            [(label, needed)] => Some((key, needed.clone(), is_sample(label))),
            _ => Some((key, ValueUse::Text, false)),
        }
    }
}

/// Returns the label whose number is the sample of all these aggregations. Returns `None` if they have different ones,
/// or if a stage could give the label another value.
fn sample_of(leaves: &[&Leaf]) -> Option<String> {
    let mut samples = leaves.iter().filter_map(|leaf| {
        let unwrap = leaf.aggregation.unwrap.as_ref()?;
        let renames = leaf.aggregation.log.stages.iter().any(|stage| matches!(stage, Stage::LabelFormat(_)));
        let is_plain = unwrap.conversion.is_none() && !renames && bare_name(&unwrap.label).is_none();
        Some(is_plain.then_some(&unwrap.label))
    });
    let first = samples.next()??;
    samples.all(|other| other == Some(first)).then(|| first.clone())
}

/// How a query uses labels.
#[derive(Debug)]
struct Uses {
    labels: BTreeMap<String, ValueUse>,
    sample: Option<String>,
}

impl Uses {
    /// Adds the labels that an aggregation uses. Returns `None` if it can use any label.
    fn add_leaf(&mut self, leaf: &Leaf) -> Option<()> {
        let Grouping::By(key) = &leaf.key else { return None };
        key.iter().for_each(|name| self.add(name, ValueUse::Text));
        for stage in &leaf.aggregation.log.stages {
            self.add_stage(stage)?;
        }
        if let Some(unwrap) = &leaf.aggregation.unwrap {
            let is_sample = self.sample.as_ref() == Some(&unwrap.label);
            self.add(&unwrap.label, if is_sample { ValueUse::Order(Vec::new()) } else { ValueUse::Text });
            unwrap.filters.iter().for_each(|filter| self.add_filter(filter));
        }
        Some(())
    }

    fn add_stage(&mut self, stage: &Stage) -> Option<()> {
        match stage {
            Stage::LabelFilter(filter) => self.add_filter(filter),
            Stage::LabelFormat(formats) => {
                for format in formats {
                    let FormatValue::Rename(from) = &format.value else { return None };
                    self.add(from, ValueUse::Text);
                }
            }
            Stage::Drop(picks) | Stage::Keep(picks) => {
                for pick in picks {
                    if let LabelPick::Matcher(matcher) = pick {
                        self.add(&matcher.name, ValueUse::Text);
                    }
                }
            }
            Stage::Json(_) | Stage::Logfmt { .. } => {}
            Stage::LineFilter(filter) if filter.keeps_all() => {}
            Stage::LineFilter(_)
            | Stage::Pattern(_)
            | Stage::Regexp(_)
            | Stage::Unpack
            | Stage::Decolorize
            | Stage::LineFormat(_) => return None,
        }
        Some(())
    }

    fn add_filter(&mut self, filter: &LabelFilter) {
        match filter {
            LabelFilter::Text(matcher) if matches!(matcher.op, MatchOp::Equal | MatchOp::NotEqual) => {
                self.add(&matcher.name, ValueUse::Equality(vec![matcher.value.clone()]));
            }
            LabelFilter::Text(matcher) => self.add(&matcher.name, ValueUse::Text),
            LabelFilter::Compare { name, value: Quantity::Number(number), .. } if number.is_finite() => {
                self.add(name, ValueUse::Order(vec![*number]));
            }
            LabelFilter::Compare { name, .. } | LabelFilter::Ip { name, .. } => self.add(name, ValueUse::Text),
            LabelFilter::And(left, right) | LabelFilter::Or(left, right) => {
                self.add_filter(left);
                self.add_filter(right);
            }
        }
    }

    /// Adds a use of a label. The label may come from a field without the suffix `_extracted`.
    fn add(&mut self, name: &str, needed: ValueUse) {
        for name in [Some(name), bare_name(name)].into_iter().flatten() {
            match (self.labels.get_mut(name), &needed) {
                (Some(ValueUse::Order(limits)), ValueUse::Order(more)) => limits.extend(more),
                (Some(ValueUse::Equality(texts)), ValueUse::Equality(more)) => texts.extend_from_slice(more),
                (Some(known), _) => *known = ValueUse::Text,
                (None, needed) => _ = self.labels.insert(name.to_owned(), needed.clone()),
            }
        }
    }
}
