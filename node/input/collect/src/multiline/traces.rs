//! The lines of which the stack traces of common runtimes consist.

use std::sync::LazyLock;

use regex::bytes::{Regex, RegexSet, RegexSetBuilder};

use self::Language::{Dotnet, Go, Java, Node, Php, Python, Ruby, Rust};
use super::Verdict::{self, Begins, Continues, Open};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    Java,
    Python,
    Go,
    Node,
    Dotnet,
    Ruby,
    Php,
    Rust,
}

/// The part of a trace with which a record ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The record has no trace.
    Text,
    /// The source code that Node.js prints before an uncaught error.
    Source,
    /// A message that may have further lines, and that frames should follow.
    Message,
    Frames,
    /// The next line is the message, as after the frames of Python and the first line of Rust.
    Announced,
    /// The message that was announced.
    Ending,
}

/// The record before a line.
#[derive(Clone, Copy, Debug)]
pub(super) struct Before<'a> {
    pub(super) record: &'a str,
    pub(super) phase: Phase,
    /// Whether lines with text wait for a verdict.
    pub(super) has_held_text: bool,
}

/// The meaning of a line within a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// Begins a record. Runtimes print such a line when they crash.
    Opens(Phase),
    /// Always continues the record.
    Leads(Phase),
    /// Names an exception that a logger prints after its own line.
    Exception,
    /// Names an error that usually stands alone.
    Error,
    /// Names an error, or the cause of the preceding one.
    ErrorOrCause,
    /// Continues a record that has a trace.
    Detail,
    /// Belongs to a trace if frames follow.
    Call,
    /// Names an exception if frames follow.
    Class,
}

/// Returns the verdict on a line without colours, and the phase after it. Without a language, all are recognised.
pub(super) fn judge(language: Option<Language>, before: Before<'_>, line: &[u8]) -> (Verdict, Phase) {
    let Before { phase, has_held_text, .. } = before;
    let is_indented = matches!(line.first(), None | Some(b' ' | b'\t'));
    let role = role_of(language, line);
    if phase == Phase::Announced && !is_indented && !has_held_text {
        // The exceptions of Python can look like those of other languages.
        let is_other = matches!(role, Some(Role::Opens(_) | Role::Leads(_))) || is_first_line(line);
        if !is_other && !line.starts_with(b"Traceback (") {
            return (Continues, Phase::Ending);
        }
    }
    let begins_unless = |continues: bool| (if continues { Continues } else { Begins }, Phase::Message);
    match role {
        Some(Role::Opens(next)) => (Begins, next),
        Some(Role::Leads(next)) => (Continues, next),
        Some(Role::Exception) => begins_unless(phase == Phase::Text || (phase == Phase::Message && !has_held_text)),
        Some(Role::Error) => begins_unless(phase == Phase::Source || (phase == Phase::Text && before.is_failure())),
        Some(Role::ErrorOrCause) => {
            begins_unless(phase == Phase::Frames || (phase == Phase::Text && before.is_failure()))
        }
        Some(Role::Detail) if phase != Phase::Text => (Continues, phase),
        Some(Role::Call) if phase != Phase::Text => (Open, Phase::Text),
        Some(Role::Class) if phase == Phase::Text => (Open, Phase::Message),
        _ if is_indented => (if has_held_text { Open } else { Continues }, phase),
        _ if is_first_line(line) => {
            (if is_second_line(language, before, line) { Continues } else { Begins }, Phase::Text)
        }
        _ => judge_text(before),
    }
}

/// Returns whether a line is a frame of a stack trace. The first byte decides for most other lines.
pub(crate) fn is_frame(line: &str) -> bool {
    line.starts_with([' ', '\t', '#']) && matches!(role_of(None, line.as_bytes()), Some(Role::Leads(_)))
}

/// Returns the verdict on a line that has no mark of its own.
fn judge_text(before: Before<'_>) -> (Verdict, Phase) {
    match before.phase {
        // In a log whose records have a beginning, everything before the next one is the rest of the message.
        Phase::Ending if is_first_line(&before.first_line()) => (Continues, Phase::Ending),
        Phase::Source | Phase::Message | Phase::Announced | Phase::Ending => (Open, Phase::Text),
        Phase::Text if before.is_failure() || before.quotes_error() => (Open, Phase::Text),
        Phase::Text | Phase::Frames => (Begins, Phase::Text),
    }
}

impl Before<'_> {
    fn first_line(&self) -> std::borrow::Cow<'_, [u8]> {
        logmesh_ingest::text::without_colours(self.record.lines().next().unwrap_or_default().as_bytes())
    }

    /// Returns whether a logger has begun the record, and reports a failure in it.
    fn is_failure(&self) -> bool {
        static FAILURE: LazyLock<Regex> = LazyLock::new(|| compile("(?i)err|fail|exception|fatal|warn|panic|crit"));
        let line = self.first_line();
        is_first_line(&line) && FAILURE.is_match(&line)
    }

    /// Returns whether the first line ends with the beginning of an error's message.
    fn quotes_error(&self) -> bool {
        static ERROR: LazyLock<Regex> = LazyLock::new(|| compile("(Error|Exception): "));
        ERROR.is_match(&self.first_line())
    }
}

/// Returns whether a logger has begun a record with this line: it starts with a time, a level or a JSON object.
fn is_first_line(line: &[u8]) -> bool {
    static FIRST: LazyLock<Regex> = LazyLock::new(|| {
        compile(concat!(
            r#"^([^:]|:[^ ]){0,64}[0-9]:[0-9]{2}:[0-9]{2}|^\{"|^\[?1[0-9]{9}\b|^(ts|time|level)=|"#,
            r"^\[?(TRACE|DEBUG|INFO|NOTICE|WARN|WARNING|ERROR|SEVERE|CRITICAL|FATAL)\b|^(trce|dbug|info|warn|fail|crit): ",
        ))
    });
    FIRST.is_match(line)
}

/// Returns whether this is the second of the two lines that `java.util.logging` writes for each record.
fn is_second_line(language: Option<Language>, before: Before<'_>, line: &[u8]) -> bool {
    static FIRST: LazyLock<Regex> =
        LazyLock::new(|| compile(r"^[A-Z][a-z]{2} [0-9]{1,2}, [0-9]{4} [0-9:]{7,8}[^AP]{1,3}[AP]M \S+( \S+)?$"));
    static SECOND: LazyLock<Regex> = LazyLock::new(|| compile("^(SEVERE|WARNING|INFO): "));
    language.is_none_or(|language| language == Java)
        && SECOND.is_match(line)
        && FIRST.is_match(before.record.as_bytes())
}

fn role_of(language: Option<Language>, line: &[u8]) -> Option<Role> {
    static PATTERNS: LazyLock<RegexSet> = LazyLock::new(|| {
        let patterns = PARTS.iter().map(|(_, _, pattern)| format!("^(?:{pattern})"));
        RegexSetBuilder::new(patterns).unicode(false).build().expect("the patterns are valid")
    });
    let applies = |languages: &[Language]| language.is_none_or(|language| languages.contains(&language));
    let matches = PATTERNS.is_match(line).then(|| PATTERNS.matches(line))?;
    matches.iter().map(|at| &PARTS[at]).find(|(languages, ..)| applies(languages)).map(|(_, role, _)| *role)
}

fn compile(pattern: &str) -> Regex {
    Regex::new(&format!("(?-u){pattern}")).expect("the pattern is valid")
}

/// The names of the presets.
pub(super) const LANGUAGES: [(&str, Language); 8] = [
    ("java", Java),
    ("python", Python),
    ("go", Go),
    ("node", Node),
    ("dotnet", Dotnet),
    ("ruby", Ruby),
    ("php", Php),
    ("rust", Rust),
];
const FRAME: Role = Role::Leads(Phase::Frames);
const CAUSE: Role = Role::Leads(Phase::Message);
const CRASH: Role = Role::Opens(Phase::Message);
/// The beginnings of lines, each with its languages and its role. The first match decides.
const PARTS: &[(&[Language], Role, &str)] = &[
    (&[Java, Node, Dotnet, Rust], FRAME, r"\s+at \S|\s+\.\.\. [0-9]+ (more|common frames omitted)"),
    (&[Java, Python], CRASH, r"Exception in thread |Exception ignored in"),
    (&[Java, Rust], CAUSE, r"\s*(Caused by|Suppressed|Wrapped by):( |$)"),
    (&[Java], Role::Exception, r"([a-z0-9_]+\.)+[\w$]*(Exception|Error|Throwable)(\$\w+)*(:|$)"),
    (&[Java], Role::Class, r"([a-z][a-z0-9_]*\.){2,}[A-Z][\w$]*(: |$)"),
    (&[Python], Role::Leads(Phase::Announced), r#"  File ".*", line [0-9]"#),
    (&[Python], Role::Exception, r"(  \+ Exception Group )?Traceback \(most recent call last\):"),
    (&[Python], FRAME, r"  \+-\+-+ [0-9]|Stack \(most recent call last\):"),
    (&[Python], CAUSE, r"During handling of the above exception|The above exception was the direct cause"),
    (&[Go], CRASH, r"panic: |fatal error: |SIG[A-Z]+: [a-z]"),
    (&[Go], FRAME, r"goroutine [0-9]+ .*\]:$|runtime stack:$|\t\S+\.(go|s):[0-9]"),
    (&[Go], Role::Detail, r"created by |\[signal |exit status [0-9]|\.\.\..* frames elided\.\.\.|\[originating from "),
    (&[Go], Role::Detail, r"([a-z][a-z0-9]{1,5}) +0x[0-9a-f]+$"),
    (
        &[Node],
        Role::Opens(Phase::Source),
        r"(node:\S+|(file://|[A-Z]:)?[/\\]\S+\.[cm]?[jt]sx?|\[eval\]|\[stdin\]):[0-9]+$",
    ),
    (&[Node], Role::Error, r"(Uncaught )?([A-Z]\w*)?(Error|Exception)( \[\w+\])?(: |$)"),
    (&[Node], Role::Detail, r"\}$|Node\.js v[0-9]|Emitted 'error' event|\(Use `node --trace-"),
    (&[Node, Ruby], Role::Detail, r"\s*\^+$"),
    (&[Dotnet], CRASH, r"Unhandled [Ee]xception[.:] "),
    (&[Dotnet], Role::Exception, r"([A-Z]\w*\.)+\w*Exception(\+\w+|`[0-9]\S*)?( \(\w+\))?(:|$)"),
    (&[Dotnet], CAUSE, r" ?---> "),
    (&[Dotnet], FRAME, r"\s*--- End of (inner exception )?stack trace"),
    (&[Ruby], FRAME, r"\s+from \S+:[0-9]+|\S+( \([0-9.]+\) \S+)?:[0-9]+:in [`'][^']*'$"),
    (&[Ruby], Role::ErrorOrCause, r"\S+:[0-9]+:in [`'][^']*': "),
    (&[Ruby], Role::Exception, r"([A-Z]\w*::[\w:]+|[A-Z]\w*Error) \(.*\):$"),
    (&[Php], CRASH, r"(\[[^\]]+\] )?PHP Fatal error: |Fatal error: "),
    (
        &[Php],
        FRAME,
        r"(\[[^\]]+\] )?PHP (Stack trace:$| +[0-9]+\. )|Stack trace:$|\[stacktrace\]$|#[0-9]+ (\{main\}|\[internal |\S+\([0-9]+\): )",
    ),
    (&[Php], CAUSE, r"Next [\w\\]*(Exception|Error)\b|\[previous exception\] "),
    (&[Php], Role::Detail, r#""\} ?(\[\] ?)?$"#),
    (&[Rust], Role::Opens(Phase::Announced), r"thread '.*' (\([0-9]+\) )?panicked at \S+:$"),
    (&[Rust], CRASH, r"thread '.*' (\([0-9]+\) )?(panicked at |has overflowed its stack)"),
    (&[Rust], FRAME, r"[Ss]tack backtrace:$|note: (run with|Some details are omitted, run with) `RUST_BACKTRACE"),
    (&[Rust], Role::Detail, r"fatal runtime error: "),
    (&[Go], Role::Call, r"\S+\(.*\)$|[\w./-]+\.[\w.()*\[\]]+$"),
];
