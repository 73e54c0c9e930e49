//! The kinds of settings that only the section `[collect]` has.

/// A variant of an enum, by the name that serde gives it.
pub(super) mod choice {
    use serde::Serialize;
    use serde::de::DeserializeOwned;

    use crate::config::settings::Shown;

    pub(in crate::config) fn read<T: DeserializeOwned>(typed: &str) -> Result<T, String> {
        serde_json::from_value(typed.into()).map_err(|error| error.to_string().replace("variant", "value"))
    }

    pub(in crate::config) fn show(value: &impl Serialize) -> Shown {
        Shown::Text(serde_json::json!(value).as_str().unwrap_or_default().to_owned())
    }
}

pub(super) mod sources {
    use logmesh_collect::SourceKind;

    use crate::config::kind::list;
    use crate::config::settings::Shown;

    /// Accepts `none`, because an empty environment variable counts as not set.
    pub(in crate::config) fn read(typed: &str) -> Result<Vec<SourceKind>, String> {
        list::read(typed)?.iter().filter(|name| *name != "none").map(|name| super::choice::read(name)).collect()
    }

    pub(in crate::config) fn show(value: &[SourceKind]) -> Shown {
        Shown::List(value.iter().map(|kind| kind.name().to_owned()).collect())
    }
}

pub(super) mod pairs {
    use std::collections::BTreeMap;

    use crate::config::kind::list;
    use crate::config::settings::Shown;

    pub(in crate::config) fn read(typed: &str) -> Result<BTreeMap<String, String>, String> {
        let pair = |item: &String| match item.split_once('=') {
            Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
            None => Err(format!("{item:?} is not NAME=VALUE")),
        };
        list::read(typed)?.iter().map(pair).collect()
    }

    pub(in crate::config) fn show(value: &BTreeMap<String, String>) -> Shown {
        Shown::List(value.iter().map(|(name, value)| format!("{name}={value}")).collect())
    }
}

/// Inline tables of TOML, separated by commas.
pub(super) mod jobs {
    use logmesh_collect::JobSettings;

    use crate::config::settings::Shown;

    pub(in crate::config) fn read(typed: &str) -> Result<Vec<JobSettings>, String> {
        let tables = format!("[{typed}]").parse::<toml::Value>();
        tables.and_then(toml::Value::try_into).map_err(|error| error.to_string().trim().replace('\n', " "))
    }

    pub(in crate::config) fn show(value: &[JobSettings]) -> Shown {
        Shown::List(value.iter().map(|job| toml::Value::Table(super::job_table(job)).to_string()).collect())
    }
}

/// Returns the settings of a job that differ from the defaults.
pub fn job_table(job: &logmesh_collect::JobSettings) -> toml::Table {
    let [mut table, defaults] =
        [job, &Default::default()].map(|job| toml::Table::try_from(job).expect("a job is a table"));
    table.retain(|key, value| defaults.get(key) != Some(value));
    table
}
