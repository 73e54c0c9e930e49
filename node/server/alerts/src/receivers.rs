//! Receivers, as rows of the policies. A row contains secrets, so no text of this module quotes an address or a header.

mod address;
pub(crate) mod client;
mod secrets;
mod smtp;
#[cfg(test)]
mod tests;

use std::time::Duration;

use logmesh_api::alerts::receivers::{Kind, ListedReceiver, NewReceiver};
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use logmesh_runtime::recorder::RESERVED_TENANTS;
use logmesh_settings::config::{check_tenant, parse_duration, plain_duration, show_duration};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use self::address::Address;
use self::client::{Client, Outcome, Recipients, Request};
use self::secrets::Secrets;
use self::smtp::{MAIL_TIME_MAX, Mailer};
use super::alert::Pairs;
use super::matchers::Matchers;
use super::rule::Rule;

/// A valid receiver.
pub struct Receiver {
    pub(crate) name: String,
    pub(crate) format: Format,
    pub(crate) chat: Option<Chat>,
    /// The time after which alerts that still fire are sent again.
    pub(crate) repeat: Duration,
    /// The time from which the receiver gets alerts. With the name, it identifies the record of its deliveries.
    pub(crate) added: Timestamp,
    pub(crate) tenants: Vec<String>,
    /// Empty unless the receiver is PagerDuty.
    pub(crate) routing_key: String,
    pub(crate) kind: Kind,
    matchers: Option<Matchers>,
    origin: String,
    to: Vec<String>,
    transport: Transport,
    secrets: Secrets,
}

enum Transport {
    Http(Box<Client>),
    Smtp(Box<Mailer>),
}

/// The kinds that this release can send to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Alertmanager,
    Webhook,
    Slack,
    Ntfy,
    RemoteWrite,
    Email,
    PagerDuty,
}

/// A chat that accepts the body for Slack or for a webhook, but does not show it. The address tells which, so stored
/// receivers need no other kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Chat {
    Mattermost,
    TeamsConnector,
    TeamsWorkflow,
}

/// The value of a row.
#[derive(Serialize, Deserialize)]
struct Stored {
    definition: NewReceiver,
    added: Timestamp,
}

impl Receiver {
    /// Checks a definition. The error names the field.
    pub fn new(definition: &NewReceiver, added: Timestamp) -> Result<Self, String> {
        let NewReceiver { name, kind, url, exact_url, headers, ca, tenants, matchers, repeat, to, .. } = definition;
        check_name(name)?;
        let format = Format::of(kind)?;
        for tenant in tenants.iter().filter(|tenant| !RESERVED_TENANTS.contains(&tenant.as_str())) {
            check_tenant(tenant).map_err(|why| format!("tenants: {why}"))?;
        }
        check_own_fields(format, definition)?;
        let url = if format == Format::PagerDuty && url.is_empty() { PAGERDUTY_URL } else { url };
        let address = Address::parse(url, format, *exact_url).map_err(|why| format!("url: {why}"))?;
        let routing_key = read_routing_key(format, definition, &address)?;
        let (transport, sent) = if format == Format::Email {
            let mailer = Mailer::new(&address, definition)?;
            let login = mailer.encoded_login();
            (Transport::Smtp(Box::new(mailer)), login)
        } else {
            let mut client = Client::new(&address, headers, ca.as_deref())?;
            client.busy_pause = if format == Format::PagerDuty { PAGERDUTY_BUSY_PAUSE } else { Duration::ZERO };
            let values = Vec::from_iter(client.header_values().map(str::to_owned));
            (Transport::Http(Box::new(client)), values)
        };
        let matchers = matchers.as_deref().map(Matchers::parse).transpose();
        let values = sent.iter().chain([&address.private, &routing_key]).map(String::as_str);
        Ok(Self {
            name: name.clone(),
            format,
            chat: address.chat(),
            repeat: read_repeat(format, repeat.as_deref()).map_err(|why| format!("repeat: {why}"))?,
            added,
            tenants: tenants.clone(),
            kind: kind.clone(),
            matchers: matchers.map_err(|why| format!("matchers: {why}"))?,
            secrets: Secrets::of(values.chain(format.hides_origin().then_some(address.origin.as_str()))),
            origin: address.origin,
            to: to.clone(),
            routing_key,
            transport,
        })
    }

    /// Reads the value of a row. Returns `None` for a receiver that only a later release understands.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let Stored { definition, added } = serde_json::from_str(text).ok()?;
        Self::new(&definition, added).ok()
    }

    /// Returns a short name for the record of this receiver's deliveries.
    pub(crate) fn id(&self) -> u32 {
        short_hash(&(&self.name, self.added))
    }

    /// Returns whether the receiver gets alerts or samples of `tenant`, which is empty for the mesh itself.
    pub(crate) fn takes_tenant(&self, tenant: &str) -> bool {
        self.tenants.is_empty() || self.tenants.iter().any(|own| own == tenant)
    }

    /// Returns whether the receiver gets an alert or a series with these labels.
    pub(crate) fn takes_labels(&self, labels: &Pairs) -> bool {
        self.matchers.as_ref().is_none_or(|matchers| matchers.matches(labels))
    }

    /// Tells whether the receiver gets all alerts of a rule, or none. Returns `None` if that depends on the alert.
    pub(crate) fn takes_rule(&self, tenant: &str, rule: &Rule) -> Option<bool> {
        self.matchers.as_ref().map_or(Some(true), |matchers| rule.decide(tenant, matchers))
    }

    /// Returns the time after which a delivery has failed, unless its client ends it in time. That of SMTP limits only
    /// each read.
    pub(crate) fn time_max(&self) -> Option<Duration> {
        (self.format == Format::Email).then_some(MAIL_TIME_MAX)
    }

    /// Returns all recipients of e-mails.
    pub(crate) fn recipients(&self) -> Recipients {
        (1 << self.to.len()) - 1
    }

    /// Sends a request, and blocks until the answer or the timeout. The outcome contains no secret.
    pub(crate) fn post(&self, request: &Request, skipped: Recipients) -> Outcome {
        let mut outcome = match &self.transport {
            Transport::Http(client) => client.post(request),
            Transport::Smtp(mailer) => mailer.post(request, skipped),
        };
        outcome.answer = self.secrets.hide(&outcome.answer);
        outcome
    }

    /// Returns the receiver without its secrets, and without failures.
    pub fn listed(&self) -> ListedReceiver {
        ListedReceiver {
            name: self.name.clone(),
            kind: self.kind.clone(),
            origin: (!self.format.hides_origin()).then(|| self.origin.clone()),
            to: self.to.clone(),
            tenants: self.tenants.clone(),
            matchers: self.matchers.as_ref().map(Matchers::to_string),
            repeat: self.format.is_direct().then(|| show_duration(self.repeat)),
            failures: Vec::new(),
        }
    }
}

impl Format {
    fn of(kind: &Kind) -> Result<Self, String> {
        match kind {
            Kind::Alertmanager => Ok(Self::Alertmanager),
            Kind::Webhook => Ok(Self::Webhook),
            Kind::Slack => Ok(Self::Slack),
            Kind::Ntfy => Ok(Self::Ntfy),
            Kind::RemoteWrite => Ok(Self::RemoteWrite),
            Kind::Email => Ok(Self::Email),
            Kind::PagerDuty => Ok(Self::PagerDuty),
            Kind::Other(_) => Err(format!("kind: it must be one of {}", Kind::WORDS.join(", "))),
        }
    }

    /// Returns whether Logmesh groups, repeats and silences the alerts itself.
    pub(crate) fn is_direct(self) -> bool {
        !matches!(self, Self::Alertmanager | Self::RemoteWrite)
    }

    fn hides_origin(self) -> bool {
        matches!(self, Self::Slack | Self::Ntfy)
    }
}

/// Returns the row that adds a receiver, or `None` if the table already has it.
pub fn put(
    table: &PolicyTable,
    definition: NewReceiver,
    may_replace: bool,
    now: Timestamp,
) -> Result<Option<PolicyRow>, ReceiverError> {
    let definition = NewReceiver { repeat: definition.repeat.as_deref().map(plain_duration), ..definition };
    let key = format!("{PREFIX}{}", definition.name);
    let added = match table.get(&key).map(|text| serde_json::from_str::<Stored>(text).ok()) {
        None if table.with_prefix(PREFIX).count() >= RECEIVERS_MAX => return Err(ReceiverError::Full),
        Some(Some(known)) if known.definition == definition => return Ok(None),
        Some(_) if !may_replace => return Err(ReceiverError::Exists(definition.name)),
        // The new address gets the samples that the old one has missed.
        Some(Some(known)) if known.definition.kind == definition.kind && definition.kind == Kind::RemoteWrite => {
            known.added
        }
        None | Some(_) => now,
    };
    let text = serde_json::to_string(&Stored { definition, added }).expect("plain fields can be written as JSON");
    if text.len() > RECEIVER_BYTES_MAX {
        return Err(ReceiverError::TooLarge(text.len()));
    }
    Ok(Some(table.put(&key, text, None, now).map_err(PolicyError::from)?))
}

/// Refuses a name that is not a short word. The error does not quote it, because it may be an address by mistake.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_good = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed);
    is_good.then_some(()).ok_or_else(|| format!("name: it must have 1 to {NAME_BYTES_MAX} letters, digits or -_."))
}

/// Returns a hash that is equal on all nodes.
pub(crate) fn short_hash(value: &impl Serialize) -> u32 {
    let text = serde_json::to_vec(value).expect("plain fields can be written as JSON");
    let [first, second, third, fourth, ..] = *blake3::hash(&text).as_bytes();
    u32::from_le_bytes([first, second, third, fourth])
}

/// Refuses the fields of other kinds, which would have no effect.
fn check_own_fields(format: Format, definition: &NewReceiver) -> Result<(), String> {
    let is_email = format == Format::Email;
    let misplaced = [
        (!is_email && !definition.to.is_empty(), "to: only e-mail has it"),
        (!is_email && definition.from.is_some(), "from: only e-mail has it"),
        (is_email && !definition.headers.is_empty(), "headers: e-mail has none"),
        (format != Format::PagerDuty && definition.routing_key.is_some(), "routing_key: only PagerDuty has it"),
    ];
    misplaced.into_iter().find(|(is_wrong, _)| *is_wrong).map_or(Ok(()), |(_, why)| Err(why.to_owned()))
}

fn read_routing_key(format: Format, definition: &NewReceiver, address: &Address) -> Result<String, String> {
    let key = definition.routing_key.as_deref().unwrap_or_default().trim();
    let is_valid = key.len() == ROUTING_KEY_BYTES && key.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if format == Format::PagerDuty && !is_valid {
        return Err(format!("routing_key: an integration key has {ROUTING_KEY_BYTES} letters and digits"));
    }
    if format == Format::PagerDuty && !address.is_secure() && !address.is_loopback() {
        return Err("url: the key of PagerDuty needs an address with https://".to_owned());
    }
    Ok(key.to_owned())
}

fn read_repeat(format: Format, text: Option<&str>) -> Result<Duration, String> {
    match (format.is_direct(), text) {
        (true, None) => Ok(REPEAT_DEFAULT),
        (true, Some(text)) => match parse_duration(text)? {
            repeat if repeat < REPEAT_MIN => Err(format!("it must be at least {}", show_duration(REPEAT_MIN))),
            repeat => Ok(repeat),
        },
        (false, None) => Ok(RESEND_PAUSE),
        (false, Some(_)) => Err("Alertmanager and remote write do not have it".to_owned()),
    }
}

/// Why a receiver is not added.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum ReceiverError {
    /// This name is taken.
    #[error("another receiver is named {0}; use --replace (replace=true over HTTP), or another name")]
    Exists(String),
    /// The receiver has this many bytes.
    #[error("the receiver takes {0} bytes, and can have at most {RECEIVER_BYTES_MAX}; give it fewer certificates")]
    TooLarge(usize),
    /// The mesh has its maximum of receivers.
    #[error("the mesh has its maximum of {RECEIVERS_MAX} receivers; remove one")]
    Full,
    /// The row was not written.
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

/// The beginning of the keys of receivers.
pub const PREFIX: &str = logmesh_runtime::policies::kinds::Kind::Receiver.prefix();
/// The time after which Prometheus sends an alert to Alertmanager again.
pub(crate) const RESEND_PAUSE: Duration = Duration::from_secs(60);
/// Maximum receivers of a mesh. Each can have a few threads while it hangs.
const RECEIVERS_MAX: usize = 50;
/// Maximum size of a receiver as JSON.
const RECEIVER_BYTES_MAX: usize = 32 << 10;
const PAGERDUTY_URL: &str = "https://events.pagerduty.com";
/// The pause after a 429 that PagerDuty's documentation suggests.
const PAGERDUTY_BUSY_PAUSE: Duration = Duration::from_secs(30);
const ROUTING_KEY_BYTES: usize = 32;
const NAME_BYTES_MAX: usize = 64;
/// The default of Alertmanager.
const REPEAT_DEFAULT: Duration = Duration::from_secs(4 * 3600);
const REPEAT_MIN: Duration = Duration::from_secs(1);
