//! Writes settings as YAML, for `/config`. This does not reveal the mesh secret, because only the path of its file is a
//! setting.

use std::collections::BTreeMap;

use super::Config;
use super::settings::{SETTINGS, Setting};

impl Config {
    /// Returns all settings.
    pub fn to_yaml(&self) -> String {
        self.write(|_| true)
    }

    /// Returns the settings that are not at their default.
    pub fn to_yaml_of_changes(&self) -> String {
        let default = Config::default();
        self.write(|setting| (setting.show)(self) != (setting.show)(&default))
    }

    fn write(&self, wanted: impl Fn(&Setting) -> bool) -> String {
        let mut sections = BTreeMap::<_, BTreeMap<_, _>>::new();
        for setting in SETTINGS.iter().filter(|setting| wanted(setting)) {
            let (section, name) = setting.key.split_once('.').expect("every key has a section");
            sections.entry(section).or_default().insert(name, (setting.show)(self).to_json());
        }
        serde_saphyr::to_string(&sections).expect("all keys are texts")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_shown_by_section_and_changes_alone() {
        let mut config = Config::default();
        assert_eq!(config.to_yaml_of_changes(), "{}\n");
        config.mesh.copies = 5;
        config.own.seeds = vec!["a:1".to_owned()];
        assert_eq!(config.to_yaml_of_changes(), "mesh:\n  copies: 5\nnode:\n  seeds:\n  - a:1\n");
        let whole = config.to_yaml();
        assert!(
            SETTINGS.iter().all(|setting| whole.contains(&format!("  {}:", setting.key.split_once('.').unwrap().1)))
        );
    }
}
