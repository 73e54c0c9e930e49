//! A server on loopback that answers as the documentation of Loki's HTTP API describes, and promises nothing more: entries
//! of equal time come in another order each time.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use logmesh_logql::{Expr, LabelFilter, LineOp, LinePattern, MatchOp, Matcher, Stage, parse, parse_duration};
use parking_lot::{Mutex, MutexGuard};
use regex::Regex;
use serde_json::{Value, json};

pub(super) type Fields = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) nanos: i64,
    pub(super) labels: Fields,
    pub(super) line: String,
    pub(super) metadata: Fields,
}

/// Stops when it is dropped.
pub(super) struct Loki {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    /// By tenant. The empty name stands for a Loki without authentication.
    pub(super) entries: BTreeMap<String, Vec<Entry>>,
    /// `max_entries_limit_per_query`.
    pub(super) entries_max: usize,
    /// `max_query_length` in nanoseconds.
    pub(super) length_max: i64,
    /// `max_query_lookback`, as newer versions publish it.
    pub(super) lookback: Option<&'static str>,
    /// The header that a gateway requires.
    pub(super) authorization: Option<&'static str>,
    /// The statuses for the log queries with these numbers. A 429 has `Retry-After`, and 0 stands for no answer.
    pub(super) faults: BTreeMap<usize, u16>,
    /// Entries that arrive with the first metric query.
    pub(super) late: Vec<Entry>,
    /// The `start` of each log query.
    pub(super) starts: Vec<i64>,
    /// Whether a request has come before its `Retry-After`.
    pub(super) was_hurried: bool,
    closed_until: Option<Instant>,
    stalled: Vec<TcpStream>,
    is_stopped: bool,
}

type Refusal = (u16, String);

impl Loki {
    pub(super) fn start(entries: Vec<Entry>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let entries = [(String::new(), entries)].into();
        let state =
            Arc::new(Mutex::new(State { entries, entries_max: 5000, length_max: i64::MAX, ..State::default() }));
        let loki = Self { address: listener.local_addr().unwrap(), state: state.clone() };
        thread::spawn(move || {
            for socket in listener.incoming().flatten().take_while(|_| !state.lock().is_stopped) {
                _ = serve(socket, &state);
            }
        });
        loki
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Drop for Loki {
    fn drop(&mut self) {
        self.state().is_stopped = true;
        _ = TcpStream::connect(self.address);
    }
}

fn serve(mut socket: TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let head: Vec<String> =
        BufReader::new(&socket).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(target) = head.first().and_then(|line| line.split(' ').nth(1)) else { return Ok(()) };
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let headers =
        head.iter().filter_map(|line| line.split_once(": ")).map(|(name, value)| (name.to_lowercase(), value.into()));
    let mut state = state.lock();
    let outcome =
        state.answer(path, &form_urlencoded::parse(query.as_bytes()).into_owned().collect(), &headers.collect());
    let (status, body) = outcome.map_or_else(|refusal| refusal, |json| (200, json.to_string()));
    if status == 0 {
        state.stalled.push(socket);
        return Ok(());
    }
    let wait = if status == 429 { "retry-after: 1\r\n" } else { "" };
    let head = format!("HTTP/1.1 {status} Mock\r\n{wait}connection: close\r\ncontent-length: {}\r\n\r\n", body.len());
    socket.write_all((head + &body).as_bytes())
}

impl State {
    fn answer(&mut self, path: &str, parameters: &Fields, headers: &Fields) -> Result<Value, Refusal> {
        self.was_hurried |= self.closed_until.take().is_some_and(|until| Instant::now() < until);
        let header = |name: &str| headers.get(name).map(String::as_str);
        if header("authorization") != self.authorization {
            return Err((401, format!("invalid credentials: {headers:?}")));
        }
        let tenant = if self.entries.contains_key("") { Some("") } else { header("x-scope-orgid") };
        let tenant = tenant.ok_or((401, "no org id".into()))?;
        let data = match path.strip_prefix("/loki/api/v1/") {
            Some("labels") => {
                let entries = self.select(tenant, None, time(parameters, "start")?..time(parameters, "end")? + 1)?;
                json!(entries.iter().flat_map(|entry| entry.labels.keys()).collect::<BTreeSet<_>>())
            }
            Some("query") => self.count(tenant, parameters)?,
            Some("query_range") => {
                self.streams(tenant, parameters, header("x-loki-response-encoding-flags") == Some("categorize-labels"))?
            }
            Some("drilldown-limits") if self.lookback.is_some() => {
                return Ok(json!({"limits": {"max_query_lookback": self.lookback}}));
            }
            _ => return Err((404, "404 page not found".into())),
        };
        Ok(json!({"status": "success", "data": data}))
    }

    fn count(&mut self, tenant: &str, parameters: &Fields) -> Result<Value, Refusal> {
        self.entries.entry(tenant.into()).or_default().append(&mut self.late);
        let inner = parameters["query"].strip_prefix("sum(count_over_time(").and_then(|rest| rest.strip_suffix("]))"));
        let (query, window) = inner.and_then(|inner| inner.rsplit_once('[')).unwrap();
        let end = time(parameters, "time")? + 1;
        let count =
            self.select(tenant, Some(query), end - parse_duration(window).unwrap().as_nanos() as i64..end)?.len();
        let samples = Vec::from_iter(
            (count > 0).then(|| json!({"metric": {}, "value": [end / 1_000_000_000, count.to_string()]})),
        );
        Ok(json!({"resultType": "vector", "result": samples}))
    }

    fn streams(&mut self, tenant: &str, parameters: &Fields, categorizes: bool) -> Result<Value, Refusal> {
        self.starts.push(time(parameters, "start")?);
        if let Some(&status) = self.faults.get(&self.starts.len()) {
            self.closed_until = (status == 429).then(|| Instant::now() + Duration::from_secs(1));
            return Err((status, "try again".into()));
        }
        let (limit, most) = (parameters.get("limit").map_or(100, |text| text.parse().unwrap()), self.entries_max);
        if limit > most {
            return Err((
                400,
                format!("max entries limit per query exceeded, limit > max_entries_limit ({limit} > {most})"),
            ));
        }
        let mut entries =
            self.select(tenant, Some(&parameters["query"]), time(parameters, "start")?..time(parameters, "end")?)?;
        let turn = self.starts.len() * 7 % entries.len().max(1);
        entries.rotate_left(turn);
        let is_forward = parameters.get("direction").is_some_and(|direction| direction == "forward");
        entries.sort_by_key(|entry| if is_forward { entry.nanos } else { -entry.nanos });
        let mut streams = BTreeMap::<Fields, Vec<Value>>::new();
        for Entry { nanos, labels, line, metadata } in entries.into_iter().take(limit).cloned() {
            let (labels, value) = match (categorizes, metadata.is_empty()) {
                (true, true) => (labels, json!([nanos.to_string(), line, {}])),
                (true, false) => (labels, json!([nanos.to_string(), line, {"structuredMetadata": metadata}])),
                (false, _) => (labels.into_iter().chain(metadata).collect(), json!([nanos.to_string(), line])),
            };
            streams.entry(labels).or_default().push(value);
        }
        let result: Vec<Value> =
            streams.iter().map(|(labels, values)| json!({"stream": labels, "values": values})).collect();
        Ok(
            json!({"resultType": "streams", "encodingFlags": categorizes.then_some(["categorize-labels"]), "result": result}),
        )
    }

    fn select(&self, tenant: &str, query: Option<&str>, range: std::ops::Range<i64>) -> Result<Vec<&Entry>, Refusal> {
        if range.end - range.start > self.length_max {
            return Err((400, "the query time range exceeds the limit".into()));
        }
        let mut entries: Vec<&Entry> =
            self.entries.get(tenant).into_iter().flatten().filter(|entry| range.contains(&entry.nanos)).collect();
        let Some(query) = query else { return Ok(entries) };
        let Ok(Expr::Log(log)) = parse(query) else { return Err((400, "parse error".into())) };
        if query.len() > 5120 || log.selector.matchers.iter().all(|matcher| test(matcher)(None)) {
            return Err((400, "parse error: the query is too long, or all its matchers accept an empty value".into()));
        }
        for matcher in &log.selector.matchers {
            let passes = test(matcher);
            entries.retain(|entry| passes(entry.labels.get(&matcher.name)));
        }
        for stage in &log.stages {
            match stage {
                Stage::LabelFilter(LabelFilter::Text(matcher)) => {
                    let passes = test(matcher);
                    entries
                        .retain(|entry| passes(entry.labels.get(&matcher.name).or(entry.metadata.get(&matcher.name))));
                }
                Stage::LineFilter(filter) => {
                    let [LinePattern::Text(text)] = &filter.alternatives[..] else { panic!("{query}") };
                    let is_regex = matches!(filter.op, LineOp::Match | LineOp::NotMatch);
                    let regex = Regex::new(&if is_regex { text.clone() } else { regex::escape(text) }).unwrap();
                    entries.retain(|entry| {
                        regex.is_match(&entry.line) == matches!(filter.op, LineOp::Match | LineOp::Contains)
                    });
                }
                _ => panic!("{query}"),
            }
        }
        Ok(entries)
    }
}

fn test(matcher: &Matcher) -> impl Fn(Option<&String>) -> bool {
    let is_regex = matches!(matcher.op, MatchOp::Match | MatchOp::NotMatch);
    let regex = is_regex.then(|| Regex::new(&format!("^(?:{})$", matcher.value)).unwrap());
    move |value| {
        let value = value.map_or("", String::as_str);
        regex.as_ref().map_or(value == matcher.value, |regex| regex.is_match(value))
            == matches!(matcher.op, MatchOp::Equal | MatchOp::Match)
    }
}

fn time(parameters: &Fields, name: &str) -> Result<i64, Refusal> {
    parameters.get(name).and_then(|text| text.parse().ok()).ok_or((400, format!("cannot parse {name}")))
}
