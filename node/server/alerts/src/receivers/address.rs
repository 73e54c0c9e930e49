//! Reads the address of a receiver as people paste it.

use percent_encoding::percent_decode_str;
use ureq::http::Uri;

use super::{Chat, Format};

/// The parts of an address.
pub(super) struct Address {
    /// The address of requests, without a user and a password.
    pub(super) uri: Uri,
    /// The scheme, the host and the port.
    pub(super) origin: String,
    /// The user, a colon and the password.
    pub(super) credentials: Option<Vec<u8>>,
    /// The parts that are secret, both as they were typed and decoded.
    pub(super) private: String,
}

impl Address {
    /// Parses `text`, and completes its path for `format` unless it `is_exact`. The error does not quote it.
    pub(super) fn parse(text: &str, format: Format, is_exact: bool) -> Result<Self, &'static str> {
        let text = text.trim();
        let has_scheme =
            |(scheme, _): &(&str, &str)| scheme.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'+');
        let (scheme, rest) = text.split_once("://").filter(has_scheme).unwrap_or(("", text));
        if format == Format::Email && rest.trim_end_matches('/').contains(['/', '?', '#']) {
            return Err("it can have no path; write /, ? and # in a password as %2F, %3F and %23");
        }
        let rest = rest.split('#').next().unwrap_or_default();
        let (authority, rest) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (path, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
        let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        let port = host.rsplit_once(':').filter(|_| !host.ends_with(']')).map(|(_, port)| port.parse::<u16>());
        let port = port
            .transpose()
            .map_err(|_| "its port is not a number; write /, ? and # in a password as %2F, %3F and %23")?;
        let scheme = match (format, scheme.to_ascii_lowercase().as_str()) {
            (Format::Email, "") if port == Some(465) => "smtps",
            (Format::Email, "" | "smtp") => "smtp",
            (Format::Email, "smtps") => "smtps",
            (Format::Email, "smtp+plain") => "smtp+plain",
            (Format::Email, _) => return Err("it must begin with smtp://, smtps:// or smtp+plain://"),
            (_, "") if port.is_some_and(|port| port != 443) => "http",
            (_, "" | "https") => "https",
            (_, "http") => "http",
            _ => return Err("it must begin with http:// or https://"),
        };
        let (prefix, suffix) = complete(path, (!is_exact).then_some(format))?;
        let origin = format!("{scheme}://{host}");
        let uri: Uri = format!("{origin}{prefix}{suffix}{query}").parse().map_err(|_| INVALID)?;
        if uri.host().is_none_or(str::is_empty) {
            return Err(INVALID);
        }
        let pair = if user.contains(':') { user.to_owned() } else { format!("{user}:") };
        let credentials = (!user.is_empty()).then(|| percent_decode_str(&pair).collect());
        let typed = format!("{user} {prefix} {query}");
        let private = format!("{typed} {}", percent_decode_str(&typed).decode_utf8_lossy());
        Ok(Self { uri, origin, credentials, private })
    }

    /// Returns whether requests use TLS.
    pub(super) fn is_secure(&self) -> bool {
        self.uri.scheme_str() == Some("https")
    }

    /// Returns whether requests stay on this host.
    pub(super) fn is_loopback(&self) -> bool {
        logmesh_http::is_loopback(&self.uri)
    }

    /// Recognises a chat by its path, because companies run some under their own names.
    pub(super) fn chat(&self) -> Option<Chat> {
        match Vec::from_iter(self.uri.path().trim_matches('/').split('/'))[..] {
            ["webhookb2", ..] => Some(Chat::TeamsConnector),
            [.., "workflows", _, "triggers", "manual", "paths", "invoke"] => Some(Chat::TeamsWorkflow),
            [.., "hooks", id] if id.len() == MATTERMOST_ID_BYTES => Some(Chat::Mattermost),
            _ => None,
        }
    }

    /// Returns the name or the IP address of the host.
    pub(super) fn host(&self) -> &str {
        self.uri.host().unwrap_or_default().trim_matches(['[', ']'])
    }
}

/// Returns the part of the path that is the receiver's own, and the standard route that follows it.
fn complete(path: &str, format: Option<Format>) -> Result<(&str, &'static str), &'static str> {
    let trimmed = path.trim_end_matches('/');
    let without = |suffixes: &[&str]| suffixes.iter().find_map(|suffix| trimmed.strip_suffix(suffix));
    let last = trimmed.rsplit('/').next().unwrap_or_default();
    match format {
        Some(Format::Alertmanager) => {
            Ok((without(&[ALERTS, "/api/v1/alerts", "/api/v2", "/api/v1"]).unwrap_or(trimmed), ALERTS))
        }
        Some(Format::RemoteWrite) => Ok(match without(&[WRITE, "/api/v1", "/graph"]) {
            Some(prefix) => (prefix, WRITE),
            None if WRITE_WORDS.iter().any(|word| last.contains(word)) => (trimmed, ""),
            None => (trimmed, WRITE),
        }),
        Some(Format::PagerDuty) => Ok((without(&[ENQUEUE, "/v2"]).unwrap_or(trimmed), ENQUEUE)),
        Some(Format::Ntfy) if last.is_empty() => Err("it must end with the topic, like https://HOST/TOPIC"),
        Some(Format::Ntfy) => Ok((trimmed, "")),
        Some(Format::Webhook | Format::Slack | Format::Email) | None => {
            Ok((path, if path.is_empty() { "/" } else { "" }))
        }
    }
}

const MATTERMOST_ID_BYTES: usize = 26;
const ALERTS: &str = "/api/v2/alerts";
const ENQUEUE: &str = "/v2/enqueue";
const WRITE: &str = "/api/v1/write";
/// Words with which the routes for remote write end, as in Mimir, Thanos and InfluxDB.
const WRITE_WORDS: [&str; 4] = ["write", "push", "receive", "ingest"];
const INVALID: &str = "it is not an address like SCHEME://HOST/PATH";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_people_paste_them() {
        use Format::{Alertmanager, Email, Ntfy, PagerDuty, RemoteWrite, Webhook};
        for (format, text, expected) in [
            (Alertmanager, "a:9093", Some("http://a:9093/api/v2/alerts")),
            (Alertmanager, " HTTP://a/#/alerts?silenced=false\n", Some("http://a/api/v2/alerts")),
            (Alertmanager, "https://a/prefix/", Some("https://a/prefix/api/v2/alerts")),
            (Alertmanager, "http://[::1]/p/api/v2/alerts/?k=v", Some("http://[::1]/p/api/v2/alerts?k=v")),
            (Alertmanager, "http://u:p@a/api/v1/alerts", Some("http://a/api/v2/alerts")),
            (RemoteWrite, "http://[::1]:9090/", Some("http://[::1]:9090/api/v1/write")),
            (RemoteWrite, "http://a/p/api/v1/write", Some("http://a/p/api/v1/write")),
            (RemoteWrite, "http://a/prometheus", Some("http://a/prometheus/api/v1/write")),
            (RemoteWrite, "http://a/api/v1/push", Some("http://a/api/v1/push")),
            (Ntfy, "a/topic/", Some("https://a/topic")),
            (Webhook, "a:1?next=http://b/", Some("http://a:1/?next=http://b/")),
            (Webhook, "http://a/b/", Some("http://a/b/")),
            (PagerDuty, "a", Some("https://a/v2/enqueue")),
            (PagerDuty, "https://a/v2/enqueue/", Some("https://a/v2/enqueue")),
            (Email, "u@b:p@a", Some("smtp://a/")),
            (Email, "a:465", Some("smtps://a:465/")),
            (Email, "SMTP+plain://[::1]:25/", Some("smtp+plain://[::1]:25/")),
            (Email, "smtp://u:12#34@a", None),
            (Email, "https://a", None),
            (Webhook, "smtp://a", None),
            (Ntfy, "https://a/", None),
            (Webhook, "", None),
            (Webhook, "http:///a", None),
            (Webhook, "file:///a", None),
            (Webhook, "http://u:pa/ss@a", None),
            (Webhook, "http://a:65536", None),
            (Webhook, "http://a/b\r\nc: d", None),
        ] {
            let found = Address::parse(text, format, false).ok().map(|address| address.uri.to_string());
            assert_eq!(found.as_deref(), expected, "{text}");
        }
        let address = Address::parse("http://u:p@%2F@a/x", Webhook, true).unwrap();
        assert_eq!((address.credentials.unwrap(), address.uri.to_string()), (b"u:p@/".to_vec(), "http://a/x".into()));
    }
}
