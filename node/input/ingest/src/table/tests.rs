//! Tables as spreadsheets, web servers and programs write them.

use jiff::tz::TimeZone;
use proptest::collection::vec;
use proptest::prelude::{prop_assert_eq, proptest};

use super::*;
use crate::timestamps::{TimestampFormat, TimestampReader};

fn rows(header: &str, text: &str) -> Vec<(Arc<Columns>, String)> {
    let (mut rows, mut all) = (Rows::new(&header.parse().unwrap()), Vec::new());
    text.split('\n').for_each(|line| _ = rows.add(line, |columns, row| all.push((columns, row))));
    rows.finish(|columns, row| all.push((columns, row)));
    all
}

/// Returns the fields of each row. A row that lacks some ends with `!`.
fn fields(header: &str, text: &str) -> String {
    let show = |(columns, row): &(Arc<Columns>, String)| {
        let row = Row::of(Some(columns), row);
        let pairs = Vec::from_iter(row.fields.iter().map(|(name, value)| format!("{name}={value}")));
        format!("[{}{}]", pairs.join(" ").replace("detected_level=", "@"), if row.is_unfit { "!" } else { "" })
    };
    rows(header, text).iter().map(show).collect()
}

#[test]
fn a_header_names_the_fields() {
    for separator in [",", ";", "\t", "|", ", "] {
        for above in ["", "sep=;\n", "#TYPE System.Object\n", "Report\n\n", "Report,,\n,,\n", "Exported 2026-12-25\n"] {
            let text = format!("{above}{}", "path,status,user\n/a,503,ann\n/b,200,".replace(',', separator));
            assert_eq!(fields("", &text), "[@error path=/a status=503 user=ann][@info path=/b status=200]", "{text}");
        }
    }
    for (text, expected) in [
        ("\"a\",\"b c\"\n\"1\",\"x, \"\"y\"\"\"", "[a=1 b c=x, \"y\"]"),
        ("id,msg\n1,\"two\n\nlines\"\n2,a, b", "[id=1 msg=two\n\nlines][id=2 msg=a, b]"),
        ("id,msg\n1,\"never closed\n2,b", "[id=1 msg=\"never closed][id=2 msg=b]"),
        ("a\tb\n1\t\"quoted\" text", "[a=1 b=\"quoted\" text]"),
        (",a,a,\n0,1,2,", "[a=1 a_3=2]"),
        ("a,b\n1,2\na,b\n# remark, by, me\n3,4\n(2 rows)", "[a=1 b=2][a=3 b=4]"),
        ("a,b,c\n1,2,3\n1,2\n1,2,3,4", "[a=1 b=2 c=3][!][!]"),
        ("# time,level\n1,warn\ntime,n,status\n2,3,404", "[@warn time=1 level=warn][@warn time=2 n=3 status=404]"),
        ("Größe;Straße\n1,5;Weg", "[Größe=1,5 Straße=Weg]"),
        ("Message,Level,LevelDisplayName\nx,2,Error", "[@error Message=x Level=2 LevelDisplayName=Error]"),
        (
            "status,message\n200,ERROR in the body\nwarn,x",
            "[status=200 message=ERROR in the body][status=warn message=x]",
        ),
    ] {
        assert_eq!(fields("", text), expected, "{text}");
    }
    assert_eq!(fields("a;b", "1;2\na;b"), "[a=1 b=2]");
    assert_eq!(fields("none", "#Fields: a b\n1 2\ntime,status\n1,2"), "");
}

#[test]
fn text_is_no_table() {
    for text in [
        "Starting, please wait\nStep 1, of 2",
        "INFO|main|Starting\nINFO|main|Port 80",
        "a,b\nc,d\ne,f",
        "first\nက\t$\ta\n\"0\n ",
        "1,ann,x\nbob,eve,y\n2,joe,z",
        "2026-12-25 10:00:00,120 INFO up\n2026-12-25 10:00:01,120 INFO up",
        "level=info,msg=up\nlevel=info,msg=2",
        "{\"time\",\"status\"}\n1,2",
        &format!("{}time,status\n1,2", "text\n".repeat(HEAD_LINES_MAX)),
    ] {
        assert_eq!(fields("", text), "", "{text}");
    }
}

#[test]
fn directives_name_the_fields_and_can_change() {
    for (text, expected) in [
        (
            "#Fields: c-ip cs-username cs(User-Agent) cs(Cookie) sc-status\n::1 - curl/8 a 500\n#Date: x\n#Fields: sc-status s-port\n404 80",
            "[@error client=::1 user_agent=curl/8 cs(Cookie=a status=500][@warn status=404 s-port=80]",
        ),
        ("#Fields: date time x-edge cs-method\n2026-12-25\t10:00:00\tFRA 2\tGET", "[x-edge=FRA 2 method=GET]"),
        ("#Fields: a b\n\"two words\" 1\n\"open 2", "[a=two words b=1][a=\"open b=2]"),
        ("#Fields: date-time,sender,subject\n2026-12-25T10:00:00Z,ann,\"a, b\"", "[sender=ann subject=a, b]"),
        ("#separator \\x09\n#fields\tts\tid.orig_h\n#types\ttime\taddr\n1798192800.5\t::1", "[id.orig_h=::1]"),
    ] {
        assert_eq!(fields("", text), expected, "{text}");
    }
}

#[test]
fn the_columns_give_the_time() {
    let zone = TimeZone::fixed(jiff::tz::offset(9));
    let reader =
        TimestampReader { format: TimestampFormat::Common, zone, latest: "2026-12-30T00:00:00Z".parse().unwrap() };
    for text in [
        "#Fields: date time c-ip cs-username\n2026-12-25 10:00:00 ::1 -",
        "#Fields: c-ip time date\n::1 10:00:00 2026-12-25",
        "#Time Format: Local\n#Fields: date time action\n2026-12-25 19:00:00 DROP",
        "#fields\tuid\tts\nx\t1798192800.000000",
        "id,due,Time Stamp\n1,2020-01-01 00:00:00,2026-12-25 19:00:00",
        "id,Timestamp (UTC)\n1,2026-12-25 10:00:00",
        "Nr;Datum;Uhrzeit\n1;25.12.2026;19:00:00",
        "\"Id\",\"TimeCreated\"\n\"1\",\"12/25/2026 7:00:00 PM\"",
        "timeStamp,elapsed\n1798192800000,5",
        "when,time\n2026-12-25T10:00:00Z,0.25",
    ] {
        let (columns, row) = &rows("", text)[0];
        let finding = Row::of(Some(columns), row).time(&reader, row.as_bytes());
        assert_eq!((finding.nanos(), finding.doubt), (Some(1_798_192_800_000_000_000), None), "{text}");
    }
}

#[test]
fn a_row_stays_within_the_limits_of_metadata() {
    let [names, values] = ["a", "1"].map(|cell| Vec::from_iter((0..200).map(|at| format!("{cell}{at}"))).join(","));
    assert!(fields("", &format!("{names}\n{values}")).ends_with(" a119=1119!]"));
    assert_eq!(fields("", &format!("a,b\n{},1", "x".repeat(40_000))), "[b=1!]");
}

proptest! {
    #[test]
    fn quoted_cells_keep_their_values(cells in vec("[a-c,;\" \né]{1,8}", 3)) {
        let row = Vec::from_iter(cells.iter().map(|cell| format!("\"{}\"", cell.replace('"', "\"\"")))).join(",");
        prop_assert_eq!(fields("x,y,z", &row), format!("[x={} y={} z={}]", cells[0], cells[1], cells[2]));
    }

    #[test]
    fn no_text_causes_a_panic(text in "(#Fields: |time|msg|[,\"\t \n#é1a]){0,30}") {
        fields("", &text);
    }
}
