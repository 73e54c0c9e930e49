//! Shortens a quoted line. A stack trace loses frames, and keeps its exceptions wherever its language puts them.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::LazyLock;

use regex::Regex;

use super::text::cut;

/// A range of bytes.
type Span = Range<usize>;

/// Returns at most `bytes_max` of `text`, with an ellipsis for each gap. Line ends may be escaped, as in JSON. The result
/// can be shortened again.
pub(crate) fn shorten(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let lines = lines_of(text);
    let exceptions = Vec::from_iter((0..lines.len()).flat_map(|at| exceptions_in(text, &lines, at)));
    let Some((last, first)) = exceptions.last().zip(exceptions.first()) else { return cut(text, bytes_max) };
    // The last one is the exception in Python, and the root cause in Java.
    let by_rank = [last, first, &lines[0]].into_iter().chain(exceptions.iter().rev().take(HEADLINES_MAX));
    let mut headlines: Vec<Span> = Vec::new();
    for span in by_rank {
        headlines.extend(headlines.iter().all(|known| known.start != span.start).then(|| span.clone()));
    }
    headlines.truncate((bytes_max / HEADLINE_BYTES_MIN).clamp(1, HEADLINES_MAX));
    let mut kept = fitted(text, headlines, bytes_max);
    // The frames next to the exception tell the most.
    let frames: Vec<_> = if text.contains(PYTHON_FRAME_END) {
        lines.iter().rev().filter(|line| line.end < last.start).collect()
    } else {
        lines.iter().filter(|line| line.start > first.start).collect()
    };
    for frame in frames.into_iter().take(FRAMES_MAX) {
        kept.push(frame.clone());
        if joined(text, kept.clone()).len() > bytes_max {
            kept.pop();
            break;
        }
    }
    cut(&joined(text, kept), bytes_max)
}

/// Returns the lines that are not blank.
fn lines_of(text: &str) -> Vec<Span> {
    let (mut lines, mut start) = (Vec::new(), 0);
    for end in LINE_END.find_iter(text).map(|found| found.range()).chain(std::iter::once(text.len()..text.len())) {
        lines.extend((!text[start..end.start].trim().is_empty()).then_some(start..end.start));
        start = end.end;
    }
    lines
}

/// Returns the parts of a line that begin with an exception.
fn exceptions_in(text: &str, lines: &[Span], at: usize) -> Vec<Span> {
    let line_at = |at: Option<usize>| at.and_then(|at| lines.get(at)).map_or("", |span| &text[span.clone()]);
    let [second_last, last, line, next] = [at.checked_sub(2), at.checked_sub(1), Some(at), Some(at + 1)].map(line_at);
    let is_indented = line.starts_with([' ', '\t']) || line.starts_with("\\t");
    let Span { start, end } = lines[at];
    if FRAME.is_match(line) || (is_indented && PYTHON_FRAME.is_match(last) && !line.contains("| ")) {
        return Vec::new();
    }
    // A class can have any name, so its position counts too.
    let is_placed = FIRST_FRAME.is_match(next) && !FRAME.is_match(last)
        || !is_indented && (PYTHON_FRAME.is_match(last) || PYTHON_FRAME.is_match(second_last) || CARETS.is_match(last))
        || !is_indented && text[..start].ends_with(GAP)
        || ANNOUNCEMENT.is_match(last);
    // In JSON and logfmt, other fields come before the trace.
    let value = ["\":\"", "\": \"", "=\""].iter().filter_map(|mark| Some(line.rfind(mark)? + mark.len())).max();
    let placed = is_placed.then(|| value.filter(|_| at == 0).unwrap_or(0));
    let named = NAME.find_iter(line).map(|found| found.start());
    let mut starts = Vec::from_iter(placed.into_iter().chain(named));
    starts.sort_unstable();
    // A short prefix belongs to its exception, as in `Caused by: ` or `Unhandled exception. `.
    starts.iter_mut().filter(|from| **from < PREFIX_BYTES_MAX).for_each(|from| *from = 0);
    starts.dedup_by(|later, earlier| *later - *earlier < PREFIX_BYTES_MAX);
    starts.into_iter().map(|from| start + from..end).collect()
}

/// Cuts the spans so that all fit. Short ones leave their share to the others.
fn fitted(text: &str, mut spans: Vec<Span>, bytes_max: usize) -> Vec<Span> {
    let (count, mut left) = (spans.len(), bytes_max.saturating_sub((spans.len() + 1) * GAP.len()));
    spans.sort_by_key(Span::len);
    for (at, span) in spans.iter_mut().enumerate() {
        span.end = text.floor_char_boundary(span.end.min(span.start + left / (count - at)));
        left -= span.len();
    }
    spans
}

/// Returns the spans in the order of the text. A gap that is no longer than its mark stays.
fn joined(text: &str, mut spans: Vec<Span>) -> String {
    spans.sort_by_key(|span| span.start);
    let (mut shown, mut done) = (String::new(), 0);
    for Span { start, end } in spans.into_iter().chain(std::iter::once(text.len()..text.len())) {
        if start > done + GAP.len() {
            shown += GAP;
            done = start;
        }
        shown += &text[done..end.max(done)];
        done = end.max(done);
    }
    shown
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// The end of a line: plain, escaped as in JSON or by rsyslog, or a gap of an earlier shortening.
static LINE_END: LazyLock<Regex> = LazyLock::new(|| regex(r"\r?\n|(?:\\r)?\\n|#012| … "));
/// A frame of Java, Node.js, .NET, Ruby, Python or PHP, or a line that only concerns frames.
static FRAME: LazyLock<Regex> =
    LazyLock::new(|| regex(r#"^(?:(?:[ \t|]|\\t|#011)+(?:at |from |File \\?"|\.\.\. |--- End)|#[0-9]+ )"#));
/// A frame that follows the message of its exception, in Java, Node.js, .NET, Ruby or Go.
static FIRST_FRAME: LazyLock<Regex> = LazyLock::new(|| regex(r"^(?:(?:[ \t]|\\t|#011)+(?:at|from) |goroutine [0-9])"));
static PYTHON_FRAME: LazyLock<Regex> = LazyLock::new(|| regex(r#"^[ |]+(?:File \\?"|\[Previous line)"#));
/// The line by which Python marks a part of the source.
static CARETS: LazyLock<Regex> = LazyLock::new(|| regex(r"^ +[~^]+$"));
/// A line of Rust after which the message follows.
static ANNOUNCEMENT: LazyLock<Regex> = LazyLock::new(|| regex(r"^Caused by:$|panicked at .*:$"));
/// The beginning of an exception: a usual name of a class, a word that introduces one, or Ruby's class after its message.
static NAME: LazyLock<Regex> = LazyLock::new(|| {
    let class = r#"[A-Za-z0-9_.$]*(?:Exception|Error)(?:Group)?(?:: |:?$| \(| \[|")"#;
    let ruby = r"\([A-Z][A-Za-z0-9]*(?:::[A-Z][A-Za-z0-9]*)*\)$";
    regex(&format!(r"{class}|{ruby}|Caused by: |\[cause\]: |---> |panic: |panic serving |fatal error: |panicked at "))
});
/// Only traces of Python have this text. Their innermost frame comes last.
const PYTHON_FRAME_END: &str = "\", line ";
const GAP: &str = " … ";
/// Maximum exceptions that are kept, including the beginning of the line.
const HEADLINES_MAX: usize = 5;
/// The space below which fewer of them are kept.
const HEADLINE_BYTES_MIN: usize = 70;
/// Maximum length of the text before an exception that is kept with it.
const PREFIX_BYTES_MAX: usize = 30;
/// Maximum other lines that are kept.
const FRAMES_MAX: usize = 40;
