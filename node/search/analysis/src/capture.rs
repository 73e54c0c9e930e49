//! A field that a regular expression finds in the lines of some streams, and the stages of LogQL that extract it.

use logmesh_base::record::DETECTED_LEVEL;
use logmesh_logql::{
    FormatValue, LabelFormat, LabelPick, LogExpr, MatchOp, Matcher, RegexAllowance, Selector, Stage, label_of, parse,
};
use logmesh_template::regexes::{anchored, grouped};
use thiserror::Error;

use crate::needs::tested_names;
use crate::words::{all_streams, field_label};

/// The definition of a saved field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capture {
    /// The name of the field.
    pub name: String,
    /// The streams that have it. Without matchers, all do.
    pub selector: Selector,
    /// The regular expression, with one named group.
    pub expression: String,
}

/// Why a field cannot be saved.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CaptureError {
    /// The name is no label, or has another meaning.
    #[error("a name has 1 to {NAME_BYTES_MAX} ASCII letters, digits and _, begins with a letter, and is not reserved")]
    Name,
    /// The selector or the expression is invalid.
    #[error("{0}: {1}")]
    Syntax(&'static str, String),
    /// The expression has other groups.
    #[error("the expression needs exactly one named group, (?P<{0}>…)")]
    Groups(String),
    /// The field would take too much of each query.
    #[error("the selector and the expression must be simple, and have at most {TEXT_BYTES_MAX} bytes together")]
    TooLarge,
}

impl Capture {
    /// Checks a definition. The field applies to the streams that match all `selectors`.
    pub fn new(name: &str, selectors: &[&str], expression: &str) -> Result<Self, CaptureError> {
        let is_label = name.starts_with(|first: char| first.is_ascii_alphabetic()) && label_of(name) == name;
        if !is_label || name.len() > NAME_BYTES_MAX || field_label(name) != name || TAKEN.contains(&name) {
            return Err(CaptureError::Name);
        }
        if expression.len() + selectors.iter().map(|text| text.len()).sum::<usize>() > TEXT_BYTES_MAX {
            return Err(CaptureError::TooLarge);
        }
        let (mut matchers, mut allowance) = (Vec::new(), RegexAllowance::new(COST_MAX));
        for text in selectors {
            let parsed = allowance.parse_selector(text).map_err(|error| match allowance.is_used_up() {
                true => CaptureError::TooLarge,
                false => CaptureError::Syntax("selector", error.to_string()),
            })?;
            matchers.extend(parsed.selector().matchers.iter().cloned());
        }
        matchers.retain(|matcher| !all_streams().selector.matchers.contains(matcher));
        matchers.sort_by_cached_key(Matcher::to_string);
        matchers.dedup();
        let capture =
            Self { name: name.to_owned(), selector: Selector { matchers }, expression: expression.to_owned() };
        for (expression, group) in [(expression.to_owned(), name), (capture.expression_for(FOUND), FOUND)] {
            let regex = grouped(&expression).map_err(|error| CaptureError::Syntax("expression", error.to_string()))?;
            if !matches!(&regex.groups[..], [(_, only)] if only == group) {
                return Err(CaptureError::Groups(name.to_owned()));
            }
            if regex.regex.cost > COST_MAX {
                return Err(CaptureError::TooLarge);
            }
        }
        // One field that no query accepts would break the searches of the whole tenant.
        let query = LogExpr { stages: capture.stages(name, &[]), ..all_streams() };
        parse(&query.to_string()).map_err(|error| CaptureError::Syntax("selector", error.to_string()))?;
        Ok(capture)
    }

    /// Returns the stages that give the field to `label`, in a query with these matchers. A value that the label has stays.
    pub fn stages(&self, label: &str, selected: &[Matcher]) -> Vec<Stage> {
        let open = self.selector.matchers.iter().filter(|matcher| !selected.contains(matcher));
        let tests = Vec::from_iter(open.map(template_test));
        let test = match &tests[..] {
            [] => return vec![Stage::Regexp(self.expression_for(label))],
            [only] => only.clone(),
            _ => format!("and ({})", tests.join(") (")),
        };
        let template = format!("{{{{if .{label}}}}}{{{{.{label}}}}}{{{{else if {test}}}}}{{{{.{FOUND}}}}}{{{{end}}}}");
        let empty = Matcher { name: label.to_owned(), op: MatchOp::Equal, value: String::new() };
        vec![
            Stage::Regexp(self.expression_for(FOUND)),
            Stage::LabelFormat(vec![LabelFormat { label: label.to_owned(), value: FormatValue::Template(template) }]),
            Stage::Drop(vec![LabelPick::Name(FOUND.to_owned()), LabelPick::Matcher(empty)]),
        ]
    }

    /// Adds the field before the first filter that tests it, among the stages from `start` on. Without such a filter, adds
    /// it at the end if it `is_wanted`.
    pub fn add_to(&self, log: &mut LogExpr, start: usize, is_wanted: bool) {
        let tests = |stage: &Stage| tested_names(stage).contains(&self.name.as_str());
        let first = log.stages[start..].iter().position(tests).map(|at| start + at);
        let Some(at) = first.or(is_wanted.then_some(log.stages.len())) else { return };
        let stages = self.stages(&self.name, &log.selector.matchers);
        if !log.stages.windows(stages.len()).any(|known| known == stages) {
            log.stages.splice(at..at, stages);
        }
    }

    /// Returns whether the expressions of the selector fit into `allowance`. Older releases have saved selectors of any cost.
    pub fn fits(&self, allowance: &mut RegexAllowance) -> bool {
        self.selector.matchers.iter().filter(|it| matches!(it.op, MatchOp::Match | MatchOp::NotMatch)).all(|matcher| {
            allowance.spent += anchored(&matcher.value).map_or(0, |regex| regex.cost);
            !allowance.is_used_up()
        })
    }

    fn expression_for(&self, group: &str) -> String {
        let renamed = format!("(?P<{group}>");
        ["(?P<", "(?<"]
            .iter()
            .fold(self.expression.clone(), |text, start| text.replace(&format!("{start}{}>", self.name), &renamed))
    }
}

/// Returns a matcher as the condition of a template.
fn template_test(Matcher { name, op, value }: &Matcher) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    match op {
        MatchOp::Equal => format!("eq .{name} {}", quoted(value)),
        MatchOp::NotEqual => format!("ne .{name} {}", quoted(value)),
        MatchOp::Match => format!("count {} .{name}", quoted(&format!("^(?:{value})$"))),
        MatchOp::NotMatch => format!("not (count {} .{name})", quoted(&format!("^(?:{value})$"))),
    }
}

/// The label with the value until the stream is tested.
const FOUND: &str = "__saved";
/// The names that searches read in another way.
const TAKEN: [&str; 4] = ["level", DETECTED_LEVEL, "service", "service_name"];
/// Maximum length of a name.
const NAME_BYTES_MAX: usize = 64;
/// Maximum size of the selector and the expression together.
const TEXT_BYTES_MAX: usize = 1024;
/// Maximum cost of the expression, and of those in the selector. The page adds several fields to a query, whose own
/// expressions must still fit.
const COST_MAX: usize = 512 << 10;
