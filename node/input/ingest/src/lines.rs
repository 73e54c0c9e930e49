//! Plain text, `POST /logmesh/v1/lines?label=value…`: one record per line, all of one stream.
//!
//! [`Splitter`] finds the lines, and blank ones are skipped. A JSON object gets the time in its fields, as in `logmesh push`,
//! and equal objects are moved apart by one nanosecond each. Other lines get their own time only if the sender names a
//! format, because the node does not know the sender's zone. Without one, they get the current time, plus one nanosecond
//! for each preceding line to preserve their order. The rows of a table get their fields, and their times like objects.

use std::ops::RangeInclusive;

use jiff::tz::TimeZone;
use logmesh_base::time::Timestamp;

use crate::accepted::{Accepted, Doubts};
use crate::body::BodyError;
use crate::collector::RecordCollector;
use crate::labels::LabelError;
use crate::limits::Limits;
use crate::metadata::Metadata;
use crate::order::{Order, Repeats};
use crate::shift::Shift;
use crate::table::{Columns, Header, Row, Rows};
use crate::text::{Encoding, Splitter, UNMARKED, describe_misencoded, parse_encoding};
use crate::timestamps::{Finding, Neighbours, TimestampFormat, TimestampReader, zone_named};

/// The statements of a sender about its lines.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    encoding: Option<&'static Encoding>,
    format: Option<TimestampFormat>,
    zone: Option<TimeZone>,
}

impl Reading {
    /// Parses the headers `Content-Type`, `Logmesh-Time-Format` and `Logmesh-Time-Zone`. A zone implies the format `auto`.
    pub fn parse(content_type: Option<&str>, format: Option<&str>, zone: Option<&str>) -> Result<Self, BodyError> {
        let invalid =
            |header: &str, why: String| BodyError::Malformed(format!("the header {header} is invalid: {why}"));
        let content_type = content_type.unwrap_or_default().to_ascii_lowercase();
        let charset = content_type.split(';').find_map(|parameter| parameter.trim().strip_prefix("charset="));
        let encoding = charset.and_then(|name| parse_encoding(name.trim_matches('"')).ok()?);
        let format = format.or(zone.and(Some("auto"))).map(str::parse).transpose();
        let zone = zone.map(zone_named).transpose();
        Ok(Self {
            encoding: encoding.filter(|encoding| *encoding != encoding_rs::UTF_8),
            format: format.map_err(|why| invalid("Logmesh-Time-Format", why))?,
            zone: zone.map_err(|_| invalid("Logmesh-Time-Zone", "write it like UTC or Europe/Berlin".to_owned()))?,
        })
    }
}

/// Decodes lines whose sender states nothing about them.
pub fn decode(
    body: &[u8],
    labels: &[(String, String)],
    limits: &Limits,
    now: Timestamp,
) -> Result<Accepted, BodyError> {
    decode_as(&Reading::default(), body, labels, limits, now)
}

/// Decodes lines into records of the stream `labels`. Without any label, the whole body is rejected.
pub fn decode_as(
    reading: &Reading,
    body: &[u8],
    labels: &[(String, String)],
    limits: &Limits,
    now: Timestamp,
) -> Result<Accepted, BodyError> {
    if body.len() > limits.body_bytes_max {
        return Err(BodyError::too_large(limits));
    }
    if labels.iter().all(|(_, value)| value.is_empty()) {
        let error = LabelError::None;
        return Err(BodyError::Malformed(format!(
            "the labels in the query parameters (?app=web&…) are invalid: {error}"
        )));
    }
    let mut collector = RecordCollector::new(limits, now).expecting(body.len());
    let stream = collector.stream_of(b"", || Ok(labels.to_vec()));
    // Some clients name Latin-1 whatever they send.
    let encoding = reading.encoding.filter(|_| body.contains(&0) || std::str::from_utf8(body).is_err());
    let (mut metadata, mut times) = (Metadata::new(limits), Times::new(reading, limits, now));
    if times.has_format {
        times.shift = shift_of(Times::new(reading, limits, now), encoding, body);
    }
    let mut push = |columns: Option<&Columns>, record: &str, rest: &[u8]| {
        let row = Row::of(columns, record);
        metadata.clear();
        row.fields.iter().for_each(|(name, value)| metadata.put(name, value));
        collector.push(stream, times.of(record, &row, rest), &metadata, record)
    };
    let (mut rows, mut finished, mut rest) = (Rows::new(&Header::Auto), Vec::new(), body);
    let (mut splitter, mut is_misencoded) = (Splitter::new(encoding, usize::MAX), false);
    for line in splitter.lines(body, true) {
        rest = rest.get(line.length..).unwrap_or_default();
        is_misencoded |= line.is_misencoded;
        let is_row = rows.add(&line.text, |columns, row| finished.push((columns, row)));
        finished.drain(..).try_for_each(|(columns, row)| push(Some(&columns), &row, &[]))?;
        if !is_row && !line.is_blank() {
            push(None, &line.text, rest)?;
        }
    }
    if splitter.is_unmarked() {
        return Err(BodyError::Malformed(format!("the body is not read: {UNMARKED} as the charset of Content-Type")));
    }
    rows.finish(|columns, row| finished.push((columns, row)));
    finished.iter().try_for_each(|(columns, row)| push(Some(columns), row, &[]))?;
    let warning = is_misencoded.then(|| describe_misencoded(encoding) + "; name it as the charset of Content-Type");
    Ok(Accepted { doubts: times.doubts, warning, ..collector.finish() })
}

/// Returns the shift that `logmesh push` gives a file with this text.
fn shift_of(mut times: Times, encoding: Option<&'static Encoding>, body: &[u8]) -> Shift {
    let (mut splitter, mut shift) = (Splitter::new(encoding, usize::MAX), Shift::new(None));
    let first = Vec::from_iter(splitter.lines(body, true).filter(|line| !line.is_blank()).take(2));
    let given = Vec::from_iter(first.iter().map(|line| times.of(&line.text, &Row::default(), &[])));
    shift.begin(&Vec::from_iter(first.iter().map(|line| line.text.as_bytes())), &given);
    shift
}

/// The times of the lines of one request.
struct Times {
    reader: TimestampReader,
    /// Whether the sender has asked for the times of all lines.
    has_format: bool,
    /// The times that the limits allow.
    timely: RangeInclusive<i64>,
    /// The time of the next line if it has none of its own.
    arrival: i64,
    /// The last timestamp, which lines without one follow.
    last: Option<i64>,
    neighbours: Neighbours,
    objects: Order,
    repeats: Repeats,
    shift: Shift,
    doubts: Doubts,
}

impl Times {
    fn new(reading: &Reading, limits: &Limits, now: Timestamp) -> Self {
        let reader = TimestampReader {
            format: reading.format.clone().unwrap_or(TimestampFormat::Common),
            zone: reading.zone.clone().unwrap_or(TimeZone::UTC),
            latest: jiff::Timestamp::from_nanosecond(now.as_nanos().into()).unwrap_or_default(),
        };
        Self {
            reader,
            has_format: reading.format.is_some(),
            timely: now.saturating_sub(limits.past_max).as_nanos()..=now.saturating_add(limits.future_max).as_nanos(),
            arrival: now.as_nanos(),
            last: None,
            neighbours: Neighbours::default(),
            objects: Order::default(),
            repeats: Repeats::new(TIMESTAMPS_MAX),
            shift: Shift::new(None),
            doubts: Doubts::default(),
        }
    }

    /// Returns the time of a line, after which the body has the bytes `rest`.
    #[inline]
    fn of(&mut self, line: &str, row: &Row<'_>, rest: &[u8]) -> i64 {
        let arrival = self.arrival;
        self.arrival = arrival.saturating_add(1);
        if !self.has_format && !line.starts_with('{') && !row.has_time() {
            return arrival;
        }
        let mut finding = row.time(&self.reader, line.as_bytes());
        if self.has_format {
            let following = rest[..rest.len().min(FOLLOWING_BYTES_MAX)].split(|byte| *byte == b'\n');
            finding = self.neighbours.check(&self.reader, finding, following);
        }
        let Finding { found, doubt } = finding;
        if let Some(doubt) = doubt {
            self.doubts.add(doubt);
        }
        if self.has_format {
            self.last = found.map(|found| found.nanos).or(self.last);
            return self.last.map_or(arrival, |last| self.shift.moved(line.as_bytes(), self.repeats.next(last)));
        }
        // A field such as `date` or a wrong guess of the zone must not get a line rejected.
        let is_certain =
            |is_local: bool| !is_local && !row.has_time() && TIME_KEYS.iter().any(|key| line.contains(key));
        let found = found.filter(|found| self.timely.contains(&found.nanos) || is_certain(found.is_local));
        found.map_or(arrival, |found| self.objects.separate(line, found.nanos))
    }
}

/// The fields whose time applies even if it is outside the limits, so that the line is rejected.
const TIME_KEYS: [&str; 4] = ["\"timestamp\"", "\"time\"", "\"ts\"", "\"@timestamp\""];
/// Maximum bytes after a line in which the next timestamp is looked for.
const FOLLOWING_BYTES_MAX: usize = 2 << 10;
/// Maximum timestamps that a request remembers, in up to 4 MiB.
const TIMESTAMPS_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;
    use crate::sample::{NOW, corrupt, plain_limits, rows};

    fn labels() -> Vec<(String, String)> {
        vec![("app".to_owned(), "web".to_owned())]
    }

    #[test]
    fn each_line_becomes_a_record_in_order() {
        let accepted = decode(b"one\r\n\n two \r\n\r\n \t\nthree", &labels(), &plain_limits(), NOW).unwrap();
        let read: Vec<_> = rows(&accepted).into_iter().map(|row| (row.0, row.1 - NOW.as_nanos(), row.3)).collect();
        let wanted = [(0, "one"), (1, " two "), (2, "three")];
        let app = r#"{app="web"}"#;
        assert_eq!(read, wanted.map(|(since, line)| (app.to_owned(), since, line.to_owned())));
        assert_eq!(decode(b"\n\n", &labels(), &plain_limits(), NOW), Ok(Accepted::default()));
    }

    #[test]
    fn the_time_in_a_json_line_is_used() {
        let body = br#"{"msg":"a","ts":1699999999.5}
{"msg":"b"}
{"time":"2023-11-14T22:13:19+00:00" , "msg":"c"}
{"time":"2013-11-14T22:13:19Z"}
{not json"#;
        let accepted = decode(body, &labels(), &plain_limits(), NOW).unwrap();
        let read: Vec<_> = rows(&accepted).into_iter().map(|row| (row.1 - NOW.as_nanos(), row.3)).collect();
        assert_eq!(read[0], (-500_000_000, r#"{"msg":"a","ts":1699999999.5}"#.to_owned()));
        assert_eq!(read[1], (1, r#"{"msg":"b"}"#.to_owned()));
        assert_eq!(read[2].0, -1_000_000_000);
        assert_eq!(read[3], (4, "{not json".to_owned()));
        assert_eq!(accepted.rejected.count, 1);
        assert!(accepted.rejected.first[0].contains("too old"));
    }

    #[test]
    fn limits_and_labels_are_checked() {
        let limits = Limits { line_bytes_max: 3, body_bytes_max: 12, ..plain_limits() };
        let accepted = decode(b"long\nok\nlong", &labels(), &limits, NOW).unwrap();
        assert_eq!((accepted.record_count, accepted.adapted.count), (3, 2));
        assert_eq!(decode(&[b'x'; 13], &labels(), &limits, NOW).unwrap_err().status(), 413);
        assert_eq!(decode(b"x", &[], &limits, NOW).unwrap_err().status(), 400);
        let bad = [("a b".to_owned(), "c".to_owned())];
        let adapted = decode(b"x", &bad, &limits, NOW).unwrap();
        assert_eq!((rows(&adapted)[0].0.as_str(), adapted.adapted.count), (r#"{a_b="c"}"#, 1));
    }

    fn of_object(line: &[u8]) -> Option<i64> {
        let now = NOW.as_nanos() + 7;
        let mut times = Times::new(&Reading::default(), &plain_limits(), Timestamp::from_nanos(now));
        Some(times.of(std::str::from_utf8(line).unwrap(), &Row::default(), &[])).filter(|time| *time != now)
    }

    #[test]
    fn the_unit_of_a_time_is_detected() {
        let ns = 1_700_000_000_123_456_789;
        for (value, wanted) in [
            ("1700000000", Some(1_700_000_000_000_000_000)),
            ("1700000000.123456789", Some(ns)),
            ("1700000000.1234567899", Some(ns)),
            ("1700000000.5", Some(1_700_000_000_500_000_000)),
            ("1700000000123", Some(1_700_000_000_123_000_000)),
            ("1700000000123.456789", Some(ns)),
            ("1700000000123456", Some(1_700_000_000_123_456_000)),
            ("1700000000123456789", Some(ns)),
            ("\"1700000000123456789\"", Some(ns)),
            ("\"2023-11-14T22:13:20.123456789Z\"", Some(ns)),
            ("\"2023-11-14T23:13:20.123456789+01:00\"", Some(ns)),
            ("\"2023-11-14 22:13:20.123456789Z\"", Some(ns)),
            ("\"9999-01-01T00:00:00Z\"", None),
            ("\"2023-11-14T22:13:20\"", Some(1_700_000_000_000_000_000)),
            ("1.7e9", Some(1_700_000_000_000_000_000)),
            ("1700000000.1e3", Some(1_700_000_000_100_000_000)),
            ("99999999", None),
            ("12.5", None),
            ("-1700000000", None),
            ("99999999999999999999", None),
            ("null", None),
            ("true", None),
            ("[1700000000]", None),
            ("{\"ts\":1700000000}", None),
            ("\"\"", None),
            ("\".\"", None),
        ] {
            for key in ["timestamp", "time", "ts", "@timestamp"] {
                let line = format!(r#"{{"a":{{"time":1}},"{key}": {value} ,"z":1}}"#);
                assert_eq!(of_object(line.as_bytes()), wanted, "{line}");
            }
        }
    }

    #[test]
    fn a_field_without_a_valid_time_is_passed_over() {
        assert_eq!(of_object(br#"{"time":"soon","ts":1700000000,"timestamp":1}"#), Some(1_700_000_000_000_000_000));
        assert_eq!(of_object(br#"{"msg":"no time"}"#), None);
        assert_eq!(of_object(b"{"), None);
    }

    fn times_and_lines(headers: [Option<&str>; 3], body: &[u8]) -> Vec<(i64, String)> {
        let reading = Reading::parse(headers[0], headers[1], headers[2]).unwrap();
        let accepted = decode_as(&reading, body, &labels(), &plain_limits(), NOW).unwrap();
        let mut read: Vec<_> = rows(&accepted).into_iter().map(|row| (row.1 - NOW.as_nanos(), row.3)).collect();
        read.sort();
        read
    }

    #[test]
    fn encodings_and_exports_are_read() {
        let utf16: Vec<u8> = "\u{feff}[{\r\n \"a\": 1\r\n}]".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (content_type, body, line) in [
            (None, &utf16[..], r#"{"a":1}"#),
            (None, b"gr\xfcn\r", r"gr\xfcn"),
            (Some("text/plain; charset=utf-16le"), &utf16[2..], r#"{"a":1}"#),
            (Some("text/plain; Charset=\"windows-1251\""), b"\xe4\xe0", "да"),
            (Some("text/plain; charset=ISO-8859-1"), "grün".as_bytes(), "grün"),
        ] {
            assert_eq!(times_and_lines([content_type, None, None], body), [(0, line.to_owned())]);
        }
        assert!(decode(b"\xfc", &labels(), &plain_limits(), NOW).unwrap().warning.unwrap().contains("charset"));
        assert!(decode(&utf16[2..], &labels(), &plain_limits(), NOW).unwrap_err().to_string().contains("charset"));
    }

    #[test]
    fn lines_have_the_times_that_the_sender_asks_for() {
        const SECOND: i64 = 1_000_000_000;
        let text = "2023-11-14 23:13:18 A\n  at main\n2023-11-14 23:13:19 B\n2023-11-14 23:13:18 A";
        let fine = r#"{"ts":1699999999.000000007}"#;
        for (zone, body, expected) in [
            (None, text, &[0, 1, 2, 3][..]),
            (Some("Europe/Berlin"), text, &[-2 * SECOND, 1 - 2 * SECOND, 2 - 2 * SECOND, -SECOND]),
            (None, r#"{"@t":"2023-11-14 22:13:19"}"#, &[-SECOND]),
            (None, r#"{"date":"1990-01-01T00:00:00Z"}"#, &[0]),
            (None, r#"{"time":"2023-11-15 07:13:20"}"#, &[0]),
            (None, &format!("{fine}\n{fine}"), &[7 - SECOND, 8 - SECOND]),
        ] {
            let found = times_and_lines([None, None, zone], body.as_bytes());
            let shifts = if zone.is_some() { 1..1_000_000 } else { 0..1 };
            assert_eq!(found.len(), expected.len(), "{body}");
            assert!(found.iter().zip(expected).all(|(row, time)| shifts.contains(&(row.0 - time))), "{body}");
        }
        assert!(Reading::parse(None, Some("soon"), None).is_err() && Reading::parse(None, None, Some("Mars")).is_err());
    }

    proptest! {
        #[test]
        fn lines_survive_a_round_trip(lines in vec("[^\r\n\0\u{feff}]{1,20}", 0..20)) {
            // The first line decides whether the body is a JSON export.
            let lines = [vec!["first".to_owned()], lines].concat();
            let accepted = decode(lines.join("\n").as_bytes(), &labels(), &plain_limits(), NOW).unwrap();
            // Random lines can be a table, in which a quoted cell joins lines.
            let (rows, is_filled) = (rows(&accepted), |line: &&str| !line.trim_ascii().is_empty());
            let read = Vec::from_iter(rows.iter().flat_map(|row| row.3.split('\n')).filter(is_filled));
            prop_assert_eq!(read, Vec::from_iter(lines.iter().map(String::as_str).filter(is_filled)));
        }

        #[test]
        fn random_bytes_never_panic(bytes in vec(any::<u8>(), 0..64), change: (usize, u8), cut: usize) {
            let json = br#"{"a":[1,{"b":"\"\\"}],"time":"2023-11-14T22:13:19.123Z","ts":"1700000000000"}"#;
            for body in [bytes, corrupt(json, change, cut)] {
                match decode(&body, &labels(), &plain_limits(), NOW) {
                    Ok(accepted) => drop(rows(&accepted)),
                    Err(error) => assert!(error.to_string().contains(UNMARKED)),
                }
            }
        }
    }
}
