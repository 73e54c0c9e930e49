//! Generates realistic logs: a few values are frequent and most are rare, errors are rare, and durations have a long
//! tail. Equal arguments give equal logs. The crate must never read a clock, draw other randomness, or do I/O.

mod clock;
mod kinds;
mod random;
mod request;
mod stream;
mod template;
mod words;

use clock::Clock;
use random::Random;

pub use kinds::otlp::{Value, fields as otlp_fields};
pub use stream::Stream;

/// The format of the generated logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Access log of a web server in the "combined" format of Apache and nginx.
    Access,
    /// One JSON object per line, from several services.
    Json,
    /// Lines of `key=value` pairs, from several services.
    Logfmt,
    /// Java services that log with Logback. Errors have a stack trace of many lines.
    Java,
    /// Containers and control plane of a Kubernetes cluster.
    Kubernetes,
    /// `/var/log/syslog` of a Linux host.
    Syslog,
    /// Plain text of 16 systems, each with its own layout.
    Systems,
    /// Short JSON lines with fixed keys, 50,000 users and 262,144 addresses.
    Flat,
    /// JSON with nested objects, optional keys, arrays and escapes, partly with keys in a random order.
    Application,
    /// The lines of [`Self::Application`] without the optional keys, and always in the same order.
    Nested,
    /// OpenTelemetry records with many attributes. An entry is a JSON object that [`otlp_fields`] takes apart.
    Otlp,
    /// Audit events in JSON, with hundreds of paths.
    Audit,
    /// JSON in which ids are keys.
    Ids,
    /// Docker's JSON around the text of Java services, which has long lists of objects.
    Docker,
    /// JSON events of a batch system, with arrays of objects and up to 650 fields in a line.
    Events,
    /// The output of builds: common words without a time, in 200 streams for each host.
    Builds,
    /// JSON and logfmt of 3,000 pods. A generator stands for a whole cluster of 50 hosts.
    Cluster,
}

/// Generates the logs of one host.
#[derive(Clone, Debug)]
pub struct Generator {
    kind: Kind,
    host: u16,
    random: Random,
    clock: Clock,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 17] = [
        Self::Access,
        Self::Json,
        Self::Logfmt,
        Self::Java,
        Self::Kubernetes,
        Self::Syslog,
        Self::Systems,
        Self::Flat,
        Self::Application,
        Self::Nested,
        Self::Otlp,
        Self::Audit,
        Self::Ids,
        Self::Docker,
        Self::Events,
        Self::Builds,
        Self::Cluster,
    ];

    /// Returns the name, as users type it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Access => "access",
            Self::Json => "json",
            Self::Logfmt => "logfmt",
            Self::Java => "java",
            Self::Kubernetes => "kubernetes",
            Self::Syslog => "syslog",
            Self::Systems => "systems",
            Self::Flat => "flat",
            Self::Application => "application",
            Self::Nested => "nested",
            Self::Otlp => "otlp",
            Self::Audit => "audit",
            Self::Ids => "ids",
            Self::Docker => "docker",
            Self::Events => "events",
            Self::Builds => "builds",
            Self::Cluster => "cluster",
        }
    }
}

impl Generator {
    /// Returns a generator for the logs of host number `host`. Hosts with the same seed have different logs.
    pub fn new(kind: Kind, seed: u64, host: u16) -> Self {
        let random = Random::new(seed.rotate_left(32) ^ u64::from(host));
        let clock = Clock::new(match kind {
            Kind::Access => "%d/%b/%Y:%H:%M:%S +0000",
            Kind::Json
            | Kind::Logfmt
            | Kind::Flat
            | Kind::Application
            | Kind::Nested
            | Kind::Otlp
            | Kind::Audit
            | Kind::Ids
            | Kind::Docker
            | Kind::Events
            | Kind::Builds
            | Kind::Cluster => "%Y-%m-%dT%H:%M:%S",
            Kind::Java => "%Y-%m-%d %H:%M:%S",
            Kind::Kubernetes => "%m%d %H:%M:%S",
            Kind::Syslog => "%b %e %H:%M:%S",
            Kind::Systems => kinds::systems::TIME_FORMAT,
        });
        Self { kind, host, random, clock }
    }

    /// Appends the next log entry to `out`, without a line break at its end. Returns the stream that it belongs to.
    ///
    /// `nanos` is the time of the entry in nanoseconds since 1970. It appears in the line in UTC.
    pub fn next_entry(&mut self, nanos: i64, out: &mut String) -> Stream {
        let time = self.clock.at(nanos);
        let (random, host) = (&mut self.random, self.host);
        match self.kind {
            Kind::Access => kinds::access::write(out, time, random, host),
            Kind::Json => kinds::json::write(out, time, random, host),
            Kind::Logfmt => kinds::logfmt::write(out, time, random, host),
            Kind::Java => kinds::java::write(out, time, random, host),
            Kind::Kubernetes => kinds::kubernetes::write(out, time, random, host),
            Kind::Syslog => kinds::syslog::write(out, time, random, host),
            Kind::Systems => kinds::systems::write(out, time, random, host),
            Kind::Flat => kinds::flat::write(out, time, random, host),
            Kind::Application => kinds::application::write(out, time, random, host),
            Kind::Nested => kinds::application::write_fixed(out, time, random, host),
            Kind::Otlp => kinds::otlp::write(out, random, host),
            Kind::Audit => kinds::audit::write(out, time, random, host),
            Kind::Ids => kinds::ids::write(out, time, random, host),
            Kind::Docker => kinds::docker::write(out, time, random, host),
            Kind::Events => kinds::events::write(out, time, random, host),
            Kind::Builds => kinds::builds::write(out, random, host),
            Kind::Cluster => kinds::cluster::write(out, (time, nanos), random, host),
        }
    }
}

#[cfg(test)]
mod tests;
