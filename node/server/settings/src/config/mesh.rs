//! Converts mesh-wide settings between the text that operators write and the numbers that nodes exchange.

use std::time::Duration;

use logmesh_protocol::config::Config as Machine;
use logmesh_protocol::mesh_settings::{MeshSetting, MeshSettings};

use super::check::check;
use super::settings::find;
use super::show_duration;
use super::{Config, MeshWide};

impl MeshWide {
    /// Returns the values of `settings`.
    pub fn of(settings: &MeshSettings) -> Self {
        let mut machine = Machine::default();
        settings.apply(&mut machine);
        let Machine { copies, retention, standin_after, depart_after, .. } = machine;
        Self { copies, retention, standin_after, depart_after }
    }

    /// Returns the configured values as settings with version 0. Changes by operators have higher versions and replace
    /// them.
    pub fn to_settings(&self) -> MeshSettings {
        let Self { copies, retention, standin_after, depart_after } = self.clone();
        MeshSettings::configured(&Machine { copies, retention, standin_after, depart_after, ..Machine::default() })
    }
}

/// Reads a new value for a mesh-wide setting, and checks that it fits the other settings of this node.
pub fn read_mesh_setting(
    config: &Config,
    current: MeshWide,
    name: &str,
    value: &str,
) -> Result<(MeshSetting, u64), String> {
    let is_named = |setting: &MeshSetting| setting.name() == name || setting.name().strip_prefix("mesh.") == Some(name);
    let Some(setting) = MeshSetting::ALL.into_iter().find(is_named) else {
        let names = MeshSetting::ALL.map(MeshSetting::name).join(", ");
        return Err(format!("{name:?} cannot be changed for all nodes; these settings can: {names}"));
    };
    let mut config = Config { mesh: current, ..config.clone() };
    let known = find(setting.name()).expect("every mesh-wide setting is a setting");
    (known.set)(&mut config, value).map_err(|why| format!("{}: {why}", setting.name()))?;
    check(&config).map_err(|problem| format!("{}: {}", problem.key, problem.why))?;
    Ok((setting, config.mesh.to_settings().value(setting).expect("all settings have a value")))
}

/// Returns the value of a mesh-wide setting as operators write it.
pub fn show_mesh_setting(setting: MeshSetting, value: u64) -> String {
    match setting {
        MeshSetting::Copies => value.to_string(),
        MeshSetting::Retention | MeshSetting::StandinAfter | MeshSetting::DepartAfter => {
            show_duration(Duration::from_millis(value))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_values_are_read_checked_and_shown() {
        let config = Config::default();
        let read = |name: &str, value: &str| {
            let (setting, value) = read_mesh_setting(&config, MeshWide::default(), name, value)?;
            Ok::<_, String>((setting.name(), show_mesh_setting(setting, value)))
        };
        assert_eq!(read("mesh.retention", "14d"), Ok(("mesh.retention", "14d".to_owned())));
        assert_eq!(read("copies", "2"), Ok(("mesh.copies", "2".to_owned())));
        for (name, value, named) in [
            ("mesh.copies", "0", "mesh.copies"),
            ("mesh.retention", "soon", "mesh.retention"),
            ("node.zone", "a", "mesh.copies"),
            ("mesh.depart_after", "1s", "mesh.standin_after"),
        ] {
            let error = read(name, value).unwrap_err();
            assert!(error.contains(named), "{name} {value}: {error}");
        }
        let values = MeshWide { copies: 4, ..MeshWide::default() };
        assert_eq!(MeshWide::of(&values.to_settings()), values);
    }
}
