//! Checks the labels of a stream and adds the label `service_name`.

use logmesh_base::record::Labels;
use thiserror::Error;

use crate::limits::Limits;

/// Checks the labels of a stream and adds `service_name`. Labels with an empty value count as absent.
pub(crate) fn check(mut pairs: Vec<(String, String)>, limits: &Limits) -> Result<Labels, LabelError> {
    pairs.sort_unstable();
    if let Some(doubled) = pairs.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return Err(LabelError::Doubled(doubled[0].0.clone()));
    }
    for (name, value) in &pairs {
        if name.len() > limits.label_name_bytes_max {
            return Err(LabelError::NameBytes { bytes: name.len(), max: limits.label_name_bytes_max });
        }
        if !is_name(name) {
            return Err(LabelError::Name(name.clone()));
        }
        if value.len() > limits.label_value_bytes_max {
            let (name, max) = (name.clone(), limits.label_value_bytes_max);
            return Err(LabelError::ValueBytes { name, bytes: value.len(), max });
        }
    }
    let labels = Labels::new(pairs);
    match labels.len() {
        0 => Err(LabelError::None),
        names if names > limits.label_names_max => Err(LabelError::Names { names, max: limits.label_names_max }),
        _ => Ok(with_service_name(labels, limits)),
    }
}

/// Returns the labels with `service_name` added, which does not count towards the limits. Its value is copied from the
/// first label in `discover_service_name` that the stream has. If the stream has none of them, the value is
/// `unknown_service` (Loki documentation, "Understand labels"). An existing `service_name` stays.
pub fn with_service_name(labels: Labels, limits: &Limits) -> Labels {
    let names = &limits.discover_service_name;
    if names.is_empty() || labels.value(SERVICE_NAME).is_some() {
        return labels;
    }
    let found = names.iter().find_map(|name| labels.value(name)).unwrap_or(UNKNOWN_SERVICE).to_owned();
    let sent = labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
    Labels::new(sent.chain([(SERVICE_NAME.to_owned(), found)]))
}

/// Returns whether `name` is valid in LogQL: `[a-zA-Z_][a-zA-Z0-9_]*`.
pub fn is_name(name: &str) -> bool {
    let in_name = |byte: u8| byte.is_ascii_alphanumeric() | (byte == b'_');
    // Unlike `all`, `fold` has no early exit, so the compiler can vectorise it.
    name.starts_with(|first: char| !first.is_ascii_digit()) && name.bytes().fold(true, |all, byte| all & in_name(byte))
}

/// Why the labels of a stream are invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum LabelError {
    #[error("it has no label with a value, but a stream needs at least one")]
    None,
    #[error("it has {names} labels, more than limits.label_names_max ({max}); move some to structured metadata")]
    Names { names: usize, max: usize },
    #[error("a label name has {bytes} bytes, more than limits.label_name_bytes_max ({max})")]
    NameBytes { bytes: usize, max: usize },
    #[error("label {name} has a value of {bytes} bytes, more than limits.label_value_bytes_max ({max})")]
    ValueBytes { name: String, bytes: usize, max: usize },
    #[error("{0:?} is not a label name: use letters, digits and _, and no digit at the beginning")]
    Name(String),
    #[error("label {0} is a duplicate")]
    Doubled(String),
    #[error("its labels are not a selector such as {{app=\"web\"}}: at byte {at}: expected {wanted}")]
    Selector { at: usize, wanted: &'static str },
    #[error("the request has more than limits.streams_max ({max}) streams; send smaller requests")]
    Streams { max: usize },
}

impl LabelError {
    /// Returns the name of the exceeded limit.
    pub(crate) fn limit(&self) -> Option<&'static str> {
        match self {
            Self::Names { .. } => Some("limits.label_names_max"),
            Self::NameBytes { .. } => Some("limits.label_name_bytes_max"),
            Self::ValueBytes { .. } => Some("limits.label_value_bytes_max"),
            Self::Streams { .. } => Some("limits.streams_max"),
            Self::None | Self::Name(_) | Self::Doubled(_) | Self::Selector { .. } => None,
        }
    }
}

/// The label that Grafana's Logs Drilldown uses to list services.
pub(crate) const SERVICE_NAME: &str = "service_name";
/// The value of [`SERVICE_NAME`] if the service is unknown.
pub(crate) const UNKNOWN_SERVICE: &str = "unknown_service";

#[cfg(test)]
mod tests {
    use super::*;

    fn owned(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn labels_are_checked_against_every_limit() {
        let limits = Limits {
            label_names_max: 2,
            label_name_bytes_max: 4,
            label_value_bytes_max: 4,
            discover_service_name: Vec::new(),
            ..Limits::default()
        };
        let refused = |pairs: &[(&str, &str)], error: LabelError| assert_eq!(check(owned(pairs), &limits), Err(error));
        refused(&[], LabelError::None);
        refused(&[("a", "")], LabelError::None);
        refused(&[("a", "1"), ("b", "1"), ("c", "1")], LabelError::Names { names: 3, max: 2 });
        refused(&[("abcde", "1")], LabelError::NameBytes { bytes: 5, max: 4 });
        refused(&[("a", "12345")], LabelError::ValueBytes { name: "a".into(), bytes: 5, max: 4 });
        refused(&[("a", "1"), ("a", "2")], LabelError::Doubled("a".into()));
        for name in ["", "9", "a.b", "a-b", "é", "a "] {
            refused(&[(name, "1")], LabelError::Name(name.into()));
        }
        let kept = check(owned(&[("b_2", "4444"), ("_A", "1"), ("c", "")]), &limits).unwrap();
        assert_eq!(kept.to_string(), r#"{_A="1", b_2="4444"}"#);
    }

    #[test]
    fn streams_get_a_service_name() {
        let limits = Limits { label_names_max: 2, ..Limits::default() };
        for (sent, service) in [
            (&[("job", "j"), ("app", "a")][..], "a"),
            (&[("job", "j"), ("service", "s")], "s"),
            (&[("job", "j"), ("pod", "p")], "j"),
            (&[("service", ""), ("workload", "w")], "w"),
            (&[("pod", "p")], "unknown_service"),
            (&[("app", "a"), ("service_name", "mine")], "mine"),
            (&[("app", "a"), ("service_name", "")], "a"),
        ] {
            let labels = check(owned(sent), &limits).unwrap();
            assert_eq!(labels.value("service_name"), Some(service), "{sent:?}");
            assert!(sent.iter().all(|(name, value)| value.is_empty() || labels.value(name) == Some(*value)));
        }
        let off = Limits { discover_service_name: Vec::new(), ..Limits::default() };
        assert_eq!(check(owned(&[("app", "a")]), &off).unwrap().to_string(), r#"{app="a"}"#);
        let own = Limits { discover_service_name: vec!["team".to_owned()], ..Limits::default() };
        let labels = check(owned(&[("app", "a"), ("team", "t")]), &own).unwrap();
        assert_eq!(labels.value("service_name"), Some("t"));
        assert_eq!(check(Vec::new(), &limits), Err(LabelError::None), "service_name alone is not enough");
    }
}
