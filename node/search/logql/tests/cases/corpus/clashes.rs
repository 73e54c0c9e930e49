//! Labels with the same name from the stream, the metadata and the line.

use super::{Suite, suite};

pub(super) fn suites() -> Vec<Suite> {
    vec![two(), three(), stages()]
}

/// If two labels have the same name, the stream label has precedence over metadata, and metadata over a parsed field.
fn two() -> Suite {
    suite(
        "two labels with the same name",
        r#"
        {app="a",level="info"} 1 [level="warn"] text
        {app="b",level="info"} 1 level=error
        {app="c"} 1 [level="warn"] level=error
        "#,
        &[
            (r#"{app="a"} | logfmt"#, "", "{app=a,level=info,level_extracted=warn} 1 text"),
            (r#"{app="b"} | logfmt"#, "", "{app=b,level=info,level_extracted=error} 1 level=error"),
            (r#"{app="c"} | logfmt"#, "", "{app=c,level=warn,level_extracted=error} 1 level=error"),
        ],
    )
}

const LINES: &str = r#"
    {app="logfmt",level="info"} 1 [level="warn"] level=error
    {app="json",level="info"} 1 [level="warn"] {"level":"error","in":{"level":"deep"}}
    {app="text",level="info"} 1 [level="warn"] error: disk full
    {app="packed",level="info"} 1 [level="warn"] {"level":"error","_entry":"disk full"}
"#;

/// If three labels have the same name, the stream label keeps it, the parsed field gets the suffix `_extracted`, and
/// the metadata is dropped.
fn three() -> Suite {
    suite(
        "three labels with the same name",
        LINES,
        &[
            (r#"{app="logfmt"}"#, "", "{app=logfmt,level=info,level_extracted=warn} 1 level=error"),
            (r#"{app="logfmt"} | logfmt"#, "", "{app=logfmt,level=info,level_extracted=error} 1 level=error"),
            (r#"{app="logfmt"} | logfmt level"#, "", "{app=logfmt,level=info,level_extracted=error} 1 level=error"),
            (
                r#"{app="logfmt"} | logfmt other="level""#,
                "",
                "{app=logfmt,level=info,level_extracted=warn,other=error} 1 level=error",
            ),
            (
                r#"{app="json"} | json"#,
                "",
                r#"{app=json,in_level=deep,level=info,level_extracted=error} 1 {"level":"error","in":{"level":"deep"}}"#,
            ),
            (
                r#"{app="json"} | json level="in.level""#,
                "",
                r#"{app=json,level=info,level_extracted=deep} 1 {"level":"error","in":{"level":"deep"}}"#,
            ),
            (
                r#"{app="json"} | json level="missing""#,
                "",
                r#"{app=json,level=info,level_extracted=} 1 {"level":"error","in":{"level":"deep"}}"#,
            ),
            (
                r#"{app="text"} | pattern `<level>: <_>`"#,
                "",
                "{app=text,level=info,level_extracted=error} 1 error: disk full",
            ),
            (
                r#"{app="text"} | regexp `^(?P<level>\w+)`"#,
                "",
                "{app=text,level=info,level_extracted=error} 1 error: disk full",
            ),
            (r#"{app="packed"} | unpack"#, "", "{app=packed,level=info,level_extracted=error} 1 disk full"),
            // Metric queries use the same labels.
            (r#"count_over_time({app="logfmt"}[5s])"#, "at 2", "{app=logfmt,level=info,level_extracted=warn} 1"),
            (
                r#"count_over_time({app="logfmt"} | logfmt [5s])"#,
                "at 2",
                "{app=logfmt,level=info,level_extracted=error} 1",
            ),
            (
                r#"sum by (level_extracted) (count_over_time({app="logfmt"} | logfmt [5s]))"#,
                "at 2",
                "{level_extracted=error} 1",
            ),
            (r#"sum by (level) (count_over_time({app="logfmt"} | logfmt [5s]))"#, "at 2", "{level=info} 1"),
            (r#"sum(count_over_time({app="logfmt"} | logfmt | level_extracted="warn" [5s]))"#, "at 2", ""),
        ],
    )
}

fn stages() -> Suite {
    suite(
        "three labels with the same name between other stages",
        LINES,
        &[
            (
                r#"{app="logfmt"} | level_extracted="warn" | logfmt | level_extracted="error" | level="info""#,
                "",
                "{app=logfmt,level=info,level_extracted=error} 1 level=error",
            ),
            (r#"{app="logfmt"} | logfmt | level_extracted="warn""#, "", ""),
            (r#"{app="logfmt"} | logfmt | drop level"#, "", "{app=logfmt,level_extracted=error} 1 level=error"),
            (r#"{app="logfmt"} | logfmt | drop level_extracted"#, "", "{app=logfmt,level=info} 1 level=error"),
            (
                r#"{app="logfmt"} | drop level_extracted | logfmt"#,
                "",
                "{app=logfmt,level=info,level_extracted=error} 1 level=error",
            ),
            (r#"{app="logfmt"} | logfmt | keep level"#, "", "{level=info} 1 level=error"),
            (r#"{app="logfmt"} | logfmt | keep level_extracted"#, "", "{level_extracted=error} 1 level=error"),
            (r#"{app="logfmt"} | logfmt | keep level_extracted="warn""#, "", "{} 1 level=error"),
            (
                r#"{app="logfmt"} | logfmt | label_format level=level_extracted"#,
                "",
                "{app=logfmt,level=error} 1 level=error",
            ),
            (
                r#"{app="logfmt"} | logfmt | label_format all=`{{.level}} {{.level_extracted}}` | keep all"#,
                "",
                "{all=info error} 1 level=error",
            ),
            (
                r#"{app="logfmt"} | label_format before=level_extracted | logfmt"#,
                "",
                "{app=logfmt,before=warn,level=info,level_extracted=error} 1 level=error",
            ),
            (
                r#"{app="logfmt"} | label_format before=`{{.level_extracted}}` | logfmt"#,
                "",
                "{app=logfmt,before=warn,level=info,level_extracted=error} 1 level=error",
            ),
        ],
    )
}
