//! Gives alerts and series the form in which they leave the mesh: valid names, bounded text, and the label of their tenant.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::text::{cut, one_line};
use super::trace::shorten;
use crate::alert::{Notice, Pairs};

/// Returns the notice with only the alerts that have fired, each in its outgoing form.
pub(crate) fn prepare(mut notice: Notice) -> Notice {
    notice.alerts.retain(|alert| alert.fired_at.is_some());
    for alert in &mut notice.alerts {
        alert.labels = labels(std::mem::take(&mut alert.labels), &notice.group.tenant);
        alert.annotations = with_valid_names(std::mem::take(&mut alert.annotations));
        alert.annotations.values_mut().for_each(|value| *value = cut(value, ANNOTATION_BYTES_MAX));
        alert.lines.truncate(LINES_MAX);
        alert.lines.iter_mut().for_each(|line| *line = shorten(&one_line(line), LINE_BYTES_MAX));
        let link = alert.link.take().filter(|link| link.starts_with("http://") || link.starts_with("https://"));
        alert.link = link.map(|link| utf8_percent_encode(&link, UNSAFE_IN_LINKS).to_string());
    }
    notice
}

/// Returns the labels with that of the tenant. The default tenant has none, so that its labels are those of Prometheus.
/// A rule's own label of that name is renamed, so no tenant can pose as another.
pub(crate) fn labels(labels: Pairs, tenant: &str) -> Pairs {
    let mut labels = with_valid_names(labels);
    if let Some(value) = labels.remove(TENANT_LABEL) {
        insert_new(&mut labels, format!("exported_{TENANT_LABEL}"), value);
    }
    if tenant != "default" {
        labels.insert(TENANT_LABEL.to_owned(), tenant_name(tenant).to_owned());
    }
    labels
}

/// Returns the name of a tenant in messages. No tenant can have that of the mesh.
pub(super) fn tenant_name(tenant: &str) -> &str {
    if tenant.is_empty() { "logmesh:mesh" } else { tenant }
}

/// Returns the approximate memory of labels or annotations.
pub(crate) fn size_bytes(pairs: &Pairs) -> usize {
    MAP_BYTES + pairs.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
}

/// Drops empty values, and replaces the characters of names that Prometheus 2 and its Alertmanager refuse.
fn with_valid_names(pairs: Pairs) -> Pairs {
    let mut valid = Pairs::new();
    for (name, value) in pairs.into_iter().filter(|(_, value)| !value.is_empty()) {
        let name = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        let has_letter = name.starts_with(|letter: char| !letter.is_ascii_digit());
        insert_new(&mut valid, if has_letter { name } else { format!("_{name}") }, value);
    }
    valid
}

fn insert_new(pairs: &mut Pairs, mut name: String, value: String) {
    while pairs.contains_key(&name) {
        name.push('_');
    }
    pairs.insert(name, value);
}

/// The label that keeps the alerts and series of tenants apart.
pub(crate) const TENANT_LABEL: &str = "logmesh_tenant";
/// Maximum lines of an alert.
const LINES_MAX: usize = 10;
const LINE_BYTES_MAX: usize = 1 << 10;
const ANNOTATION_BYTES_MAX: usize = 16 << 10;
/// The memory of a small map without its texts.
const MAP_BYTES: usize = 560;
const UNSAFE_IN_LINKS: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'|').add(b'`').add(b'\\');
