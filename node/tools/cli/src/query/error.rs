//! Shows where a query is wrong.

use logmesh_analysis::editing::in_plain_words;
use logmesh_logql::{ParseError, parse, parse_selector};

use super::super::Failure;
use super::super::client::ClientError;
use super::super::output::printable;

/// Converts the error of a query to a message for the user. For a syntax error, the message shows its position.
pub(crate) fn located(logql: &str, error: ClientError) -> Failure {
    let shown = match &error {
        ClientError::Refused { status: 400, why, .. } => show(logql, why),
        _ => None,
    };
    shown.map_or_else(|| error.into(), Failure::NotDone)
}

/// Returns a sentence, the line of the query, and a mark at the position of its syntax error. Returns `None` if the node
/// has refused the query for another reason than this program's parser, which may be of another release.
fn show(logql: &str, why: &str) -> Option<String> {
    let ParseError { line, column, message } =
        parse(logql).err().filter(|error| printable(error.to_string().trim()) == why)?;
    let text = logql.split('\n').nth(line.checked_sub(1)?)?;
    let before: String = text.chars().take(column.checked_sub(1)?).map(|c| if c == '\t' { c } else { ' ' }).collect();
    let rest: String = text.chars().skip(column - 1).collect();
    let hint = if rest.starts_with('\'') {
        " use double quotes".to_owned()
    } else if message.contains("expecting STRING") && !rest.trim().is_empty() {
        quote(&rest)
    } else if message.contains("expecting a selector") {
        braces(&rest).unwrap_or_default()
    } else {
        String::new()
    };
    let message = in_plain_words(message.trim_end());
    let words = if logql.contains('{') { "" } else { "\nTo search for this text, use `logmesh query --words`." };
    Some(format!("the query is not valid LogQL: {message}\n  {}\n  {before}^{hint}{words}", printable(text)))
}

/// Suggests quotes around the word that `rest` begins with.
fn quote(rest: &str) -> String {
    let end = rest.find(|c: char| c.is_whitespace() || ",}|)".contains(c)).unwrap_or(rest.len());
    if end == 0 {
        " a value in quotes is missing".to_owned()
    } else {
        format!(" put this in quotes: \"{}\"", printable(&rest[..end]))
    }
}

/// Suggests braces if `rest` begins with label matchers without them.
fn braces(rest: &str) -> Option<String> {
    let before_pipeline = rest.split('|').next().unwrap_or(rest);
    let matchers = [rest, before_pipeline].map(str::trim);
    let is_selector = |text: &&str| !text.is_empty() && parse_selector(&format!("{{{text}}}")).is_ok();
    let matchers = matchers.into_iter().find(is_selector)?;
    Some(format!(" put this in braces: {{{}}}", printable(matchers)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_place_is_marked_and_the_way_out_is_named() {
        for (logql, wanted) in [
            (
                "{app=web}",
                "expected text in quotes, but found a name\n  {app=web}\n       ^ put this in quotes: \"web\"",
            ),
            ("{app=}", "\n  {app=}\n       ^ a value in quotes is missing"),
            ("{app=\"web\"}\n|= error", "\n  |= error\n     ^ put this in quotes: \"error\""),
            ("{app='web'}", "\n  {app='web'}\n       ^ use double quotes"),
            ("{app=\"web\"} |", "but found the end of the query"),
            ("app=~\"x?\"", "\n  app=~\"x?\"\n  ^ put this in braces: {app=~\"x?\"}"),
            ("app=~\"a|b\", x=\"y\"", "^ put this in braces: {app=~\"a|b\", x=\"y\"}"),
            ("app=\"web\" |= \"error\"", "^ put this in braces: {app=\"web\"}"),
            ("1 +", "but found the end of the query\n  1 +\n     ^"),
            ("error", "but found a name\n  error\n  ^"),
        ] {
            let why = logmesh_logql::parse(logql).unwrap_err().to_string();
            let shown = show(logql, &why).unwrap_or_else(|| panic!("{why}"));
            assert!(shown.contains(wanted), "{shown}");
        }
        assert_eq!(show("{}", "the query needs more memory"), None);
        assert_eq!(show("{app=\"web\"} | new_stage(1)", "the query needs more memory"), None);
        assert_eq!(show("{app=\"web\"}", "parse error at line 1, col 2: in another parameter"), None);
    }
}
