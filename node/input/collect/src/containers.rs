//! The log formats of container runtimes, and the labels that the path of a container's log reveals.

use std::borrow::Cow;
use std::io::{BufReader, Read};
use std::path::Path;

use logmesh_base::time::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use crate::access::Access;
use crate::collected::{Labels, labels_of};
use crate::settings::Format;
use crate::unknown;

/// The content of one line of a file.
#[derive(Debug)]
pub(crate) struct Fragment<'a> {
    pub(crate) text: Cow<'a, str>,
    /// An index into [`STREAMS`].
    pub(crate) stream: usize,
    pub(crate) time: Option<Timestamp>,
    /// Whether the next fragment of the same stream continues the line.
    pub(crate) is_partial: bool,
}

/// The parts of the path `/var/log/pods/NAMESPACE_POD_UID/CONTAINER/0.log`.
pub(crate) struct PodLog<'a> {
    /// `NAMESPACE_POD_UID`.
    pub(crate) directory: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) pod: &'a str,
    pub(crate) container: &'a str,
}

impl<'a> PodLog<'a> {
    pub(crate) fn parse(log: &'a str) -> Option<Self> {
        let mut directories = log.rsplit('/').skip(1);
        let (container, directory) = (directories.next()?, directories.next()?);
        let (namespace, rest) = directory.split_once('_')?;
        Some(Self { directory, namespace, pod: rest.split_once('_')?.0, container })
    }

    pub(crate) fn labels(&self) -> Labels {
        let Self { namespace, pod, container, .. } = *self;
        let job = format!("{namespace}/{container}");
        labels_of([("namespace", namespace), ("pod", pod), ("container", container), ("job", &job)])
    }
}

/// Decodes a line. A line that does not have the format is kept as it is.
pub(crate) fn decode(format: Format, line: &str) -> Fragment<'_> {
    let decoded = match format {
        Format::Plain => None,
        // With Docker as the runtime of Kubernetes, `/var/log/pods` contains Docker's format.
        Format::Docker | Format::Cri if line.starts_with('{') => decode_docker(line),
        Format::Docker | Format::Cri => decode_cri(line),
    };
    decoded.unwrap_or(Fragment { text: line.into(), stream: 0, time: None, is_partial: false })
}

/// Returns the bytes of the fragment in a line that has the format. They can begin or end within a character.
pub(crate) fn fragment_bytes(line: &[u8]) -> Cow<'_, [u8]> {
    #[derive(Deserialize)]
    struct Entry {
        #[serde(with = "serde_bytes")]
        log: Vec<u8>,
    }
    let Ok(Entry { mut log }) = serde_json::from_slice(line) else {
        return line.splitn(4, |byte| *byte == b' ').nth(3).unwrap_or_default().into();
    };
    if log.ends_with(b"\n") {
        while log.pop_if(|byte| matches!(byte, b'\r' | b'\n')).is_some() {}
    }
    log.into()
}

/// Returns the labels of a Docker container. They come from the file next to its log, because access to Docker's socket
/// would give the node the rights of root.
pub(crate) fn docker_labels(access: &Access, log: &Path) -> Option<Labels> {
    let config = docker_config(access, log)?;
    let label = |name: &str| config["Config"]["Labels"][name].as_str().unwrap_or_default();
    Some(labels_of([
        ("container", config["Name"].as_str()?.trim_start_matches('/')),
        ("image", config["Config"]["Image"].as_str().unwrap_or_default()),
        ("app", label("com.docker.compose.service")),
        ("compose_project", label("com.docker.compose.project")),
    ]))
}

/// Returns the configuration and the state of a Docker container.
pub(crate) fn docker_config(access: &Access, log: &Path) -> Option<Value> {
    let file = access.open(&log.with_file_name("config.v2.json")).ok()?;
    serde_json::from_reader(BufReader::new(file.take(CONFIG_BYTES_MAX))).ok()
}

/// Returns the mark of a log for which [`docker_labels`] has none. Other files can have Docker's format, too.
pub(crate) fn docker_mark(log: &str) -> Option<Labels> {
    log.ends_with("-json.log").then(|| unknown::mark(["app", "compose_project", "container", "image"].map(Into::into)))
}

fn decode_docker(line: &str) -> Option<Fragment<'_>> {
    #[derive(Deserialize)]
    struct Entry<'a> {
        log: String,
        stream: &'a str,
        time: &'a str,
    }
    let Entry { mut log, stream, time } = serde_json::from_str(line).ok()?;
    let is_partial = !log.ends_with('\n');
    if !is_partial {
        log.truncate(log.trim_end_matches(['\r', '\n']).len());
    }
    Some(Fragment { text: log.into(), stream: stream_index(stream)?, time: Some(parse_time(time)?), is_partial })
}

/// Decodes `TIME STREAM TAGS TEXT`. The first tag is `P` for a partial line and `F` for a full one.
fn decode_cri(line: &str) -> Option<Fragment<'_>> {
    let mut parts = line.splitn(4, ' ');
    let (time, stream) = (parse_time(parts.next()?)?, stream_index(parts.next()?)?);
    let is_partial = parts.next()?.starts_with('P');
    Some(Fragment { text: parts.next().unwrap_or_default().into(), stream, time: Some(time), is_partial })
}

fn stream_index(name: &str) -> Option<usize> {
    STREAMS.iter().position(|stream| *stream == name)
}

pub(crate) fn parse_time(text: &str) -> Option<Timestamp> {
    text.parse::<jiff::Timestamp>().ok()?.as_nanosecond().try_into().ok().map(Timestamp::from_nanos)
}

/// The output streams of a container. A plain file uses only the first.
pub(crate) const STREAMS: [&str; 2] = ["stdout", "stderr"];
/// Maximum size of a container's configuration. The logs of a container with a larger one do not get its labels.
const CONFIG_BYTES_MAX: u64 = 4 << 20;
