//! The pattern of the preset `password`.
//!
//! A name can appear only once in a regex, so each form of a value has a group of its own. Release d5ca4a2 knows only the
//! group `secret`, and replaces the whole match of the other forms, including the name of the field.

use std::sync::LazyLock;

/// The regex. Rules store it in place of the preset, so a change must still find everything that it finds.
pub(super) static PASSWORD: LazyLock<String> = LazyLock::new(|| {
    format!("(?i){}", FORMS.join("|").replace("NAME", "pass(?:word|wd|phrase)(?:[_-]?confirm[a-z]*|[0-9])?"))
});

/// If two forms match at the same position, the first in this list wins.
const FORMS: [&str; 11] = [
    // A label or a metadata field, whose value can contain spaces.
    r#"^[a-z0-9_.-]*NAME=(?P<secret>[^="'\\]+)$"#,
    // The user part of a URL.
    r#":(?:\\*/){2}[^\s:/"]*:(?P<secret_or_user>[^\s/"]+)@"#,
    // The query of a URL.
    r#"(?:[?&]|\\u0026|%3F|%26)[a-z0-9_.%\[-]*NAME(?:\]|%5D)?(?:=|%3D)(?P<secret_or_query>(?:[^\s&"\\]|\\+/)*)"#,
    // Quotes in JSON, logfmt and the objects of many languages; then the same within a JSON string.
    r#"NAME["']?\s*(?:=>|[=:])\s*\[?"(?P<secret_or_quoted>(?:[^"\\]|\\.)*)"#,
    r#"NAME(?:\\+"|')?\s*(?:=>|[=:])\s*\[?\\+"(?P<secret_or_escaped>(?:[^"\\]|\\\\\\.|\\[^"])*)"#,
    r#"NAME["']?\s*(?:=>|[=:])\s*\[?'(?P<secret_or_single>(?:[^'\\]|\\.)*)"#,
    r#"NAME\\*"\s*:\s*(?P<secret_or_number>[0-9]+)"#,
    // No quotes. The value ends at a space, or where a surrounding JSON string ends.
    r#"(?:NAME(?:=|%3D| = )|password: ?)(?P<secret_or_bare>(?:[^\s"\\]|\\[^"]|"[a-z0-9])+)"#,
    // A connection string of ODBC, a flag, and XML.
    r#";pwd=(?P<secret_or_odbc>[^\s";\\]+)"#,
    r#"--[a-z-]*NAME (?P<secret_or_flag>[^\s"\\-][^\s"\\]*)"#,
    r#"NAME>(?P<secret_or_element>[^<]+)</"#,
];
