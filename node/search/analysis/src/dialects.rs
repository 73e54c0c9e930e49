//! Recognises the regular expressions and pipes of other tools in a search with words, and names the search that does the
//! same. It never changes a search, because the text may be pasted from a line.

use std::sync::LazyLock;

use logmesh_logql::{LineFilter, LineOp, LinePattern, LogExpr, Stage};
use regex::Regex;

use crate::words::{Test, Value, Words, field_label, with_parsers};

/// Returns a note for a search within the lines of a query, if it has the syntax of another tool.
pub fn hint(text: &str, within: &LogExpr) -> Option<String> {
    of_pipe(text, within).or_else(|| of_regex(text, within))
}

fn of_pipe(text: &str, within: &LogExpr) -> Option<String> {
    let mut bars = text.match_indices('|').map(|(at, _)| (&text[..at], &text[at + 1..]));
    bars.find_map(|(words, rest)| {
        let command = rest.split('|').next().filter(|_| !words.ends_with('|') && !is_in_quotes(words))?.trim();
        let advice = of_statistic(words, command, within).or_else(|| of_command(words.trim(), command))?;
        Some(format!("words have no pipes, so \"{command}\" is searched as text; {advice}"))
    })
}

/// Translates the counts and averages of Splunk, CloudWatch, Kusto and VictoriaLogs.
fn of_statistic(words: &str, command: &str, within: &LogExpr) -> Option<String> {
    static STATISTIC: LazyLock<Regex> = LazyLock::new(|| {
        let names = r"[\w.@]+(?:[, ]+[\w.@]+)*";
        let measure = r"(?:count(?:\(\*?\))?|(?<function>avg|sum|min|max)\((?<of>[\w.@]+)\))(?: as \w+)?";
        let verb = r"(?:(?:stats|summarize|chart|timechart) +)?(?:span=\w+ )?";
        compile(&format!(
            r"(?i)^(?:{verb}(?:by ?\((?<first>{names})\) )?{measure}(?: +by \(?(?<last>{names})\)?)?|top (?:\d+ )?(?<top>[\w.@]+)|wc -l)$"
        ))
    });
    let found = STATISTIC.captures(command)?;
    let keys = ["first", "last", "top"].into_iter().filter_map(|group| found.name(group));
    let keys = keys.flat_map(|keys| keys.as_str().split([',', ' '])).filter(|key| !key.is_empty());
    let mut fields = Vec::from_iter(keys.map(field_label));
    let by = fields.join(", ");
    let measured = found.name("of").map(|key| field_label(key.as_str()));
    fields.extend(measured.clone());
    let log = with_parsers(Words::read(words).ok()?.query(within, |_| false).ok()?, &fields);
    let query = match (measured, found.name("function").map(|name| name.as_str().to_lowercase())) {
        (Some(of), Some(function)) if function != "sum" => {
            format!(r#"{function}_over_time({log} | unwrap {of} | __error__="" [1h]) by ({by})"#)
        }
        (Some(of), _) => format!(r#"sum by ({by}) (sum_over_time({log} | unwrap {of} | __error__="" [1h]))"#),
        (None, _) => format!("sum by ({by}) (count_over_time({log} [1h]))"),
    };
    Some(format!("for the values of an hour, write {query}"))
}

fn of_command(words: &str, command: &str) -> Option<String> {
    let (name, rest) = command.split_once(' ').unwrap_or((command, ""));
    let is_count = rest.trim_start_matches(['-', 'n', ' ']).bytes().all(|byte| byte.is_ascii_digit());
    match name {
        "grep" => Some(format!("write {words} {}", rest.trim_start_matches("-i ").replacen("-v ", "-", 1))),
        "where" | "filter" | "search" if rest.contains(['=', '<', '>']) => {
            Some("leave out the command, and test a field like status:>=500".to_owned())
        }
        "head" | "tail" | "limit" | "take" if is_count => Some("`logmesh query --limit` prints fewer lines".to_owned()),
        "stats" | "summarize" | "timechart" | "dedup" | "uniq" | "sort" => {
            Some("`logmesh top FIELD WORDS` and the chart of the page group and rank lines".to_owned())
        }
        _ => None,
    }
}

fn of_regex(text: &str, within: &LogExpr) -> Option<String> {
    // A path has further slashes, or none of the marks.
    static TERM: LazyLock<Regex> = LazyLock::new(|| {
        compile(
            r"(?:^| )(?<not>-|NOT )?(?:(?<key>[\w.@]+):)?(?:/(?<slashed>(?:\\[!-~]|(?u:[^/\\]))+)/i?|(?<bare>\w+\.[*+?]\w[\w.*+?]*))",
        )
    });
    static MARK: LazyLock<Regex> =
        LazyLock::new(|| compile(r"[.)\]][*+?]|\w[+?]|\\[dwsb.]|\||^\^|\$$|\{\d|\[\w-\w|\]\w|\d\.\."));
    if !text.contains(['/', '*', '+', '?']) {
        return None;
    }
    TERM.captures_iter(text).find_map(|found| {
        let (term, regex) = (found.get(0)?, found.name("slashed").or(found.name("bare"))?.as_str());
        let (before, after) = (&text[..term.start()], &text[term.end()..]);
        if is_in_quotes(before) || after.starts_with(|next| next != ' ') || !MARK.is_match(regex) {
            return None;
        }
        let regex = format!("(?i){}", regex.replace(r"\/", "/"));
        let mut query = Words::read(&[before, after].concat()).ok()?.query(within, |_| false).ok()?;
        match (found.name("key"), found.name("not")) {
            (Some(key), None) => {
                let test = Test::Field(key.as_str().to_owned(), Value::Pattern(regex));
                query = Words::of(vec![test]).query(&query, |_| false).ok()?;
            }
            (Some(_), Some(_)) => return None,
            (None, not) => {
                let op = if not.is_some() { LineOp::NotMatch } else { LineOp::Match };
                query.stages.push(Stage::LineFilter(LineFilter { op, alternatives: vec![LinePattern::Text(regex)] }));
            }
        }
        Some(format!("words do not read {} as a regular expression; for that, write {query}", term.as_str().trim()))
    })
}

/// Returns whether a text ends within a phrase.
fn is_in_quotes(text: &str) -> bool {
    (text.matches('"').count() - text.matches("\\\"").count()) % 2 == 1
}

fn compile(pattern: &str) -> Regex {
    Regex::new(&format!("(?-u){pattern}")).expect("the expression is a constant")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::words::all_streams;

    #[test]
    fn the_syntax_of_other_tools_gets_a_valid_query() {
        for (text, part) in [
            ("/time.?out/", r#"|~ "(?i)time.?out""#),
            ("db -/timed out|refused/i", r#"!~ "(?i)timed out|refused""#),
            ("conn.*refused", "(?i)conn.*refused"),
            ("status:/5[0-9]+/", "| fields"),
            ("error | stats count by host", "sum by (host) (count_over_time("),
            ("error|summarize count() by host, http.status | sort", "sum by (host, http_status)"),
            ("* | stats by (host) count()", "sum by (host)"),
            ("error | top 5 path", "sum by (path)"),
            ("error | wc -l", "count_over_time"),
            ("| stats avg(took) by path", "unwrap took"),
        ] {
            let hint = hint(text, &all_streams()).expect(text);
            let query = hint.split_once(", write ").expect(text).1;
            assert!(query.contains(part) && logmesh_logql::parse(query).is_ok(), "{hint}");
        }
        assert!(hint("error | grep -v health", &all_streams()).unwrap().ends_with("write error -health"));
    }

    #[test]
    fn pasted_text_gets_no_hint() {
        let paths = ["/var/log/", "/api/", "GET /users/[id]/", "path:/api/*/", "/search?q=a/b", "java.lang.*"];
        let others =
            ["INFO | count mismatch", "a || count", "\"a | stats count\"", "\"a /b.*c/ d\"", "a | limit reached"];
        for text in paths.into_iter().chain(others) {
            assert_eq!(hint(text, &all_streams()), None, "{text}");
        }
    }
}
