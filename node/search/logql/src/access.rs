//! The formats of access logs that the stage `fields` reads, as one regular expression, whose text is in `access.txt`.
//!
//! A match never begins with a brace or a space, and has a quote between a space and another character. No line of valid
//! JSON or logfmt looks like that, so the store need not try them.

use std::sync::{Arc, LazyLock, OnceLock};

use logmesh_base::reading::Reading;
use logmesh_base::record::DETECTED_LEVEL;
use logmesh_template::regexes::{GroupRegex, grouped};

/// The captures of all formats.
pub(crate) const NAMES: [&str; 31] = [
    PAIRS,
    "backend",
    "bytes",
    "client",
    "duration",
    "duration_ms",
    "flags",
    "forwarded_for",
    "frontend",
    "method",
    "path",
    "protocol",
    "query",
    "referer",
    "request_id",
    "request_time",
    "server",
    STATUS,
    "upstream",
    "upstream_status",
    "upstream_status_1",
    "upstream_status_2",
    "upstream_status_3",
    "upstream_time",
    "upstream_time_1",
    "upstream_time_2",
    "upstream_time_3",
    "upstream_time_ms",
    "user",
    "user_agent",
    "vhost",
];
/// A field that all formats have.
pub(crate) const STATUS: &str = "status";
/// The fields that may be only the start of a word, as the digits of `200ms` are.
pub(crate) const LEADING: [&str; 4] = ["bytes", "request_time", STATUS, "upstream_time"];
/// The capture for the text after a format, whose pairs are fields, too.
pub(crate) const PAIRS: &str = "__pairs";
/// The fields that never come from a pair. Most queries use only these, and then need not read the ends of lines.
const OWN: [&str; 10] =
    ["bytes", "client", "method", "path", "protocol", "query", "referer", "request_time", STATUS, "user_agent"];
/// The parts of `access.txt` that only add fields.
const OPTIONAL: [&str; 4] = ["REQUEST_PARTS", "COMBINED_END", "ENVOY_END", "REST"];
/// The parts that differ in the first reading. Stored rules rely on them.
const FIRST_PARTS: [(&str, &str); 7] = [
    ("HEADER", "(?:%SYSLOG%)?"),
    (
        "COMMON",
        r"(?:(?P<vhost>%FIRST%) )?(?P<client>%FIRST%)(?:, [^ ,]+)* [^ ]+ (?P<user>[^ ]+) \[[^\]]*\] %COMMON_REQUEST%",
    ),
    ("DURATIONS", "%LIST%"),
    ("STATUSES", "%LIST%"),
    ("FIRST", r#"[^\x00- ,{\["][^ ,]*"#),
    ("NEXT", ", "),
    ("REQUEST", r#""(?:%REQUEST_PARTS%(?:[^" \\]|\\.)%TEXT%|)""#),
];

/// Returns whether a query that uses this label needs the capture [`PAIRS`]. The node sets the excluded labels.
pub(crate) fn needs_pairs(label: &str) -> bool {
    !OWN.contains(&label) && !label.starts_with("__") && !matches!(label, DETECTED_LEVEL | "service_name")
}

/// Returns an expression with the needed fields. Several groups can have the same name. The lines that match do not depend
/// on the need, but a scan reads fewer columns for a shorter expression.
pub(crate) fn expression(reading: Reading, needed: impl Fn(&str) -> bool) -> Arc<GroupRegex> {
    static TEXTS: LazyLock<[String; 4]> = LazyLock::new(|| OPTIONAL.map(|name| expand(Reading::PRESENT, name, &[])));
    static COMPILED: [OnceLock<Arc<GroupRegex>>; 32] = [const { OnceLock::new() }; 32];
    let is_needed = |part: &str| NAMES.iter().any(|name| needed(name) && part.contains(&format!("<{name}>")));
    let optional = OPTIONAL.into_iter().zip(&*TEXTS);
    let left_out = Vec::from_iter(
        optional.filter(|(name, text)| !is_needed(text) && (*name != "REST" || !needed(PAIRS))).map(|(name, _)| name),
    );
    let variant = OPTIONAL
        .iter()
        .fold(usize::from(reading == Reading::First), |bits, name| bits << 1 | usize::from(left_out.contains(name)));
    COMPILED[variant].get_or_init(|| Arc::new(compile(&expand(reading, "LINE", &left_out)))).clone()
}

/// Returns a part without the names of other parts.
fn expand(reading: Reading, name: &str, left_out: &[&str]) -> String {
    let replace = |text: String, (name, part): (&str, &str)| {
        let first = FIRST_PARTS.iter().find(|(other, _)| reading == Reading::First && *other == name);
        let part = first.map_or(part, |(_, part)| part);
        text.replace(&format!("%{name}%"), if left_out.contains(&name) { "" } else { part })
    };
    parts().fold(format!("%{name}%"), replace)
}

fn compile(text: &str) -> GroupRegex {
    // The names of groups must differ.
    let mut parts = text.split("(?P<");
    let start = parts.next().unwrap_or_default().to_owned();
    let text = parts.enumerate().fold(start, |text, (number, part)| format!("{text}(?P<n{number}_{part}"));
    let mut regex = grouped(&text).expect("the expression is a constant");
    for (_, name) in &mut regex.groups {
        name.drain(..=name.find('_').expect("each name has a number"));
    }
    regex
}

/// Returns the parts of the expression, each with its name.
fn parts() -> impl Iterator<Item = (&'static str, &'static str)> {
    include_str!("access.txt").lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(" = "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::captures::Matcher;

    fn fields(line: &str, needed: impl Fn(&str) -> bool) -> Vec<String> {
        let mut found = Vec::new();
        Matcher::access(Reading::PRESENT, needed).captures(line, |name, value| {
            found.extend((!value.is_empty() && name != PAIRS).then(|| format!("{name}={value}")));
        });
        found.sort();
        found
    }

    const CASES: [(&str, &str); 17] = [
        (r#"192.0.2.1,192.0.2.2 - - [t] "" 400 0"#, "bytes=0|client=192.0.2.1|status=400|user=-"),
        (r#"192.0.2.3 - Ann Lee [t] "" 400 0"#, "bytes=0|client=192.0.2.3|status=400|user=Ann Lee"),
        (r#"shop h - Ann van Lee [t] "" 400 0"#, "bytes=0|client=h|status=400|user=Ann van Lee|vhost=shop"),
        (
            r#"h - - [t] "" 200 1 8 9.1 [] a:1 : b:2, c:3 0 : 0, 1 5.0 : 4.0, 0.1 504 : -, 200 7f1c"#,
            "bytes=1|client=h|request_id=7f1c|request_time=9.1|status=200|upstream=a:1 : b:2, c:3|upstream_status=504 : -, 200|upstream_status_1=504|upstream_status_2=-|upstream_status_3=200|upstream_time=5.0 : 4.0, 0.1|upstream_time_1=5.0|upstream_time_2=4.0|upstream_time_3=0.1|user=-",
        ),
        (
            r#"::1 - bob [26/Dec/2026:01:26:48 -0300] "GET /a?b=c HTTP/1.0" 200 -"#,
            "bytes=-|client=::1|method=GET|path=/a|protocol=HTTP/1.0|query=b=c|status=200|user=bob",
        ),
        (
            r#"shop:80 10.0.0.1 - - [t] "GET /\" HTTP/1.1" 403 4 "-" "a \"b\"" 1520"#,
            r#"bytes=4|client=10.0.0.1|duration=1520|method=GET|path=/\"|protocol=HTTP/1.1|referer=-|status=403|user=-|user_agent=a \"b\"|vhost=shop:80"#,
        ),
        (
            r#"10.0.0.1, 10.0.0.2 - - [t] "\x16\x03" 400 0 "-" "-" "192.0.2.4, 10.1.1.1" 0.120 0.100"#,
            "bytes=0|client=10.0.0.1|forwarded_for=192.0.2.4, 10.1.1.1|referer=-|request_time=0.120|status=400|upstream_time=0.100|user=-|user_agent=-",
        ),
        (
            r#"h - - [t] "" 400 0 "-" "-" "-" rt=0.5 uct="-" urt="0.4""#,
            "bytes=0|client=h|forwarded_for=-|referer=-|request_time=0.5|status=400|upstream_time=0.4|user=-|user_agent=-",
        ),
        (
            r#"h - - [t] "PUT /" 502 1 "r" "u" 85 0.003 [shop-80] [] a:1, b:2 0, 1 0.001, 0.002 502, 502 7f1c"#,
            "backend=shop-80|bytes=1|client=h|method=PUT|path=/|referer=r|request_id=7f1c|request_time=0.003|status=502|upstream=a:1, b:2|upstream_status=502, 502|upstream_status_1=502|upstream_status_2=502|upstream_time=0.001, 0.002|upstream_time_1=0.001|upstream_time_2=0.002|user=-|user_agent=u",
        ),
        (
            r#"127.0.0.1:58296 [t] shop~ pay/<NOSRV> 0/-1/-1/-1/7 503 217 - - SC-- 1/1/0/0/0 0/0 {a|b} "GET /cart HTTP/1.1""#,
            "backend=pay|bytes=217|client=127.0.0.1|duration_ms=7|flags=SC--|frontend=shop~|method=GET|path=/cart|protocol=HTTP/1.1|server=<NOSRV>|status=503",
        ),
        (
            r#"Dec  6 01:26:48 lb haproxy[11]: ::1:5 [t] f b/s 0/0/0/0/1 200 2 - - ---- 1/1/0/0/0 0/0 "<BADREQ>""#,
            "backend=b|bytes=2|client=::1|duration_ms=1|flags=----|frontend=f|server=s|status=200",
        ),
        (
            r#"[t] "POST /cart HTTP/2" 503 UF 0 91 2 - "192.0.2.4,10.0.0.9" "curl" "7f1c" "shop" "10.0.0.1:80""#,
            "bytes=91|client=192.0.2.4|duration_ms=2|flags=UF|forwarded_for=192.0.2.4,10.0.0.9|method=POST|path=/cart|protocol=HTTP/2|request_id=7f1c|status=503|upstream=10.0.0.1:80|upstream_time_ms=-|user_agent=curl|vhost=shop",
        ),
        (
            r#"[t] "GET / HTTP/2" 200 - via_upstream - "-" 0 1 4 3 "-" "c" "i" "h" "u" outbound a b c - default"#,
            "bytes=1|client=-|duration_ms=4|flags=-|forwarded_for=-|method=GET|path=/|protocol=HTTP/2|request_id=i|status=200|upstream=u|upstream_time_ms=3|user_agent=c|vhost=h",
        ),
        (r#"[t] "GET /info HTTP/1.1" 500 145"#, "bytes=145|method=GET|path=/info|protocol=HTTP/1.1|status=500"),
        (r#"2026/12/26 01:26:48 [error] 16#16: failed, request: "GET /cart HTTP/1.1", host: "h""#, ""),
        (r#"a="x - - [t] " b=" 400 0""#, ""),
        (r#"{x - - [t] "GET /" 200 1"#, ""),
    ];

    #[test]
    fn the_usual_formats_are_read() {
        for (line, expected) in CASES {
            assert_eq!(fields(line, |_| true).join("|"), expected, "{line}");
        }
    }

    #[test]
    fn pairs_and_a_time_after_a_format_are_fields() {
        let common = r#"h - - [t] "GET /?a=b" 200 1"#;
        let combined = format!(r#"{common} "-" "Mozilla (x=y)""#);
        let cases = [
            (combined.as_str(), " rt=0.9 request_id=7f3a", "request_time=0.9|rt=0.9|request_id=7f3a"),
            (&combined, r#" "-" X-Trace="a \"b\"" status=7 empty="#, r#"X_Trace=a "b""#),
            (&combined, " 3.100", "request_time=3.100"),
            (&combined, " shop.example 10.0.0.1:80 512 3.100", "request_time=3.100"),
            (&combined, " 10.0.0.1", ""),
            (&combined, " 85 0.003 [s] [] a:1 0 0.001 200 7f1c tenant=a", "request_time=0.003|tenant=a"),
            (common, " cache=HIT 0.5", "request_time=0.5|cache=HIT"),
            (r#"a:1 [t] f b/s 0/0/0/0/1 200 2 - - ---- 1/1/0/0/0 0/0 "GET /?a=b""#, " id=7", "id=7"),
            (r#"[t] "GET /" 503 UF 0 91 2 - "-" "c" "i" "h" "u""#, " id=7", "id=7"),
        ];
        for (start, end, expected) in cases {
            let (line, mut pairs) = (format!("{start}{end}"), String::new());
            let mut found = fields(&line, |name| name == "request_time");
            Matcher::access(Reading::PRESENT, |name| name == PAIRS).captures(&line, |_, text| pairs.push_str(text));
            let pairs = crate::keyed_values(pairs.as_bytes()).into_iter().filter(|pair| needs_pairs(&pair.name));
            found.extend(pairs.map(|pair| format!("{}={}", pair.name, pair.value)));
            assert_eq!(found.join("|"), expected, "{line}");
        }
    }

    #[test]
    fn a_field_does_not_depend_on_the_other_needed_ones() {
        for name in NAMES {
            for (line, expected) in CASES {
                let expected = expected.split('|').filter(|pair| pair.starts_with(&format!("{name}=")));
                assert_eq!(fields(line, |other| other == name), Vec::from_iter(expected), "{line}");
            }
        }
    }
}
