//! Changes settings in the text of a configuration file. Keeps its comments and all other settings.

use toml::Value;
use toml::de::DeTable;

use super::Config;
use super::settings::find;

/// Returns `text` with the setting `key` changed to `value`, which is written as for a flag.
pub fn edit(text: &str, key: &str, value: &str) -> Result<String, String> {
    let setting = find(key).ok_or_else(|| format!("this release has no setting {key:?}"))?;
    let mut config = Config::default();
    (setting.set)(&mut config, value).map_err(|why| format!("{key}: {why}"))?;
    let value = (setting.show)(&config).to_toml();
    let (section, name) = key.split_once('.').expect("every key has a section");
    let edited = assign(text, section, name, &value).map_err(|error| error.to_string())?;
    let table: toml::Table = edited.parse().unwrap_or_default();
    if table.get(section).and_then(|entries| entries.get(name)) != Some(&value) {
        return Err(format!("cannot add {key}; write the settings of its section below a line [{section}]"));
    }
    Ok(edited)
}

fn assign(text: &str, section: &str, name: &str, value: &Value) -> Result<String, toml::de::Error> {
    let document = DeTable::parse(text)?;
    let Some((header, entries)) = document.get_ref().iter().find(|(key, _)| key.get_ref() == section) else {
        return Ok(format!("{text}\n[{section}]\n{name} = {value}\n"));
    };
    let mut edited = text.to_owned();
    match entries.get_ref().get(name) {
        Some(old) => edited.replace_range(old.span(), &value.to_string()),
        None => {
            let from = header.span().end;
            let end_of_line = text[from..].find(['\r', '\n']).map_or(text.len(), |length| from + length);
            edited.insert_str(end_of_line, &format!("\n{name} = {value}"));
        }
    }
    Ok(edited)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_changes_only_its_setting() {
        for (before, after) in [
            ("", Some("\n[node]\nseeds = [\"a:1\"]\n")),
            ("[node]", Some("[node]\nseeds = [\"a:1\"]")),
            ("[node] # ä\n#seeds = []\n[mesh]\n", Some("[node] # ä\nseeds = [\"a:1\"]\n#seeds = []\n[mesh]\n")),
            ("[node]\nseeds = [\n  \"b:2\",\n] # old\n", Some("[node]\nseeds = [\"a:1\"] # old\n")),
            ("node.seeds = []\n", Some("node.seeds = [\"a:1\"]\n")),
            ("node.zone = \"z\"\n", None),
            ("[node", None),
        ] {
            assert_eq!(edit(before, "node.seeds", "a:1").ok().as_deref(), after, "{before}");
        }
        assert!(edit("", "mesh.copies", "2\n[http]").is_err());
    }
}
