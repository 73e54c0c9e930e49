//! Files as spreadsheets, R and pandas write them.

use std::io::Write;

use clap::Parser;

use super::sample::ROWS_MAX;
use super::*;

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    dialect: Dialect,
    #[arg(long, default_value = "")]
    ignore: String,
    logql: Option<String>,
}

fn contents(file: &[u8], flags: &str) -> io::Result<Contents> {
    let Flags { dialect, ignore, .. } = Flags::parse_from(["save"].into_iter().chain(flags.split_whitespace()));
    read(file, &dialect, Wanted { prefix: "f", choice: &Choice::new("", &ignore) })
}

/// Expects these rows, without their quotes, and a note or none.
#[track_caller]
fn check(file: impl AsRef<[u8]>, flags: &str, rows: &str, note: &str) {
    let Contents { lines, notes, .. } = contents(file.as_ref(), flags).unwrap();
    assert_eq!(lines.replace(['"', '\n'], ""), rows);
    assert!(notes.concat().contains(note) && notes.is_empty() == note.is_empty(), "{notes:?}");
}

#[track_caller]
fn refuse(file: impl AsRef<[u8]>, words: &str) {
    let error = contents(file.as_ref(), "").unwrap_err().to_string();
    assert!(error.contains(words), "{error}");
}

const PLAIN: &str = "{a:1.5,b:ü}{a:2,b:y}{a:3,b:y}";

#[test]
fn separators_encodings_and_line_ends_do_not_matter() {
    let file = "a,b\n1.5,ü\n2,y\n3,y\n";
    check(file.replace("1.5", "１．５"), "", PLAIN, "");
    for separator in [",", ";", "\t", "|", " ", ", "] {
        for end in ["\n", "\r\n", "\r", "\r\r\n", "\n  \n"] {
            check(file.replace(',', separator).replace('\n', end), "", PLAIN, "");
        }
    }
    for mark in ["", "\u{feff}"] {
        let units = || mark.encode_utf16().chain(file.encode_utf16());
        check(Vec::from_iter(units().flat_map(u16::to_le_bytes)), "--encoding utf-16le", PLAIN, "");
        let flags = if mark.is_empty() { "--encoding utf-16be" } else { "" };
        check(Vec::from_iter(units().flat_map(u16::to_be_bytes)), flags, PLAIN, "");
        check(format!("{mark}sep=;\n{}", file.replace(',', ";")), "", PLAIN, "");
    }
    refuse(b"a\0,\0b\0\n\0", "utf-16le, with --encoding");
    check(b"a;b\n1,5;\xfc\n2;y\n3;y", "", &PLAIN.replace('ü', r"\\xfc"), "--encoding");
    check(b"a;b\n1,5;\x9f\n2;y\n3;y", "--encoding macintosh", PLAIN, "");
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(file.as_bytes()).unwrap();
    check(packed.finish().unwrap(), "", PLAIN, "");
    check(zstd::bulk::compress(file.as_bytes(), 1).unwrap(), "", PLAIN, "");
    refuse(b"PAR1\x15\x04", "it is Parquet; convert it");
    refuse(b"PK\x03\x04", "Excel");
}

#[test]
fn the_column_and_the_file_decide_the_notation_of_a_number() {
    for (file, flags, rows) in [
        ("a;b\n1.234,5;1.234\n-2,5E-3;987", "", "{a:1234.5,b:1234}{a:-2.5E-3,b:987}"),
        ("a,b\n\"1,234.5\",\"1,234\"\n\"$12,34,567\",1", "", "{a:1234.5,b:1234}{a:1234567,b:1}"),
        ("a;b\n1\u{202f}234,5 €;1'234.5\n−1;(2.50)", "", "{a:1234.5,b:1234.5}{a:-1,b:-2.50}"),
        ("a,b\n\"1,5\",x\n\"1,234\",y", "", "{a:1.5,b:x}{a:1.234,b:y}"),
        ("a\n1,5\n2,5", "", "{a:1.5}{a:2.5}"),
        ("a,b\n1.234,007\n2.345,=\"008\"", "", "{a:1.234,b:007}{a:2.345,b:008}"),
        ("a;b\n1,234;x\n2,345;y", "--decimal comma", "{a:1.234,b:x}{a:2.345,b:y}"),
        ("a;b\n1,234;x\n2,345;y", "--decimal point", "{a:1234,b:x}{a:2345,b:y}"),
        ("a;b\n1,234;x\n2,345;y", "--ignore a", "{a:1,234,b:x}{a:2,345,b:y}"),
        ("a;b\n1,2;192.168.100.200\n1,2,3;192.168.100.201", "", "{a:1,2,b:192.168.100.200}{a:1,2,3,b:192.168.100.201}"),
        ("a;b\n-999;WAHR\n1;FALSCH", "--missing -999", "{a:null,b:true}{a:1,b:false}"),
        ("a,b,c\n1,\"['x']\",\"{\"\"d\"\": 1}\"\n2,[],{}", "", "{a:1,b:[],c:{d: 1}}{a:2,b:[],c:{}}"),
    ] {
        check(file, flags, rows, "");
    }
    check("a,b\n1,5%\n2,7%", "", "{a:1,b:5%}{a:2,b:7%}", "");
    check("a;b\n1;5,5%\n2;7,5%", "", "{a:1,b:5,5%}{a:2,b:7,5%}", "read as texts");
    check("a,b\n1,5 kg\n2,7 kg", "", "{a:1,b:5 kg}{a:2,b:7 kg}", "read as texts");
    check("a,b\nNA,EU\n2,NA", "", "{a:NA,b:EU}{a:2,b:NA}", "--missing NA");
    refuse("a;b\n\n12;x\n1,234;y", "line 4, column a: \"1,234\" has either three decimals or");
    refuse("a;b\n1.5;x\n1,5;y", "line 3, column a: \"1,5\" has another decimal sign than \"1.5\"");
}

#[test]
fn numbers_that_may_be_serial_dates_get_a_warning_unless_they_are_left_out() {
    let rows = "{a:1,Stichtag:46327}{a:2,Stichtag:46327.5}";
    check("a;Stichtag\n1;46327\n2;46327,5", "", rows, "f_Stichtag has numbers such as 46327; if these are Excel's");
    check("a;Stichtag\n1;46327\n2;46327,5", "--ignore Stichtag", rows, "");
    check("a,Due Date\n1,46327\n2,46328", "", "{a:1,Due Date:46327}{a:2,Due Date:46328}", "");
    check("a,salary\n1,46327\n2,58000", "", "{a:1,salary:46327}{a:2,salary:58000}", "");
}

#[test]
fn the_header_is_found_and_only_values_follow_it() {
    let rows = "1.5,ü\n2,y\n3,y\n";
    for title in ["Training data\n", "Training data,\n,\n", "# by, for, with\n", "Report\nExported: today\n\n"] {
        check(format!("{title}a,b\n{rows}"), "", PLAIN, "is read as the header");
    }
    check(format!("# a,b\n{rows}"), "", PLAIN, "");
    for units in ["(kg),", "kg,", "kg,-", "°C,", "m/s²,text", "in EUR,", "%,", "years,"] {
        check(format!("a,b\n{units}\n{rows}"), "", PLAIN, "after line 2");
    }
    check("a,b\n1.5,ü\n# remark\na,b\n2,y\n,\n3,y,\n", "", PLAIN, "");
    for footer in ["Total,6.5\n", "(3 rows)\n"] {
        check(format!("a,b\n{rows}{footer}"), "", PLAIN, "from line 5 on");
    }
    check(",Unnamed: 0,a,b\n0,0,1.5,ü\n1,1,2,y\n2,2,3,y", "", PLAIN, "");
    check("\"a\" \"b\"\n\"1\" 1.5 \"ü\"\n\"2\" 2 \"y\"\n\"3\" 3 \"y\"", "", PLAIN, "");
    check("0,1\n5,6\n0,1\n", "", "{0:5,1:6}{0:0,1:1}", "");
    check("a,b,c\n1,\"x,\ny\",5\n2,z\n3,z,7", "", "{a:1,b:x,\\ny,c:5}{a:2,b:z}{a:3,b:z,c:7}", "line 4 is the first");
    check(",u,u\n,a,b\n0,1,2\n1,3,4\n2,5,6", "", "{u_a:1,u_b:2}{u_a:3,u_b:4}{u_a:5,u_b:6}", "joined");
    check("u,,i,\na,b,a,b\n1,2,3,4\n1,2,3,4", "", &"{u_a:1,u_b:2,i_a:3,i_b:4}".repeat(2), "joined");

    let two = format!("Weight,Name\na,b\n{rows}");
    refuse(&two, "lines 1 and 2 both look like a header");
    check(&two, "--header 2", PLAIN, "");
    check(&two, "--header 1,2", &PLAIN.replace("a:", "Weight_a:").replace("b:", "Name_b:"), "");
    refuse(rows, "line 1 has values");
    refuse("x,y\nz,y\nx,z\n", "line 1 has values");
    refuse(format!("a,a\n{rows}"), "two columns have the name \"a\"");
    refuse(format!("a,b\r\n{rows}\r\n4,y,z"), "line 6 has 3 values, and the header 2");
    refuse(format!("a,b\n{rows}4,\"y\n5,y"), "a quote after line 4 is never closed");
    refuse(format!("a,b\n{rows}4,{}\n5,y", "y".repeat(17 << 20)), "limit of 16 MiB for a row; leave out");
    refuse("", "no line that names the columns");
}

#[test]
fn all_forms_of_json_give_the_same_rows() {
    let records = r#"{"a":1.5,"b":"ü"},{"a":2,"b":"y"},{"a":3,"b":"y"}"#;
    for file in [
        &*format!("# made today\n{}\n  \n// end", records.replace("},", "}\n")),
        &format!("[{records}]"),
        &format!("[\n  {}\n]\n", records.replace(',', ",\r\n  ")),
        &format!(r#"{{"count":3,"rows":[{records}]}}"#),
        &format!(r#"{{"schema":{{}},"data":[{}]}}"#, records.replace('{', r#"{"index":0,"#)),
        r#"{"a":{"8":1.5,"9":2,"10":3},"b":{"8":"ü","9":"y","10":"y"}}"#,
        r#"{"a":{"p":1.5,"q":2,"r":3},"b":{"p":"ü","q":"y","r":"y"}}"#,
        r#"{"0":{"a":1.5,"b":"ü"},"1":{"a":2,"b":"y"},"2":{"a":3,"b":"y"}}"#,
        r#"{"columns":["a","b"],"index":[0,1,2],"data":[[1.5,"ü"],[2,"y"],[3,"y"]]}"#,
        r#"{"a":[1.5,2,3],"b":["ü","y","y"]}"#,
    ] {
        check(file, "", PLAIN, "");
    }
    check("{\"a\": NaN, \"b\": \"} \\\\\"}\n{}", "", "{a:NaN,b:} \\\\}{}", "");
    refuse("{}\n# remark\nno", "line 3 is not a JSON object");
    refuse("[[1,2]]", "needs the names");
    refuse("{}\n{\"a\":1\n{}", "the object that begins in line 2 has no end");
    refuse("{}\n\n{'a':1}", "line 3 is not valid JSON: key must be a string");
}

#[test]
fn a_long_file_is_sampled_from_all_its_parts() {
    let text = "ü".repeat(30);
    let file = format!("a,b\n{}{}", format!("1,{text}\n").repeat(ROWS_MAX), format!("2,{text}\n").repeat(ROWS_MAX));
    let Contents { rows, lines, notes } = contents(file.as_bytes(), "").unwrap();
    assert_eq!((rows, lines.matches(&text).count(), notes.len()), (20_000, ROWS_MAX, 0));
    assert!((4_800..5_200).contains(&lines.matches('2').count()));
}

#[test]
fn a_header_cannot_take_much_time_or_memory() {
    refuse("a,".repeat(40_000), "more than 32768 columns");
    let header = format!("{}{}\n{}\n", "g".repeat(9_000), ",".repeat(999), ["a"; 1000].join(","));
    let error = contents(header.as_bytes(), "--header 1,2").unwrap_err().to_string();
    assert!(error.contains("the joined names take more than"), "{error}");
}
