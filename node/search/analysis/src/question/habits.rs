//! Finds the right spelling for a stage with a typo, or with the habits of Splunk, LogsQL, Kusto, CloudWatch and SQL.
//!
//! A spelling is only offered if it is valid.

use std::ops::Range;
use std::sync::LazyLock;

use regex::Regex;

use super::expression::{FUNCTIONS, MEASURES};
use super::stage::{Reader, STAGES};
use super::{Mistake, is_question, syntax};

/// The kind of text that an invalid stage resembles.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Likeness {
    Stage,
    /// It has the first word of a stage, but could be a sentence in a line.
    Prose,
    Text,
}

/// Returns a note for a search in which a stage is read as text.
pub fn note(text: &str) -> Option<String> {
    static SQL: LazyLock<Regex> = LazyLock::new(|| compile(r"^\s*select\s.*\b(count|avg|sum)\(.*\sfrom\s"));
    static START: LazyLock<Regex> = LazyLock::new(|| {
        compile(r"(\b(?:_time:|earliest=-?)\d\w*)|^(?:fields|parse) @\w+|^filter (?u:\S)?NAME ?(?:=|!=|<|>|like)")
    });
    if is_question(text) {
        return Some(
            "its bars are searched as text; `logmesh query` and the page read them as the stages of a question".into(),
        );
    }
    if SQL.is_match(text) {
        return Some(
            "SQL is searched as text; a question reads like: status:>=500 | stats count() by path | sort -count".into(),
        );
    }
    if let Some(stage) = text.trim().strip_prefix("stats ").filter(|rest| rest.contains('(')) {
        return Some(format!("a stage needs a bar before it; write * | stats {stage}"));
    }
    if let Some(found) = START.captures(text) {
        let advice = if found.get(1).is_some() {
            "choose the time range outside the search, as with --since"
        } else {
            "begin with the words to find, or with * and a bar"
        };
        return Some(format!("{} is searched as text; {advice}", found[0].trim()));
    }
    let bar = syntax::bars(text, 0..text.len()).next()?;
    let end = syntax::bars(text, bar + 1..text.len()).next().unwrap_or(text.len());
    let (stage, is_spaced) =
        (text[bar + 1..end].trim(), text[..bar].ends_with(' ') && text[bar + 1..].starts_with(' '));
    let advice = match Reader::new(text, 0..0, 0).without_subqueries().stage(bar + 1..end) {
        Ok(_) => "a stage needs spaces around its bar".to_owned(),
        Err(mistake) => match explain(text, bar + 1..end, 0, mistake) {
            (_, Likeness::Text) if !is_spaced => return None,
            (mistake, _) => format!("as a stage: {}", mistake.message),
        },
    };
    Some(format!("\"| {stage}\" is searched as text; {advice}"))
}

/// Adds the right spelling or advice to the mistake in a stage.
pub(super) fn explain(text: &str, span: Range<usize>, depth: usize, mistake: Mistake) -> (Mistake, Likeness) {
    static ADVICES: LazyLock<Vec<(Regex, &str)>> =
        LazyLock::new(|| ADVICE.map(|(it, advice)| (compile(it), advice)).into());
    let typed = text[span.clone()].trim();
    // The mistake of a subquery already has its advice.
    if mistake.message.contains("; ") && typed.contains(":in(") {
        return (mistake, Likeness::Stage);
    }
    let words = Vec::from_iter(typed.split_whitespace());
    let first = words.first().map(|word| word.to_ascii_lowercase()).unwrap_or_default();
    let is_prose = words.iter().all(|word| word.chars().all(char::is_alphabetic)) && !words.contains(&"by");
    let is_valid = |text: &String| {
        let bars = Vec::from_iter(syntax::bars(text, 0..text.len()).chain([text.len()]));
        let mut spans = std::iter::once(0).chain(bars.iter().map(|bar| bar + 1)).zip(&bars);
        spans.all(|(start, end)| Reader::new(text, 0..0, depth).without_subqueries().stage(start..*end).is_ok())
    };
    let is_short = typed.len() <= REWRITTEN_BYTES_MAX;
    let translated = is_short.then(|| translated(typed)).filter(is_valid);
    let is_habit = translated.is_some() && (words.len() <= 2 || first == "stats");
    let right = translated.or_else(|| is_short.then(|| self::translated(&corrected(typed))).filter(is_valid));
    let advice = ADVICES.iter().find(|(regex, _)| regex.is_match(typed)).map(|(_, advice)| (*advice).to_owned());
    let example = STAGES.iter().find(|(name, _)| *name == first).map(|(_, example)| format!("for example: {example}"));
    let example = example.map(|example| if mistake.message.contains("; ") { String::new() } else { example });
    let help = right.map(|right| format!("write: {right}")).or(advice).or(example);
    let likeness = match help {
        None => Likeness::Text,
        Some(_) if is_prose && !is_habit => Likeness::Prose,
        Some(_) => Likeness::Stage,
    };
    let help = help.unwrap_or_else(|| format!("the stages are {}", STAGES.map(|(name, _)| name).join(", ")));
    let message = [mistake.message.as_str(), &help].join(if help.is_empty() { "" } else { "; " });
    (Mistake { message, ..mistake }, likeness)
}

/// Returns the known name that a typo probably means.
pub(super) fn nearest<'a>(typed: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let distances = known.map(|name| (strsim::osa_distance(&typed.to_lowercase(), &name.to_lowercase()), name));
    distances.filter(|(distance, name)| *distance <= 1 + name.len() / 8).min().map(|(_, name)| name)
}

fn translated(stage: &str) -> String {
    static ALL: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| REWRITES.map(|(it, new)| (compile(it), new)).into());
    let rewrite = |text: String, (regex, new): &(Regex, &str)| regex.replace_all(&text, *new).into_owned();
    // A rule that adds a comma finds only one place at a time.
    (0..8).fold(stage.to_owned(), |text, _| ALL.iter().fold(text, rewrite))
}

/// Corrects the name of a stage, and those of its functions.
fn corrected(stage: &str) -> String {
    static NAME: LazyLock<Regex> = LazyLock::new(|| compile(r"^\w+\s|\w+\("));
    let replaced = NAME.replace_all(stage, |found: &regex::Captures<'_>| {
        let (typed, after) = found[0].split_at(found[0].len() - 1);
        let functions = MEASURES.map(|measure| measure.0).into_iter().chain(FUNCTIONS.map(|function| function.0));
        let right = if after == "(" {
            nearest(typed, functions.filter(|it| *it != "p95"))
        } else {
            nearest(typed, STAGES.iter().map(|it| it.0))
        };
        format!("{}{after}", right.unwrap_or(typed))
    });
    replaced.into_owned()
}

/// `NAME` stands for a field, and `NAMES` for a list of them, perhaps in parentheses.
fn compile(pattern: &str) -> Regex {
    let pattern =
        pattern.replace("NAMES", r"(?:by\s*)?\(?(?<names>NAME(?:[,\s]+NAME)*)\)?").replace("NAME", r"[\w.@-]+");
    Regex::new(&format!("(?i-u){}", pattern.replace(".*", "(?u:.)*").replace("[^", "(?u:[^").replace("]#", "])")))
        .expect("the expression is a constant")
}

/// Patterns and their replacements, applied in this order. Each negated class must end with `]#` to match Unicode.
const REWRITES: [(&str, &str); 51] = [
    (r"^(summarize|chart|aggregate)\s+", "stats "),
    (r"^timechart\s+span=(\w+)\s+(.*?)\s+by\s+(.*)", "stats $2 by bin($1), $3"),
    (r"^timechart\s+span=(\w+)\s+(.*)", "stats $2 by bin($1)"),
    (r"^timechart\s+(.*)", "timechart span=5m $1"),
    (r"^top\s+(\d+)\s+by\s+(NAME)\s+(desc|asc)$", "sort $2 $3 | head $1"),
    (r"^(top|rare)\s+([a-z_@(][^=]#*)$", "$1 10 $2"),
    (r"^top\s+(?:limit=)?(\d+)\s+NAMES$", "stats count() by $names | sort -count | head $1"),
    (r"^rare\s+(?:limit=)?(\d+)\s+NAMES$", "stats count() by $names | sort count | head $1"),
    (r"^(?:uniq|distinct|group)\s+NAMES$", "stats count() by $names"),
    (r"^(?:count|wc -l)$", "stats count()"),
    (r"^(count\(|count by|by\s*\()", "stats $1"),
    (r"^(?:fields|project|display|select|keep)\s+(?:\+\s*)?", "table "),
    (r"^(?:limit|take|first|head\s+-n|head\s+limit=|head\s+-)\s*(\d+)$", "head $1"),
    (r"^(?:filter|search|grep(?:\s+-i)?)\s+", "where "),
    (r"^where\s+-v\s+", "where -"),
    (r"^(?:order|sort)\s+by\s*\((.*)\)", "sort $1"),
    (r"^(?:order|sort)\s+by\s+", "sort "),
    (r"^(sort\s.*?)\s+limit\s+(\d+)$", "$1 | head $2"),
    (r"^sort\s+(?:limit=)?(\d+)\s+(.*)", "sort $2 | head $1"),
    (r"^(sort\s+(?:.*,\s*)?)(NAME(?:\(.*\))?)\s+desc\b", "$1-$2"),
    (r"^(sort\s.*)\s+asc\b", "$1"),
    (r"^(?:rename|math|copy)\s+(.*)\s+as\s+(NAME)$", "eval $2 = $1"),
    (r"^extend\s+", "eval "),
    (r"^(?:mvexpand|mv-expand|unnest|unroll)\s+NAMES$", "unroll $names"),
    (r"^rex\s+field=(NAME)\s+(.*)", "extract $2 from $1"),
    (r"^(?:rex|extract_regexp)\s+", "extract "),
    (r"^lookup\s+(\w+)(?:\.csv)?\s+(NAME)(?:\s+output.*)?$", "lookup $1 by $2"),
    (r"^stats\s+by\s*\((.*?)\)\s+(.*)", "stats $2 by $1"),
    (r"^(stats\s.*)\sgroup\s+by\s", "$1 by "),
    (r"\sby\s*\((.*)\)$", " by $1"),
    (r"(^stats\s+|^stats\s.*,\s*)(?:count|c)(\s|,|$)", "${1}count()$2"),
    (r"\b(?:dc|distinct_count|dcount|count_uniq|uniq|estdc|countDistinct)\(|\bcount\(distinct\s+", "count_distinct("),
    (r"\b(?:perc|exactperc)([\d.]+)\(", "p$1("),
    (r"\b(?:percentile|pct)\((NAME),\s*([\d.]+)\)", "p$2($1)"),
    (r"\bquantile\(0\.(\d)(?:(\d)|\b),\s*", "quantile($1${2}0,"),
    (r"\bquantile\((\d\d)0?,", "p$1("),
    (r"\bcount\(eval\((.*?)\)\)|\bcount\(\)\s+if\s*\((.*?)\)|\bcountif\((.*?)\)", "count_if($1$2$3)"),
    (r"\b(?:mean|average)\(", "avg("),
    (r"\b(?:stdevp|stddev_pop)\(", "stddev("),
    (r"\bstddev_samp\(", "stdev("),
    (r"\b(?:variance|var_samp)\(", "var("),
    (r"\b(?:variancep|var_pop|stdvar)\(", "varp("),
    (r"\b(?:list|uniq_values|make_set|make_list)\(", "values("),
    (r"\btonumber\(", "number("),
    (r"\bearliest\(", "first("),
    (r"\blatest\(", "last("),
    (r"\b_time:(\w+)|\b_time\s+span=(\w+)", "bin($1$2)"),
    (r"(NAME)\s+span=([\w.]+)", "bin($1, $2)"),
    (r"^(stats\s+(?:.*,\s*)?)(\w+)\s*=\s*(\w+\([^()]#*\))", "$1$3 as $2"),
    (r"^(stats\s.*\))\s+((?:[c-z_]|a[a-rt-z]|as\w|b[a-xz]|by\w)\w*)(\s*,|\s+by\s|$)", "$1 as $2$3"),
    (
        r"^((?:table|sort|stats\s.*\sby)\s+(?:NAME,\s*)*NAME)\s+(-?(?:[b-z_@]|a[a-rt-z]|as\w))|^(stats\s[^|]#*(?:\)|\sas\s+\w+))\s+(\w+\()",
        "$1$3, $2$4",
    ),
];

/// Advice for what has no direct translation.
const ADVICE: [(&str, &str); 6] = [
    (r"^dedup\b", "take a row for each value, such as: stats last(line), max(time) by host"),
    (
        r"^(eventstats|streamstats|transaction|running_stats)\b",
        "use stats, such as: stats min(time), max(time), count() by id",
    ),
    (
        r"^(join|append|union)\b",
        "use a subquery or a table, such as: id:in(status:500 | table id), or lookup owners by service",
    ),
    (r"^parse\b", "use extract, such as: extract \"user <name> from <address> \""),
    (
        r"^(spath|unpack_json|unpack_logfmt|json|logfmt|kv)\b",
        "leave it out, because all fields of JSON and logfmt are read anyway",
    ),
    (r"^(bin|bucket)\s.*span=", "group by the bin, such as: stats count() by bin(1h)"),
];

/// Maximum size of a stage for which a spelling is sought.
const REWRITTEN_BYTES_MAX: usize = 1 << 10;
