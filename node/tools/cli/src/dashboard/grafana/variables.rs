//! Translates the variables of Grafana, and their places in queries.
//!
//! Grafana pastes a value into a query as it is. Here a value stays text, so a variable that adds to the syntax of a query is
//! replaced by its present value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use logmesh_api::dashboards::variables::{Piece, is_name, is_word, pieces, replace};
use logmesh_api::dashboards::{Dashboard, Panel, VARIABLES_MAX, Variable};
use logmesh_logql::RegexAllowance;
use regex::{Captures, Regex};
use serde_json::Value;

use super::sources::{LOKI, Sources};
use super::{flag, list, text};

/// The variables that the queries for Loki can use, in their order.
#[derive(Default)]
pub(super) struct Variables {
    all: Vec<Entry>,
    /// The lines of the report that do not depend on the panels.
    lost: Vec<String>,
}

#[derive(Default)]
struct Entry {
    name: String,
    /// The text that Grafana would paste into a query.
    present: String,
    /// `None` if the present value replaces it everywhere.
    kept: Option<Variable>,
    /// Whether it cannot be chosen in Grafana either, or the user has set it.
    is_constant: bool,
    /// Whether the present value has replaced it in a query.
    was_replaced: bool,
    /// Whether a query for Loki has it. A title can then show its values.
    is_used: bool,
    notes: Vec<String>,
}

/// How the queries use a variable within strings.
#[derive(Default)]
struct Usage {
    is_in_regex: bool,
    /// Whether a label or a line is compared with it.
    is_compared: bool,
    /// The label that a selector compares it with.
    label: Option<String>,
}

impl Variables {
    pub(super) fn of(
        board: &Value,
        sources: &Sources,
        queries: impl Iterator<Item = String>,
        settings: &[(String, String)],
    ) -> Result<Self, String> {
        let mut usages = BTreeMap::new();
        queries.for_each(|query| add_usages(&with_one_syntax(&query), &mut usages));
        let constant =
            |name: &str, present| Entry { name: name.to_owned(), present, is_constant: true, ..Entry::default() };
        let inputs = list(&board["__inputs"]).filter(|input| input["type"] == "constant");
        let inputs = inputs.map(|input| constant(&text(&input["name"]), text(&input["value"])));
        let all = settings.iter().map(|(name, value)| constant(name, value.clone())).chain(inputs).collect();
        let mut variables = Self { all, ..Self::default() };
        for original in list(&board["templating"]["list"]) {
            let name = text(&original["name"]);
            match &*text(&original["type"]) {
                _ if variables.find(&name).is_some() => {}
                "datasource" => {}
                "adhoc" => variables.lost.push(format!("  left out variable {name}: there are no ad hoc filters")),
                "constant" => {
                    let value = variables.in_title(&text(&original["query"]));
                    variables.all.push(constant(&name, value));
                }
                _ => {
                    let entry = variables.read(original, sources, usages.get(&name));
                    variables.all.push(entry);
                }
            }
        }
        variables.mark_indirect_uses();
        for (name, _) in usages.iter().filter(|(_, usage)| usage.is_compared) {
            if variables.find(name).is_none() {
                let why = format!("queries search for the text ${name}; give it a value with --set {name}=TEXT");
                variables.lost.push(format!("  undefined variable {name}: {why}"));
            }
        }
        let declared = Vec::from_iter(list(&board["templating"]["list"]).chain(list(&board["__inputs"])));
        let unknown = settings
            .iter()
            .find(|(name, _)| !usages.contains_key(name) && declared.iter().all(|it| it["name"] != **name));
        unknown.map_or(Ok(variables), |(name, _)| Err(format!("--set: the dashboard has no variable {name:?}")))
    }

    /// Marks the variables in the selector of a used variable as used.
    fn mark_indirect_uses(&mut self) {
        let mut names = BTreeSet::new();
        for entry in self.all.iter_mut().rev() {
            entry.is_used |= names.contains(&entry.name);
            names.extend(entry.kept.iter().filter(|_| entry.is_used).flat_map(|variable| names_in(&variable.query)));
        }
    }

    fn read(&mut self, original: &Value, sources: &Sources, usage: Option<&Usage>) -> Entry {
        let current = &original["current"]["value"];
        let mut chosen =
            Vec::from_iter(list(current).chain([current]).map(text).map(without_auto).filter(|it| !it.is_empty()));
        let is_all =
            chosen.iter().any(|value| value == "$__all") || (chosen.is_empty() && flag(&original["includeAll"]));
        chosen.retain(|_| !is_all);
        let (name, title, all) = (text(&original["name"]), text(&original["label"]), text(&original["allValue"]));
        let mut entry = Entry { name: name.clone(), is_used: usage.is_some(), ..Entry::default() };
        let multiple = flag(&original["multi"]);
        let mut variable = Variable { name, title, all, multiple, default: chosen, ..Variable::default() };
        let is_in_regex = usage.is_some_and(|usage| usage.is_in_regex);
        match &*text(&original["type"]) {
            "query" => self.find_label(original, (sources, usage), &mut variable, &mut entry),
            "textbox" if current.is_null() => {
                variable.default.extend(Some(text(&original["query"])).filter(|it| !it.is_empty()))
            }
            "textbox" => {}
            _ => {
                variable.values = values_of(original);
                variable.default.retain(|value| variable.values.contains(value));
                variable
                    .default
                    .extend(variable.values.first().filter(|_| variable.default.is_empty() && !is_all).cloned());
            }
        }
        entry.notes.extend(about_all(original, &variable, is_all));
        if entry.present.is_empty() {
            entry.present = present_of(&variable, is_all);
        }
        // Grafana escapes the values only if several can be chosen.
        let has_regexes = is_in_regex && variable.label.is_empty() && !multiple && !flag(&original["includeAll"]);
        if has_regexes && variable.values.is_empty() {
            entry.notes.push("its text is matched as it is, not as a regular expression".to_owned());
        }
        let is_text = !has_regexes || without_regexes(&mut variable);
        let kept = self.kept();
        let fits = kept.len() < VARIABLES_MAX && variable.check(&kept, &mut RegexAllowance::default()).is_ok();
        Entry { kept: (is_text && fits).then_some(variable), ..entry }
    }

    /// Finds the label and the selector of a variable with a query. Without a label, it becomes a text box.
    fn find_label(
        &mut self,
        original: &Value,
        (sources, usage): (&Sources, Option<&Usage>),
        variable: &mut Variable,
        entry: &mut Entry,
    ) {
        let query = &original["query"];
        let written = text(query.get("query").unwrap_or(query));
        if written.trim().starts_with("label_names(")
            || ["0", "labelNames"].contains(&&*text(&query["type"])) && query.get("stream").is_some()
        {
            // Every stream has this label.
            entry.present = variable.default.first().map_or("service_name", String::as_str).to_owned();
            return;
        }
        let (selector, label) = match LABEL_VALUES.captures(&written) {
            Some(found) => (found.get(1).map_or("", |it| it.as_str()).to_owned(), found[2].to_owned()),
            None => (text(&query["stream"]), text(&query["label"])),
        };
        let (selector, label) = (self.in_query(&selector), self.in_query(&label));
        let is_of_loki = sources.plugin(&original["datasource"]).is_none_or(|plugin| plugin == LOKI);
        if is_of_loki && is_name(&label) && (selector.is_empty() || selector.starts_with('{')) {
            (variable.label, variable.query) = (label, selector);
            let kept = self.kept();
            let is_later = |name: &String| kept.iter().all(|earlier| earlier.name != *name);
            if names_in(&variable.query).iter().any(is_later)
                || variable.check(&kept, &mut RegexAllowance::default()).is_err()
            {
                variable.query.clear();
                entry.notes.push("it offers the values of all streams".to_owned());
            }
            entry
                .notes
                .extend((!text(&original["regex"]).is_empty()).then(|| "no regex filters its values".to_owned()));
        } else if let Some(label) = usage.and_then(|usage| usage.label.clone()) {
            entry.notes.push(format!("it offers the values of the label {label}, not those of another data source"));
            variable.label = label;
        } else {
            entry.notes.push("it is a text box, because its values are not those of a label".to_owned());
            variable.multiple = false;
            variable.default.truncate(1);
        }
    }

    /// Returns a query with the variables of this product.
    pub(super) fn in_query(&mut self, query: &str) -> String {
        let query = with_one_syntax(query.trim());
        let translate = |piece| match piece {
            Piece::Code(code) => {
                let is_list = |it: &Variable| !it.values.is_empty() && it.values.iter().all(|value| is_word(value));
                replace(&self.paste(code, is_list), |name| {
                    BUILT_IN.iter().find(|(known, _)| *known == name).map(|(_, instead)| (*instead).to_owned())
                })
            }
            Piece::Text(text) | Piece::Regex(text) => self.paste(text, |_| true),
            Piece::Other(text) => self.paste(text, |_| false),
        };
        pieces(&query).into_iter().map(translate).collect()
    }

    /// Replaces the variables that cannot stay in `text` by their present values.
    fn paste(&mut self, text: &str, can_stay: impl Fn(&Variable) -> bool) -> String {
        replace(text, |name| {
            let entry =
                self.all.iter_mut().find(|it| it.name == name).filter(|it| !it.kept.as_ref().is_some_and(&can_stay))?;
            entry.was_replaced = true;
            Some(entry.present.clone())
        })
    }

    /// Returns a title, a description or a legend, with the present values of the variables that no query has.
    pub(super) fn in_title(&self, title: &str) -> String {
        let present =
            |name: &str| self.find(name).filter(|it| it.kept.is_none() || !it.is_used).map(|it| it.present.clone());
        replace(&with_one_syntax(title), present)
    }

    /// Returns the variables that can be chosen.
    pub(super) fn kept(&self) -> Vec<Variable> {
        self.all.iter().filter_map(|entry| entry.kept.clone()).collect()
    }

    /// Returns the variables that panels use, also through other variables. An unused one would narrow all panels.
    pub(super) fn used_by(&self, panels: &[Panel]) -> Vec<Variable> {
        let queries = panels.iter().flat_map(|panel| panel.more.iter().map(|more| &more.query).chain([&panel.query]));
        let (mut names, mut used) = (BTreeSet::from_iter(queries.flat_map(|query| names_in(query))), Vec::new());
        for variable in self.kept().into_iter().rev() {
            if names.contains(&variable.name) {
                names.extend(names_in(&variable.query));
                used.insert(0, variable);
            }
        }
        used
    }

    /// Returns a line for each variable that has changed or is missing in `parts`.
    pub(super) fn report(&self, parts: &[Dashboard]) -> Vec<String> {
        let mut lines = self.lost.clone();
        for Entry { name, present, was_replaced, notes, .. } in self.all.iter().filter(|entry| !entry.is_constant) {
            let is_kept = parts.iter().flat_map(|part| &part.variables).any(|variable| variable.name == *name);
            if *was_replaced {
                let why =
                    if is_kept { "in templates and outside strings" } else { "because values stay text in a query" };
                lines.push(format!(
                    "  replaced variable {name} by {present:?}, {why}; choose another with --set {name}=TEXT"
                ));
            } else if !is_kept {
                lines.push(format!("  left out variable {name}: no imported panel uses it"));
            }
            lines.extend(
                (is_kept && !notes.is_empty()).then(|| format!("  changed variable {name}: {}", notes.join("; "))),
            );
        }
        lines
    }

    fn find(&self, name: &str) -> Option<&Entry> {
        self.all.iter().find(|entry| entry.name == name)
    }
}

/// Says how the choice of all values of a label differs. In Grafana, it stands only for the offered values.
fn about_all(original: &Value, variable: &Variable, is_all: bool) -> Option<String> {
    let Variable { label, query, all, default, .. } = variable;
    if label.is_empty() {
        return None;
    }
    if !is_all && !flag(&original["includeAll"]) {
        return default.is_empty().then(|| "it begins with All, not with its first value".to_owned());
    }
    let offered = match &*text(&original["regex"]) {
        _ if !all.is_empty() => return None,
        "" if query.is_empty() => return None,
        "" => format!("in {query}"),
        regex if query.is_empty() => format!("that match {regex}"),
        regex => format!("in {query} that match {regex}"),
    };
    Some(format!(
        "All matches every value of {label}, not only those {offered}, so a panel without this condition counts more"
    ))
}

/// Rewrites `[[name]]` and `${name:format}` as `${name}`. The place of a variable decides about its format here.
fn with_one_syntax(text: &str) -> String {
    let name = |found: &Captures<'_>| {
        format!("${{{}}}", found.iter().skip(1).flatten().map(|it| it.as_str()).collect::<String>())
    };
    let with_quotes = |piece| match piece {
        Piece::Code(code) => QUOTING_FORMAT.replace_all(code, r#""$${$1}""#),
        Piece::Text(text) | Piece::Regex(text) | Piece::Other(text) => text.into(),
    };
    OTHER_SYNTAX.replace_all(&String::from_iter(pieces(text).into_iter().map(with_quotes)), name).into_owned()
}

fn names_in(text: &str) -> Vec<String> {
    let mut names = Vec::new();
    replace(text, |name| {
        names.push(name.to_owned());
        None
    });
    names
}

fn add_usages(query: &str, usages: &mut BTreeMap<String, Usage>) {
    let (mut is_in_selector, mut label) = (false, String::new());
    for piece in pieces(query) {
        let (Piece::Code(text) | Piece::Text(text) | Piece::Regex(text) | Piece::Other(text)) = piece;
        if let Piece::Code(code) = piece {
            let code = replace(code, |_| Some("$".to_owned()));
            is_in_selector = code.rfind(['{', '}']).map_or(is_in_selector, |at| code[at..].starts_with('{'));
            label = code
                .trim_end_matches(['=', '!', '~', ' '])
                .rsplit(['{', ',', ' ', '\n'])
                .next()
                .unwrap_or_default()
                .to_owned();
        }
        for name in names_in(text) {
            let is_whole_value =
                text.trim_matches(['"', '`', '$', '{', '}']) == name && !matches!(piece, Piece::Code(_));
            let usage = usages.entry(name).or_default();
            usage.is_compared |= matches!(piece, Piece::Text(_) | Piece::Regex(_));
            usage.is_in_regex |= matches!(piece, Piece::Regex(_));
            usage.label =
                usage.label.take().or((is_in_selector && is_whole_value && is_name(&label)).then(|| label.clone()));
        }
    }
}

/// Returns the values of a list, which is written like `a, b\,c, Shown : d`.
fn values_of(original: &Value) -> Vec<String> {
    let written = text(&original["query"]).replace("\\,", "\0");
    let value = |item: &str| item.split_once(" : ").map_or(item, |(_, value)| value).trim().replace('\0', ",");
    let mut values = Vec::from_iter(written.split(',').filter(|item| !item.trim().is_empty()).map(value));
    if values.is_empty() {
        values
            .extend(list(&original["options"]).map(|it| without_auto(text(&it["value"]))).filter(|it| it != "$__all"));
    } else if flag(&original["auto"]) {
        values.insert(0, "auto".to_owned());
    }
    values.into_iter().map(without_auto).collect()
}

fn without_auto(value: String) -> String {
    if value.starts_with("$__auto") || value == "$__interval" { "auto".to_owned() } else { value }
}

fn present_of(variable: &Variable, is_all: bool) -> String {
    match &variable.default[..] {
        [] if is_all && !variable.all.is_empty() => variable.all.clone(),
        [] if is_all && variable.values.is_empty() => ".+".to_owned(),
        [] if is_all => variable.values.join("|"),
        chosen => chosen.join("|"),
    }
}

/// Turns a value that matches everything into the choice of all, and `a|b` into the choice of two. Returns whether the
/// values are then plain text.
fn without_regexes(variable: &mut Variable) -> bool {
    let is_wildcard = |value: &String| [".*", ".+", ".", ""].contains(&&**value);
    if let Some(wildcard) = variable.values.iter().chain(&variable.default).find(|value| is_wildcard(value)) {
        variable.all = if wildcard == ".+" { ".+" } else { ".*" }.to_owned();
    }
    variable.values.retain(|value| !is_wildcard(value));
    variable.default.retain(|value| !is_wildcard(value));
    if variable.values.iter().any(|value| value.contains('|')) {
        variable.multiple = true;
        for values in [&mut variable.values, &mut variable.default] {
            let mut seen = BTreeSet::new();
            *values =
                values.iter().flat_map(|it| it.split('|')).filter(|it| seen.insert(*it)).map(str::to_owned).collect();
        }
    }
    let is_regex =
        |value: &String| value.contains(['|', '*', '+', '?', '(', '[', '\\', '^', '$']) || value.contains("..");
    !variable.values.iter().chain(&variable.default).any(is_regex)
}

static OTHER_SYNTAX: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\[\[([A-Za-z_]\w*)(?::\w+)?\]\]|\$\{([A-Za-z_]\w*):[^}]*\}").expect("the expression is valid")
});
static QUOTING_FORMAT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$\{(\w+):(?:doublequote|json)\}").expect("the expression is valid"));
static LABEL_VALUES: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?s)^\s*label_values\(\s*(?:(.*),)?\s*([^,\s]+)\s*\)\s*$").expect("the expression is valid")
});
/// Grafana's variables that have other names here.
const BUILT_IN: [(&str, &str); 5] = [
    ("__auto", "${__interval}"),
    ("__auto_interval", "${__interval}"),
    ("__rate_interval", "${__interval}"),
    ("__interval_ms", "(${__interval_s} * 1000)"),
    ("__range_ms", "(${__range_s} * 1000)"),
];
