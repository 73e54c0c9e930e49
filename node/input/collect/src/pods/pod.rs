//! Turns the metadata of a pod into the labels of its logs, and reads its annotations. Their authors are not trusted.

use std::sync::Arc;

use serde_json::Value;

use super::workload;
use crate::collected::{Labels, labels_of};
use crate::multiline::Multiline;
use crate::settings::Settings;
use crate::unknown::{self, SERVICE_NAME};

/// The parts of a pod that concern its logs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Pod {
    labels: Labels,
    /// The annotations with [`ANNOTATION_PREFIX`].
    annotations: Labels,
}

/// The treatment of one container's log.
#[derive(Debug)]
pub(crate) struct Container {
    pub(crate) pod: Arc<Pod>,
    pub(crate) labels: Labels,
    pub(crate) is_excluded: bool,
    /// Replaces the rule of the job, if set.
    pub(crate) multiline: Option<Option<Multiline>>,
    /// The annotations that are ignored, each with the cause.
    pub(crate) faults: Vec<(&'static str, &'static str)>,
}

impl Pod {
    pub(crate) fn new(settings: &Settings, metadata: &Value) -> Self {
        let own = &metadata["labels"];
        let mut labels = labels_of([("app", APP_LABELS.iter().find_map(|name| own[name].as_str()).unwrap_or(""))]);
        for name in &settings.pod_labels {
            labels.extend(own[name].as_str().map(|value| (label_name(name), value.to_owned())));
        }
        if settings.pod_workloads {
            let (kind, name) = workload::of(metadata);
            let is_named = SERVICE_LABELS.iter().any(|name| labels.get(*name).is_some_and(|value| !value.is_empty()));
            let service = if is_named { "" } else { name };
            labels.extend(labels_of([(WORKLOAD, name), (WORKLOAD_KIND, kind), (SERVICE_NAME, service)]));
        }
        let all = metadata["annotations"].as_object().into_iter().flatten();
        let ours = all.filter(|(name, _)| name.starts_with(ANNOTATION_PREFIX)).take(ANNOTATIONS_MAX);
        let shortened = |value| text(value).chars().take(VALUE_BYTES_MAX + 1).collect();
        Self { labels, annotations: ours.map(|(name, value)| (name.clone(), shortened(value))).collect() }
    }

    /// Returns a pod whose only label is the mark of the unknown ones.
    pub(crate) fn unknown(settings: &Settings) -> Self {
        let workload = [WORKLOAD, WORKLOAD_KIND].into_iter().filter(|_| settings.pod_workloads).map(str::to_owned);
        let wanted = settings.pod_labels.iter().map(|name| label_name(name)).filter(|name| name != "app");
        let labels = unknown::mark(["app".to_owned()].into_iter().chain(workload).chain(wanted));
        Self { labels, annotations: Labels::new() }
    }

    /// Returns this pod with the result of [`Pod::exclusions`] as its annotations.
    pub(super) fn with_exclusions(&self, annotations: Labels) -> Self {
        Self { labels: self.labels.clone(), annotations }
    }

    /// Returns the annotations that decide which containers are excluded.
    pub(super) fn exclusions(&self) -> Labels {
        let exclusions = self.annotations.iter().filter(|(name, _)| name.starts_with(EXCLUDE));
        exclusions.map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    /// Applies the annotations to a container.
    pub(crate) fn container(self: &Arc<Self>, name: &str) -> Container {
        let mut faults = Vec::new();
        let is_excluded = self.read((EXCLUDE, name), parse_switch, &mut faults).unwrap_or(false);
        let multiline = self.read((MULTILINE, name), parse_multiline, &mut faults);
        let mut labels = self.labels.clone();
        labels.extend(self.read((SERVICE, name), parse_service, &mut faults).map(|it| (SERVICE_NAME.to_owned(), it)));
        Container { pod: self.clone(), labels, is_excluded, multiline, faults }
    }

    /// Parses the annotation of a container, or else that of the pod.
    fn read<T>(
        &self,
        (annotation, container): (&'static str, &str),
        parse: fn(&str) -> Result<T, &'static str>,
        faults: &mut Vec<(&'static str, &'static str)>,
    ) -> Option<T> {
        let value = self.annotations.get(&format!("{annotation}.{container}")).or(self.annotations.get(annotation))?;
        parse(value).map_err(|cause| faults.push((annotation, cause))).ok()
    }
}

/// Returns the uid by which the kubelet knows a pod. That of a static pod differs from the one at the API server.
pub(crate) fn kubelet_uid(metadata: &Value) -> &str {
    metadata["annotations"]["kubernetes.io/config.mirror"].as_str().unwrap_or(text(&metadata["uid"]))
}

/// Returns a string, or an empty one for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn parse_switch(value: &str) -> Result<bool, &'static str> {
    match value.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Ok(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Ok(false),
        _ => Err("a pod is not excluded, because the value is neither true nor false"),
    }
}

fn parse_multiline(value: &str) -> Result<Option<Multiline>, &'static str> {
    // A block of YAML ends with a line feed.
    let rule = (value.len() <= VALUE_BYTES_MAX).then(|| Multiline::parse_untrusted(value.trim_end_matches('\n')).ok());
    rule.flatten().ok_or("a pod's rule for joining lines is neither a preset nor a valid and small regular expression")
}

fn parse_service(value: &str) -> Result<String, &'static str> {
    let name = value.trim();
    let is_valid = (1..=SERVICE_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    is_valid.then(|| name.to_owned()).ok_or("a pod's name for its service is empty, too long or not printable")
}

/// Returns the name that a label of a pod has in its streams.
fn label_name(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

/// The beginning of the names of all annotations.
pub(crate) const ANNOTATION_PREFIX: &str = "logmesh.io/";
const EXCLUDE: &str = "logmesh.io/exclude";
const MULTILINE: &str = "logmesh.io/multiline";
const SERVICE: &str = "logmesh.io/service";
const WORKLOAD: &str = "workload";
const WORKLOAD_KIND: &str = "workload_kind";
/// The labels of a pod that can name its application, in order of preference.
const APP_LABELS: [&str; 3] = ["app.kubernetes.io/name", "app", "k8s-app"];
/// The labels of a stream that by default name its service before `container` does.
const SERVICE_LABELS: [&str; 6] = [SERVICE_NAME, "service", "app", "application", "name", "app_kubernetes_io_name"];
/// Maximum annotations of a pod. Further ones, in the order of their names, are ignored.
const ANNOTATIONS_MAX: usize = 64;
/// Maximum size of the value of an annotation, and of the name of a service. Larger ones are faults.
const VALUE_BYTES_MAX: usize = 1024;
const SERVICE_BYTES_MAX: usize = 253;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the container `web` of a pod with these annotations, whose names lack the prefix.
    fn annotated(annotations: &[(&str, &str)]) -> Container {
        let annotations = annotations.iter().map(|(name, value)| (format!("{ANNOTATION_PREFIX}{name}"), *value));
        let metadata = json!({ "annotations": Value::from_iter(annotations) });
        Arc::new(Pod::new(&Settings::default(), &metadata)).container("web")
    }

    #[test]
    fn the_annotation_of_a_container_wins() {
        for (annotations, is_excluded) in [
            (&[("exclude", "True")][..], true),
            (&[("exclude", " yes\n")], true),
            (&[("exclude.web", "1")], true),
            (&[("exclude.proxy", "true")], false),
            (&[("exclude", "true"), ("exclude.web", "false")], false),
        ] {
            let container = annotated(annotations);
            assert_eq!((container.is_excluded, container.faults.len()), (is_excluded, 0), "{annotations:?}");
        }
    }

    #[test]
    fn a_bad_value_is_a_fault_and_has_no_effect() {
        let long = "^a".repeat(VALUE_BYTES_MAX);
        let bad = [("exclude", "maybe"), ("service", " "), ("service", "a\nb"), ("service", &long)];
        for annotation in bad.into_iter().chain(["jva", "(", "(.{99}){99}", &long].map(|rule| ("multiline", rule))) {
            let Container { labels, is_excluded, multiline, faults, .. } = annotated(&[annotation]);
            assert!(labels.is_empty() && !is_excluded && multiline.is_none() && faults.len() == 1, "{annotation:?}");
        }
        for rule in ["java\n", "none", r"^\[?\d{4}-\d\d-\d\d[T ][\d:.,]{8,18}\s+\w{4,7} ", r"(?i)^(é|info|\S.*:)"] {
            assert!(annotated(&[("multiline", rule)]).multiline.is_some(), "{rule}");
        }
    }

    #[test]
    fn the_workload_names_a_service_only_if_no_label_does() {
        let settings = Settings { pod_workloads: true, pod_labels: vec!["service".into()], ..Settings::default() };
        for (label, service) in [("team", Some("lone")), ("k8s-app", None), ("service", None)] {
            let metadata = json!({ "name": "lone", "labels": { label: "x" } });
            assert_eq!(Pod::new(&settings, &metadata).labels.get(SERVICE_NAME).map(String::as_str), service);
            assert!(!Pod::new(&Settings::default(), &metadata).labels.contains_key(WORKLOAD));
        }
    }
}
