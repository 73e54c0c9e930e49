//! Chooses the time of a line among its fields, by the rank of their names.

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::memmem::Finder;

use super::zones::Zone;
use super::{Doubt, Finding, FoundTimestamp, Layout, Lead, TimestampReader, layout, lookalike, unix};

/// Returns the rank of a field as the time of its line or document, or `None` if it holds no such time. The lowest rank
/// wins. Names that only loggers use come before those that programs also give to their own dates.
pub fn field_rank(name: &str) -> Option<u8> {
    Some(match name {
        // Elastic's schema and Logstash; Serilog's compact format.
        "@timestamp" => 0,
        "@t" => 1,
        // winston, structlog, tracing, GELF; pino, slog, logrus, Docker; zap, go-kit, Caddy.
        "timestamp" => 2,
        "time" => TIME_RANK,
        "ts" => COMMON_RANK_MAX,
        // journald; Log4j; OpenTelemetry; Serilog and .NET; Python.
        "__REALTIME_TIMESTAMP" => 5,
        "instant" => 6,
        "timeMillis" => 7,
        "timeUnixNano" | "time_unix_nano" => 8,
        "Timestamp" | "TimeStamp" | "timeStamp" | "TIMESTAMP" => 9,
        "asctime" => 10,
        // nginx, Traefik, Envoy, Cloudflare.
        "time_iso8601" => 11,
        "time_local" => 12,
        "StartUTC" => 13,
        "StartLocal" | "EdgeStartTimestamp" => 14,
        // CloudTrail, Kubernetes' audit log, Azure, Windows' events, VictoriaLogs and Splunk.
        "eventTime" | "EventTime" | "event_time" => 15,
        "requestReceivedTimestamp" => 16,
        "TimeGenerated" | "TimeCreated" => 17,
        "_time" | "_timestamp" | "@time" | "log_time" | "logTime" | "logtime" => 18,
        "Time" | "TIME" => 19,
        // MongoDB and Grafana; zap's development format; Monolog.
        "t" => 20,
        "T" => 21,
        "datetime" | "dateTime" | "DateTime" | "date_time" => 22,
        // FortiGate's exact time; Envoy and nginx, whose names are also those of other times.
        "eventtime" => 23,
        "start_time" | "msec" => 24,
        "date" | "Date" => DATE_RANK,
        _ => return None,
    })
}

/// Returns whether a field names the zone of those times in its line or document that state none.
pub(crate) fn is_zone_field(name: &str) -> bool {
    matches!(name, "tz" | "timezone" | "time_zone" | "timeZone" | "TimeZone")
}

/// The time fields of one line or object.
pub(super) struct Fields<'a> {
    reader: &'a TimestampReader,
    best: Option<(u8, Finding)>,
    /// The best field that looks like a time but was not read.
    unread: Option<(u8, Doubt)>,
    /// The parts of a time that is spread over several fields.
    date: Option<Cow<'a, [u8]>>,
    clock: Option<Cow<'a, [u8]>>,
    zone: Option<Cow<'a, [u8]>>,
    /// The best field that is a time without a zone, and its rank.
    local: Option<(u8, Cow<'a, [u8]>)>,
}

/// The meaning of a field's name.
#[derive(Clone, Copy)]
pub(super) enum Role {
    /// A time with its rank, or a part of it.
    Time(u8),
    Zone,
}

impl Role {
    pub(super) fn of(name: &str) -> Option<Self> {
        match name {
            _ if is_zone_field(name) => Some(Self::Zone),
            _ => field_rank(name).map(Self::Time),
        }
    }
}

impl<'a> Fields<'a> {
    pub(super) fn new(reader: &'a TimestampReader) -> Self {
        Self { reader, best: None, unread: None, date: None, clock: None, zone: None, local: None }
    }

    /// Considers the value of a field.
    pub(super) fn offer(&mut self, role: Role, value: Cow<'a, [u8]>) {
        let Role::Time(rank) = role else {
            self.zone.get_or_insert(value);
            return;
        };
        let finding = self.reader.read_field(&value);
        match finding.doubt {
            Some(Doubt::NoDate) => _ = self.clock.get_or_insert(value),
            // A date without a time of day is usually a part of the message.
            _ if rank == DATE_RANK && finding.found.is_none() && !value.contains(&b':') => {
                self.date.get_or_insert(value);
            }
            _ => {
                if is_local(finding) && self.best.is_none_or(|(best, _)| rank < best) {
                    self.local = Some((rank, value));
                }
                self.offer_finding(rank, finding);
            }
        }
    }

    /// Considers a field that has been read. Among equal ranks, the first wins.
    pub(super) fn offer_finding(&mut self, rank: u8, finding: Finding) {
        match (finding.found, finding.doubt) {
            (Some(_), _) if self.best.is_none_or(|(best, _)| rank < best) => self.best = Some((rank, finding)),
            (None, Some(doubt)) if self.unread.is_none_or(|(best, _)| rank < best) => self.unread = Some((rank, doubt)),
            _ => {}
        }
    }

    /// Returns whether no field in the `rest` of the line can win. Searching for the few better names is much cheaper
    /// than parsing the rest.
    pub(super) fn is_decided(&self, rest: &[u8]) -> bool {
        static TIME: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("time"));
        static AT: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("@t"));
        static ZONE: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("one"));
        static TZ: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("tz"));
        match self.best {
            Some((_, best)) if is_local(best) && (ZONE.find(rest).is_some() || TZ.find(rest).is_some()) => false,
            Some((0, _)) => true,
            Some((1..TIME_RANK, _)) => AT.find(rest).is_none(),
            Some((TIME_RANK..=COMMON_RANK_MAX, _)) => TIME.find(rest).is_none() && AT.find(rest).is_none(),
            _ => false,
        }
    }

    /// Returns the best time. It is in doubt if a better field was not read.
    pub(super) fn finish(mut self) -> Finding {
        if let (Some((best, _)), Some((rank, local)), Some(_)) = (self.best, &self.local, &self.zone)
            && best == *rank
        {
            self.best = Some((best, self.read_parts(&[local])));
        }
        match (self.date.take(), self.clock.take()) {
            (Some(date), Some(clock)) => {
                let finding = self.read_parts(&[&date, &clock]);
                let is_exact = finding.found.is_some_and(|found| !found.is_local);
                self.offer_finding(if is_exact { TIME_RANK } else { DATE_RANK - 1 }, finding);
            }
            (None, Some(_)) if self.best.is_none() => self.offer_finding(TIME_RANK, Finding::missing(Doubt::NoDate)),
            _ => {}
        }
        match (self.best, self.unread) {
            (Some((rank, finding)), Some((better, doubt))) if better < rank => {
                Finding { doubt: Some(doubt), ..finding }
            }
            (Some((DATE_RANK, finding)), _) => finding.after(Lead::Message),
            (Some((_, finding)), _) => finding,
            (None, unread) => Finding { found: None, doubt: unread.map(|(_, doubt)| doubt) },
        }
    }

    /// Reads the parts of a time in the zone that a field has stated.
    pub(super) fn read_parts(&self, parts: &[&[u8]]) -> Finding {
        let mut text = parts.join(&b' ');
        text.extend(self.zone.iter().flat_map(|zone| b" ".iter().chain(zone.iter())));
        self.reader.read_field(&text)
    }
}

impl TimestampReader {
    /// Reads the value of a time field.
    pub(super) fn read_value(&self, value: &[u8]) -> Finding {
        let value = value.trim_ascii();
        // .NET writes `/Date(1797508317123)/`, with an offset that does not change the number.
        let number = value.strip_prefix(b"/Date(").and_then(|rest| rest.split(|byte| b")+-".contains(byte)).next());
        let is_text = value.get(4) == Some(&b'-');
        if let Some(nanos) = (!is_text).then(|| unix::nanos(number.unwrap_or(value))).flatten() {
            return Finding::of_unix(nanos);
        }
        let Some(mut reading) = layout::read(value, usize::from(value.starts_with(b"[")), false) else {
            return Finding { found: None, doubt: lookalike::in_value(value) };
        };
        if reading.zone == Zone::Unstated && value[reading.end..].iter().any(u8::is_ascii_alphanumeric) {
            reading.zone = Zone::Unknown;
        }
        self.resolve(&reading)
    }

    /// Reads the value of a line's field, which may also be a duration or a counter.
    fn read_field(&self, value: &[u8]) -> Finding {
        let finding = self.read_value(value);
        let Some(FoundTimestamp { layout: Layout::Epoch, nanos, .. }) = finding.found else { return finding };
        match nanos {
            ..unix::LIKELY_NANOS_MIN => Finding::default(),
            _ if self.is_future(nanos) => Finding::missing(Doubt::Unrecognised),
            _ => finding,
        }
    }
}

fn is_local(finding: Finding) -> bool {
    finding.found.is_some_and(|found| found.is_local)
}

const TIME_RANK: u8 = 3;
/// The rank of `ts`, the last of the names that nearly all loggers use.
const COMMON_RANK_MAX: u8 = 4;
pub(super) const DATE_RANK: u8 = 26;
