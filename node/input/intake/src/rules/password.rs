//! The pattern of the preset `password`.
//!
//! A name can appear only once in a regex, so each form of a value has a group of its own.

use std::sync::LazyLock;

/// The regex. Rules store it in place of the preset, and those that drop use it as it is, so it must not change.
pub(super) static PASSWORD: LazyLock<String> =
    LazyLock::new(|| regex(&[&NARROW_FORMS[..], &FORMS, &FURTHER_FORMS].concat()));
/// The regex that rules of release 393e3fe have stored for the preset.
pub(super) static FORMER_PASSWORD: LazyLock<String> = LazyLock::new(|| regex(&FORMS));

/// Text that each name has under which the preset finds a value.
pub(super) const NAME_PARTS: &str = "(?i-u)pass|pw|authorization";

/// Returns the regex with which the preset redacts.
pub(super) fn redacting() -> String {
    regex(&[&NARROW_FORMS[..], &UNSTORED_FORMS, &FORMS, &FURTHER_FORMS].concat())
}

/// Returns regexes that together match the same lines as [`PASSWORD`], which is too long for a delete request. For a rule
/// that `redacts`, they also match its further forms, and the usual ones behind escapes and colours.
pub(super) fn short_regexes(redacts: bool) -> Vec<String> {
    let redacted = [&UNSTORED_FORMS[..], &ENCODED_FORMS].into_iter().filter(|_| redacts);
    [&FORMS[..], &NARROW_FORMS]
        .into_iter()
        .chain(FURTHER_FORMS.chunks(SHORT_FORMS_MAX))
        .chain(redacted)
        .map(regex)
        .collect()
}

fn regex(forms: &[&str]) -> String {
    let all = format!("(?i){}", forms.join("|"));
    PARTS.iter().fold(all, |all, (name, part)| all.replace(name, part))
}

/// Maximum further forms in a regex for a delete request.
const SHORT_FORMS_MAX: usize = 8;
/// The parts that several forms have. Each can contain later ones.
const PARTS: [(&str, &str); 9] = [
    ("COLOUR", r"(?:(?:[[:cntrl:]]|\\+(?:u00|x)1b|\\+033|#033)\[[0-9;]*m)"),
    // The start of an escape with two hexadecimal digits.
    ("HEX", r"(?:\\+(?:u00|x)|%(?:25)*)"),
    // The words before a password in SQL, and before a quoted one in a command.
    ("LEAD", r"(?:NAME|identified(?: with [a-z0-9_]+)? (?:by|as)(?: values)?|' replace|securestring)(?:\s+|\s*\(\s*)"),
    // Short names that mean a password only after certain words.
    (
        "SHORT",
        r"(?:(?:db|sql|pg|user|admin|root|mail|smtp|ftp|ssh|ldap|redis|auth|default|become|store|bind)[_.-]?(?:pass|pwd|pw))",
    ),
    ("NAME", "pass(?:word|wd|phrase)(?:[_-]?confirm[a-z]*|[0-9])?"),
    // The arguments between a program and its flag. They have no character with which another password could be written.
    ("ARGUMENTS", r"(?: +(?:--?[a-oq-z][a-z-]*=|--port=)?[a-z0-9_.,/-]+(?::[0-9]+)?)*? +"),
    // A word of a shell, also within a JSON string.
    ("WORD", r#"'[^']+'|"[^"]+"|\\"[^"]+\\"|[^\s"'\\-][^\s"\\]*"#),
    // The inside of single quotes, which SQL doubles.
    ("SINGLE", r"(?:[^'\\]|\\.|'')+"),
    ("DOUBLE", r#"(?:[^"\\]|\\.)+"#),
];

/// Forms of which one of [`FORMS`] would find only a part.
const NARROW_FORMS: [&str; 5] = [
    r#"NAME\s*:?=\s*[bnu]?'(?P<secret_or_doubled>[^'\s,]SINGLE)'"#,
    r#"(?:NAME|;pwd)=\{(?P<secret_or_braces>(?:[^}"]|\}\})+)\}(?:[;\s"]|$)"#,
    // Any place in a connection string. A path is the working directory of a shell.
    concat!(
        r#"(?:^|[\s;"'=(,])pwd(?:=| = )(?:"#,
        r#"(?:\{(?P<secret_or_pwd_braces>(?:[^}"]|\}\})+)\}|'(?P<secret_or_pwd_single>[^/'\s]SINGLE)')(?:[;\s"\\]|$)"#,
        r#"|"(?P<secret_or_pwd_double>[^/"\s,:}\]\\]DOUBLE)"|\\+"(?P<secret_or_pwd_escaped>[^/"\s,:}\]\\][^"]*?)\\+""#,
        r#"|(?P<secret_or_pwd>[^\s;"'\\/=](?:[^\s;"\\:]|:[^\s;"\\/])[^\s;"\\]*))"#,
    ),
    r#"NAME""\s*:\s*""(?P<secret_or_csv>[^"]+)"#,
    r#"password:\s+(?:&[a-z0-9_]+|!!str)\s+(?P<secret_or_anchored>WORD)"#,
];

/// Forms that [`PASSWORD`] lacks.
const UNSTORED_FORMS: [&str; 2] = [
    // An index, as in the forms of Rails and PHP.
    concat!(
        r#"\[[:"']?[a-z0-9_-]*NAME["']?\](?:\[[a-z0-9]*\])?(?:=(?P<secret_or_indexed>[^\s&"'\\>][^\s&"\\]*)"#,
        r#"|["']?\s*(?:=>|[=:])\s*\[?(?:"(?P<secret_or_indexed_double>[^"\s,}\\](?:DOUBLE)?)"|'(?P<secret_or_indexed_single>SINGLE)'))"#,
    ),
    // A string with a prefix or a type, as Python and Rust print it.
    concat!(
        r#"NAME["']?(?:\s*(?:=>|[=:])|', )\s*\[?(?:[a-z]+\(b?|[bu]r?|rb?)"#,
        r#"(?:"(?P<secret_or_typed_double>[^"\s,}\\](?:DOUBLE)?)"|'(?P<secret_or_typed_single>SINGLE)')"#,
    ),
];

/// Pairs that the preset finds by decoding a line, which a delete request cannot do.
const ENCODED_FORMS: [&str; 3] = [
    r#"NAME(?:COLOUR|\]|HEX5d)*(?:=|HEX3d)(?:[^\s&"\\]|\\*"[^\s",}\\]|HEX)"#,
    r#"NAME(?:\\*["']|HEX2[27])COLOUR*(?::|HEX3a)(?:[ +]|HEX20|COLOUR)*b?(?:\\*["']|HEX2[27])"#,
    r#"passwordCOLOUR+: ?[^\s"]"#,
];

/// If two forms match at the same position, the first wins. These must not change, because [`FORMER_PASSWORD`] has them.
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

const FURTHER_FORMS: [&str; 22] = [
    // SQL.
    r#"LEAD(?:[en]|u&)?'(?P<secret_or_sql>[^'\\]SINGLE|[^'\\]|\\.SINGLE)'"#,
    r#"LEAD(?:''|\\+'|\\+u0027|\$[a-z]*\$|\\+")(?P<secret_or_sql_nested>[^\s"].*?)(?:''|\\+'|\\+u0027|\$[a-z]*\$|\\+")"#,
    r#"LEAD"(?P<secret_or_sql_double>[^\s",:}\]](?:DOUBLE)?)""#,
    r#"(?:user|role|to) [^\s]+ identified by (?P<secret_or_oracle>[a-z0-9_$#]+)(?:[;"\\]|$| [^'"\\])"#,
    r#"set password for [^\s]+\s*=\s*'(?P<secret_or_set>SINGLE)'"#,
    // Commands.
    r#"(?:mysql[a-z]*|mariadb[a-z-]*|sshpass)ARGUMENTS(?-i:-p)(?P<secret_or_attached>WORD)"#,
    r#"(?:(?:sshpass|(?:docker|podman|az|oc) login|mongo[a-z]*)ARGUMENTS(?-i:-p)|(?:sqlcmd|bcp|ipmitool|mosquitto_[a-z]+)ARGUMENTS(?-i:-P)|redis-cliARGUMENTS-a) +(?P<secret_or_letter>WORD)"#,
    r#" (?:-u|--user|--proxy-user)[ =]?["']?[a-z][a-z0-9_.@-]*:(?P<secret_or_pair>[^\s"'\\/][^\s"'\\]*)"#,
    r#"(?:\s--?(?:[a-z-]*NAME|pass|pwd|storepass|keypass)|requirepass|masterauth) +(?P<secret_or_word>WORD)"#,
    r#"(?:\s--?(?:pass|pwd)=|-pass(?:in|out)? pass:)(?P<secret_or_assigned>WORD)"#,
    r#"--[a-z-]*NAME\\*["'],\s*\\*["'](?P<secret_or_listed>[^"'\\-][^"'\\]*)"#,
    r#"echo ["']?[a-z0-9_.-]+:(?P<secret_or_piped>[^\s"'|]+)["']? *\| *(?:sudo )?chpasswd"#,
    // Addresses and headers.
    r#"(?:jdbc:oracle:[a-z]+:|sqlplus +(?:-[a-z]+ +)?)[a-z0-9_]+/(?P<secret_or_slashed>[^\s@"\\]+)"#,
    r#"[a-z0-9_]:(?P<secret_or_dsn>[^\s:"]+)@(?:tcp|unix)\("#,
    r#"(?:%3A%2F%2F[a-z0-9_.-]*%3A(?P<secret_or_encoded_user>[^\s&"/]+?)%40|NAME%22(?:%3A|:)(?:%20|\+)?%22(?P<secret_or_encoded>[^\s&"]+?)%22)"#,
    r#"(?:(?:[?&]|\\u0026)(?:pwd?|pass)=|NAME\\u003d)(?P<secret_or_short_query>[^\s&"\\]+)"#,
    r#"authorization[\\"']*\s*[:=]\s*[\[\\"']*basic (?P<secret_or_basic>(?:[a-z0-9+/=]|\\/|\\u00(?:2b|3d))+)"#,
    // Configuration.
    r#"(?:SHORT[\\"']*(?:=|\s+=\s+|:\s*)|NAME(?:\s+:?=\s+|\] => )|password:\s+|(?:_passwd|passphrase):\s+)(?P<secret_or_setting>WORD)"#,
    r#"(?:["'{,]\s*(?:pass|pwd)[\\"']*\s*:|\(["'][a-z_.]*NAME["']\s*,|NAME\s*:=)\s*\\*["'](?P<secret_or_member>[^"'\\/][^"'\\]*)\\*["']\s*[,;})]"#,
    r#"NAME\\*["'],?\s*[\\"']*value[\\"']*\s*[=:]\s*\\*["'](?P<secret_or_value>[^"'\\]+)"#,
    r#"<(?:[a-z]+:)?NAME(?: [^<>]*)?>(?:<!\[CDATA\[)?(?P<secret_or_attributed>[^<]+?)(?:\]\]>)?</"#,
    r#"(?:machine [^\s]+ login|username) [^\s]+ password (?:[057] )?(?P<secret_or_netrc>[^\s"\\]+)"#,
];
