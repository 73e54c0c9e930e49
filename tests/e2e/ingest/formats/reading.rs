//! Gives samples to a node as users do: as files to collect, with `logmesh push`, and over the syslog socket.

use std::fs::{self, File};
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::Value;

use super::sample::{COPIES, NODE, PUSH_JOB, Sample, Stored, ZONE};
use crate::harness::{Node, NodePlan, SHORT_TIMEOUT, binary, eventually, free_address};
use crate::mesh::clocks::faketime;

/// Returns the records of each sample, as a node stores them whose clock shows `now`.
pub(super) fn read(samples: &[Sample], now: Timestamp) -> Vec<Vec<Stored>> {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let site = Site { directory: directory.path(), now, socket: free_address() };
    let node = site.start(samples);
    site.send(samples);
    site.push(&node, samples, true);
    site.push(&node, samples, false);
    let wait = |(at, sample): (usize, &Sample), stored: &mut Vec<Stored>| {
        eventually(SHORT_TIMEOUT, &format!("all of the sample {:?} is stored", sample.name), || {
            records_of(at, sample, stored).or_else(|| {
                *stored = site.query(&node);
                records_of(at, sample, stored)
            })
        })
    };
    let mut stored = Vec::new();
    samples.iter().enumerate().map(|sample| wait(sample, &mut stored)).collect()
}

struct Site<'a> {
    directory: &'a Path,
    now: Timestamp,
    socket: SocketAddr,
}

impl Site<'_> {
    /// Starts a node with one job for each sample of a file.
    fn start(&self, samples: &[Sample]) -> Node {
        let mut settings = format!(
            "[listen]\nendpoints = ['syslog+tcp://{}']\nsyslog_timezone = '{ZONE}'\n[collect]\nenabled = true\nroot = {:?}\n",
            self.socket, self.directory
        );
        for (at, sample) in samples.iter().enumerate().filter(|(_, sample)| !sample.is_syslog()) {
            let mut file = File::create(self.file(at)).expect("the directory is ours");
            file.write_all(format!("{}\n", sample.text.trim_end()).repeat(COPIES).as_bytes()).expect("it is ours");
            file.set_modified(self.now.try_into().expect("the time fits")).expect("the file is ours");
            let zone = if sample.needs_zone() { format!("timezone = '{ZONE}'") } else { String::new() };
            let own = sample.settings.as_deref().unwrap_or_default();
            settings += &format!("[[collect.jobs]]\nname = 'f{at}'\npaths = [{:?}]\n{zone}\n{own}\n", self.file(at));
        }
        let config = self.directory.join("logmesh.toml");
        fs::write(&config, settings).expect("the directory is ours");
        let plan = NodePlan { settings: self.environment(), ..NodePlan::new(self.directory, NODE) };
        // The tests themselves may run in a pod.
        let mut node = plan.set("LOGMESH_CONFIG", &config.to_string_lossy()).set("KUBERNETES_SERVICE_HOST", "").start();
        node.wait_ready();
        node
    }

    fn send(&self, samples: &[Sample]) {
        let mut socket = TcpStream::connect(self.socket).expect("the node listens");
        for message in samples.iter().filter(|sample| sample.is_syslog()).map(|sample| sample.text.trim_end()) {
            write!(socket, "{} {message}", message.len()).expect("the node reads");
        }
    }

    /// Pushes the files that need no settings, either those that need a zone or the others.
    fn push(&self, node: &Node, samples: &[Sample], with_zone: bool) {
        let chosen =
            samples.iter().enumerate().filter(|(_, sample)| is_pushed(sample) && sample.needs_zone() == with_zone);
        let mut command = Command::new(binary());
        command.env_clear().envs(self.environment()).args(["push", "--to", &node.client().url("")]);
        command.args(chosen.map(|(at, _)| self.file(at)));
        if with_zone {
            command.args(["--time-zone", ZONE]);
        }
        let output = command.output().expect("the binary starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Returns all records of the days around the clock's time.
    fn query(&self, node: &Node) -> Vec<Stored> {
        let (start, end) = ((self.now - 20 * DAY).to_string(), (self.now + DAY).to_string());
        let parameters = [("query", r#"{job=~".+"}"#), ("start", &start), ("end", &end), ("limit", "5000")];
        let reply = node.client().get_with("/loki/api/v1/query_range", &parameters).expect("the node answers");
        assert_eq!(reply.status, 200, "{}", reply.text());
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut stored = Vec::new();
        for stream in reply.json()["data"]["result"].as_array().expect("streams are a list") {
            let label = |name: &str| text(&stream["stream"][name]);
            for value in stream["values"].as_array().expect("values are a list") {
                let nanos = text(&value[0]).parse().expect("times are nanoseconds");
                let time = Timestamp::from_nanosecond(nanos).expect("the time is near the clock");
                let (job, host, level) = (label("job"), label("host"), label("detected_level"));
                stored.push(Stored { job, host, level, time, line: text(&value[1]) });
            }
        }
        stored.sort_by_key(|record| record.time);
        stored
    }

    /// Returns the variables that set the clock of a process, and give it a zone that no sample has.
    fn environment(&self) -> Vec<(String, String)> {
        let offset = format!("{:+}", self.now.duration_since(Timestamp::now()).as_secs() + 2);
        let others = [("NO_FAKE_STAT", "1"), ("TZ", "Asia/Kathmandu")];
        faketime(&offset).into_iter().chain(others.map(|(name, value)| (name.to_owned(), value.to_owned()))).collect()
    }

    fn file(&self, at: usize) -> PathBuf {
        self.directory.join(format!("f{at}.txt"))
    }
}

/// Returns the records of a sample, once all its lines are stored.
fn records_of(at: usize, sample: &Sample, stored: &[Stored]) -> Option<Vec<Stored>> {
    let select = |is_own: &dyn Fn(&Stored) -> bool| -> Option<Vec<Stored>> {
        Some(stored.iter().filter(|record| is_own(record)).cloned().collect())
            .filter(|own: &Vec<Stored>| !own.is_empty())
    };
    if let Some(message) = &sample.message {
        return select(&|record| record.job == "syslog" && record.line.contains(message));
    }
    let job = format!("f{at}");
    let mut own = select(&|record| record.job == job)?;
    let last = sample.text.lines().last().filter(|_| sample.text.lines().count() > 1);
    let is_wrapped = sample.settings.as_ref().is_some_and(|settings| settings.contains("format"));
    let ends = own.iter().filter(|record| is_wrapped || last.is_none_or(|last| record.line.ends_with(last)));
    if ends.count() < COPIES {
        return None;
    }
    if is_pushed(sample) {
        let pushed = select(&|record| record.job == PUSH_JOB && record.line == own[0].line)?;
        own.extend(pushed);
    }
    Some(own)
}

fn is_pushed(sample: &Sample) -> bool {
    !sample.is_syslog() && sample.settings.is_none()
}

const DAY: Duration = Duration::from_hours(24);
