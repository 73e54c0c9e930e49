//! Builds the query for a search. Labels go into the selector and texts into line filters, which run before the parser.

use logmesh_base::record::DETECTED_LEVEL;
use logmesh_logql::{
    CompareOp, ERROR, ERROR_DETAILS, Extraction, LabelFilter, LabelPick, LineFilter, LineOp, LinePattern, LogExpr,
    MatchOp, Matcher, Quantity, Selector, Stage,
};

use super::{Clause, Test, Value};

/// The parts that a search adds to a query.
#[derive(Default)]
struct Additions {
    matchers: Vec<Matcher>,
    texts: Vec<Stage>,
    needs_parser: bool,
    /// The JSON lists whose text `filters` test.
    lists: Vec<Extraction>,
    filters: Vec<Stage>,
    /// Whether `filters` compare quantities. A value that is none passes with an error, and must be dropped.
    compares: bool,
    /// The negative comparisons. A value that is no quantity passes them rightly, and must lose its error.
    exclusions: Vec<Stage>,
}

/// Returns the query for all lines. Every stream has the label `service_name`.
pub fn all_streams() -> LogExpr {
    let any = Matcher { name: "service_name".to_owned(), op: MatchOp::Match, value: ".+".to_owned() };
    LogExpr { selector: Selector { matchers: vec![any] }, stages: Vec::new() }
}

pub(super) fn query(clauses: &[Clause], within: &LogExpr) -> LogExpr {
    let mut added = Additions::default();
    // After other stages, a label may have another value than in the selector.
    let can_select = within.stages.iter().all(|stage| !matches!(stage, Stage::LabelFormat(_)));
    clauses.iter().for_each(|clause| added.add(clause, can_select));
    let LogExpr { mut selector, mut stages } = within.clone();
    let narrows = |matcher: &Matcher| matcher.op == MatchOp::Equal && !matcher.value.is_empty();
    if selector == all_streams().selector && added.matchers.iter().any(narrows) {
        selector.matchers.clear();
    }
    selector.matchers.append(&mut added.matchers);
    let drop_errors = || Stage::Drop([ERROR, ERROR_DETAILS].map(|name| LabelPick::Name(name.to_owned())).into());
    let may_have_errors = stages.iter().any(|stage| !matches!(stage, Stage::LineFilter(_) | Stage::Fields));
    stages.append(&mut added.texts);
    stages.extend((added.needs_parser && !stages.contains(&Stage::Fields)).then_some(Stage::Fields));
    let has_lists = !added.lists.is_empty();
    stages.extend(has_lists.then_some(Stage::Json(added.lists)));
    stages.extend((has_lists || (added.compares && may_have_errors)).then(drop_errors));
    stages.append(&mut added.filters);
    stages.extend(added.compares.then(|| Stage::LabelFilter(text_filter(ERROR, MatchOp::Equal, ""))));
    if !added.exclusions.is_empty() {
        stages.extend(added.exclusions.into_iter().chain([drop_errors()]));
    }
    LogExpr { selector, stages }
}

impl Additions {
    fn add(&mut self, clause: &Clause, can_select: bool) {
        let (mut alternatives, mut filters) = (Vec::new(), Vec::new());
        let stands_alone = clause.is_negative || clause.terms.len() == 1;
        for term in &clause.terms {
            let (filter, is_label) = match &term.test {
                Test::Text(text) => {
                    alternatives.push(LinePattern::Text(text.clone()));
                    continue;
                }
                Test::Field(name, value) => {
                    self.needs_parser |= name != DETECTED_LEVEL;
                    (filter(name, value, clause.is_negative), false)
                }
                Test::Label(name, value) => (filter(name, value, clause.is_negative), true),
                Test::Item(path, parts) => (self.item_filter(path, parts, clause.is_negative), false),
            };
            match filter {
                LabelFilter::Text(matcher) if is_label && can_select && stands_alone => self.matchers.push(matcher),
                filter @ LabelFilter::Or(..) => self.exclusions.push(Stage::LabelFilter(filter)),
                filter if clause.is_negative => self.filters.push(Stage::LabelFilter(filter)),
                filter => filters.push(filter),
            }
        }
        let op = if clause.is_negative { LineOp::NotWords } else { LineOp::Words };
        let words = (!alternatives.is_empty()).then_some(LineFilter { op, alternatives });
        self.compares |= filters.iter().any(is_comparison);
        match (any(filters), words) {
            (Some(labels), Some(words)) => self.filters.push(Stage::LabelsOrWords(labels, words)),
            (Some(labels), None) => self.filters.push(Stage::LabelFilter(labels)),
            (None, words) => self.texts.extend(words.map(Stage::LineFilter)),
        }
    }

    /// Extracts a list, and returns the filter for its text.
    fn item_filter(&mut self, path: &str, parts: &[String], is_negative: bool) -> LabelFilter {
        let label = path.replace(['.', '-'], "_");
        if self.lists.iter().all(|list| list.label != label) {
            self.lists.push(Extraction { label: label.clone(), expression: path.to_owned() });
        }
        self.needs_parser = true;
        let item = Vec::from_iter(parts.iter().map(|part| escape(part))).join(r#"[^"]*"#);
        let quote = if parts.concat().parse::<f64>().is_ok() { "\"?" } else { "\"" };
        let op = if is_negative { MatchOp::NotMatch } else { MatchOp::Match };
        text_filter(&label, op, &format!(r"(?is).*[\[,]\s*{quote}{item}{quote}\s*[,\]].*"))
    }
}

/// Joins filters by `or`. A comparison that fails with an error would hide the filters after it, so comparisons come last,
/// and all but the last one test the form of the value first.
fn any(mut filters: Vec<LabelFilter>) -> Option<LabelFilter> {
    filters.sort_by_key(is_comparison);
    let last = filters.pop()?;
    let guarded = filters.into_iter().map(|filter| {
        let LabelFilter::Compare { name, value, .. } = &filter else { return filter };
        let form = match value {
            Quantity::Number(_) => "-?[0-9]+([.][0-9]+)?(e[-+]?[0-9]+)?",
            Quantity::Duration(_) => "-?([0-9]+([.][0-9]+)?([nuµm]?s|m|h))+",
            Quantity::Bytes(_) => "(?i)[0-9]+([.][0-9]+)? ?([kmgtp]i?)?b?",
        };
        LabelFilter::And(Box::new(text_filter(name, MatchOp::Match, form)), Box::new(filter))
    });
    guarded.chain([last]).reduce(|left, right| LabelFilter::Or(Box::new(left), Box::new(right)))
}

fn is_comparison(filter: &LabelFilter) -> bool {
    matches!(filter, LabelFilter::Compare { .. })
}

/// Returns the filter for a value, or for all others. Only a negative comparison is [`LabelFilter::Or`].
fn filter(name: &str, value: &Value, is_negative: bool) -> LabelFilter {
    let (equal, other, like) = match is_negative {
        false => (MatchOp::Equal, MatchOp::NotEqual, MatchOp::Match),
        true => (MatchOp::NotEqual, MatchOp::Equal, MatchOp::NotMatch),
    };
    match value {
        Value::Exact(text) => text_filter(name, equal, text),
        Value::Present => text_filter(name, other, ""),
        Value::Like(parts) => {
            let has_case = parts.iter().any(|part| part.to_lowercase() != part.to_uppercase());
            let flags = match (parts.len() > 1, has_case) {
                (false, false) => return text_filter(name, equal, &parts[0]),
                (false, true) => "(?i)",
                (true, false) => "(?s)",
                (true, true) => "(?is)",
            };
            let parts: Vec<String> = parts.iter().map(|part| escape(part)).collect();
            text_filter(name, like, &format!("{flags}{}", parts.join(".*")))
        }
        Value::Compare(op, value) if is_negative => {
            let compare = LabelFilter::Compare { name: name.to_owned(), op: opposite(*op), value: *value };
            LabelFilter::Or(Box::new(text_filter(name, MatchOp::Equal, "")), Box::new(compare))
        }
        Value::Compare(op, value) => LabelFilter::Compare { name: name.to_owned(), op: *op, value: *value },
    }
}

fn text_filter(name: &str, op: MatchOp, value: &str) -> LabelFilter {
    LabelFilter::Text(Matcher { name: name.to_owned(), op, value: value.to_owned() })
}

/// Escapes only the characters that are special outside a class, so that the expression stays readable.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        escaped.extend(r"\.+*?()|[]{}^$".contains(letter).then_some('\\'));
        escaped.push(letter);
    }
    escaped
}

fn opposite(op: CompareOp) -> CompareOp {
    match op {
        CompareOp::Equal => CompareOp::NotEqual,
        CompareOp::NotEqual => CompareOp::Equal,
        CompareOp::Greater => CompareOp::LessOrEqual,
        CompareOp::GreaterOrEqual => CompareOp::Less,
        CompareOp::Less => CompareOp::GreaterOrEqual,
        CompareOp::LessOrEqual => CompareOp::Greater,
    }
}
