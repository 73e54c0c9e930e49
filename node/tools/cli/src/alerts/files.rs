//! `logmesh alerts check` and `logmesh alerts load`: read rule files. Nothing is loaded unless all files are right.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use logmesh_alerts::rule::file::{Namespaced, RuleError, RuleErrors, read_rule_file};
use logmesh_api::alerts::groups::{AS_WRITTEN, GroupSpec};

use super::list::unmatched;
use super::place::{Place, Ruler, path_of, undelivered};
use crate::output::{counted, printable, stderr, stdout, warn};
use crate::{Exit, Failure};

/// Checks rule files.
#[derive(Debug, Args)]
pub(super) struct Files {
    /// Rule files in Prometheus' format, with LogQL. - is the standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The namespace of all groups [default: the field namespace of a file, or its name without the extension]
    #[arg(long)]
    namespace: Option<String>,
}

/// Loads rule files.
#[derive(Debug, Args)]
pub(super) struct Load {
    #[command(flatten)]
    files: Files,
    /// Also remove the other groups from the namespaces of the files
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    place: Place,
}

/// A group and the file that has it, by namespace and name.
type Groups = BTreeMap<(String, String), (GroupSpec, PathBuf)>;
/// The groups of each tenant. `None` stands for the tenant of the token, or the default one.
type Tenants = BTreeMap<Option<String>, Groups>;

impl Files {
    pub(super) fn check(self) -> Result<Exit, Failure> {
        let tenants = self.read(None, "")?;
        for path in &self.files {
            let groups = tenants.values().flat_map(Groups::values);
            let mut own = groups.filter(|(_, file)| file == path).map(|(group, _)| group).peekable();
            if own.peek().is_none() {
                warn(&format!("{} has no group of rules", path.display()));
                continue;
            }
            writeln!(stdout(), "{}: {} valid", printable(&path.to_string_lossy()), describe(own))?;
        }
        Ok(Exit::Done)
    }

    /// Returns all groups, or prints all mistakes. `chosen` is the flag `--tenant`, and `consequence` continues the error.
    fn read(&self, chosen: Option<&str>, consequence: &str) -> Result<Tenants, Failure> {
        let (mut tenants, mut mistakes) = (Tenants::new(), Vec::new());
        for path in self.files.iter().collect::<BTreeSet<_>>() {
            let file = path.display();
            let read = read_rule_file(&read_bytes(path)?).unwrap_or_else(|RuleErrors(errors)| {
                let show = |RuleError { line, column, message }| format!("{file}:{line}:{column}: {message}");
                mistakes.extend(errors.into_iter().map(show));
                Vec::new()
            });
            for Namespaced { tenant, namespace, group } in read {
                let groups = tenants.entry(tenant_of(&group, tenant, chosen)).or_default();
                let namespace = self.namespace.clone().or(namespace).unwrap_or_else(|| namespace_of(path));
                if let Some((GroupSpec { name, .. }, other)) =
                    groups.insert((namespace, group.name.clone()), (group, path.clone()))
                {
                    mistakes.push(format!(
                        "{file}: the group {name:?} is also in {}, in the same namespace",
                        other.display()
                    ));
                }
            }
        }
        mistakes.iter().try_for_each(|mistake| writeln!(stderr(), "{}", printable(mistake)))?;
        match mistakes.len() {
            0 => Ok(tenants),
            count => Err(Failure::NotDone(format!("found {}{consequence}", counted(count, "mistake")))),
        }
    }
}

impl Load {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let tenants = self.files.read(self.place.tenant.as_deref(), "; nothing was loaded")?;
        if tenants.is_empty() {
            return Err(Failure::NotDone("found no group of rules; nothing was loaded".to_owned()));
        }
        let mut ruler = self.place.connect()?;
        // The groups without a tenant may belong to one that a file names, so nothing is pruned that any file has.
        let unnamed = tenants.get(&None).into_iter().flat_map(Groups::keys);
        for (tenant, groups) in &tenants {
            ruler.tenant.clone_from(tenant);
            let named = tenants.values().flat_map(Groups::keys).filter(|_| tenant.is_none());
            load(&ruler, groups, &named.chain(unnamed.clone()).collect(), self.prune)?;
        }
        Ok(Exit::Done)
    }
}

/// Returns the tenant of a group: that of the flag, or else that of its file. Warns if they differ.
pub(super) fn tenant_of(group: &GroupSpec, named: Option<String>, chosen: Option<&str>) -> Option<String> {
    if let Some((named, chosen)) = named.as_deref().zip(chosen).filter(|(named, chosen)| named != chosen) {
        let name = &group.name;
        warn(&format!(
            "the group {name:?} has the tenantID {named:?}, but --tenant or LOGMESH_TENANT chooses {chosen:?}"
        ));
    }
    chosen.map(str::to_owned).or(named)
}

/// Loads the groups of one tenant. The groups in `kept` are not pruned.
fn load(ruler: &Ruler, groups: &Groups, kept: &BTreeSet<&(String, String)>, prunes: bool) -> Result<(), Failure> {
    let of_tenant = ruler.tenant.as_ref().map(|tenant| format!(" of the tenant {tenant:?}")).unwrap_or_default();
    let mut headers = ruler.headers();
    headers.push(("content-type", "application/yaml"));
    for ((namespace, name), (group, _)) in groups {
        let answer =
            ruler.client.post(&path_of(namespace, None), &[AS_WRITTEN], &headers, group.to_yaml().as_bytes())?;
        answer.accepted(&ruler.client)?;
        let rules = counted(group.rules.len(), "rule");
        writeln!(stdout(), "loaded the group {name:?} with {rules} into the namespace {namespace:?}{of_tenant}")?;
    }
    // A token without the right to read can load rules, but cannot see other groups or receivers.
    match others(ruler, groups) {
        Ok(others) => {
            let mut others = others.iter().filter(|key| !kept.contains(key));
            others.try_for_each(|(namespace, name)| leave_or_remove(ruler, namespace, name, prunes))?
        }
        Err(failure) if prunes => return Err(failure),
        Err(_) => {}
    }
    let mut loaded = ruler.groups(&[("exclude_alerts", "true")]).unwrap_or_default();
    loaded.retain(|group| groups.contains_key(&(group.file.clone(), group.name.clone())));
    unmatched(&loaded).for_each(|sentence| warn(&sentence));
    ruler.delivery().iter().flat_map(undelivered).for_each(warn);
    Ok(())
}

/// Returns the groups that share a namespace with those of the files, but are in none of them.
fn others(ruler: &Ruler, loaded: &Groups) -> Result<Vec<(String, String)>, Failure> {
    let all = ruler.groups(&[("exclude_alerts", "true")])?.into_iter().map(|group| (group.file, group.name));
    let namespaces: BTreeSet<_> = loaded.keys().map(|(namespace, _)| namespace).collect();
    Ok(all.filter(|key| namespaces.contains(&key.0) && !loaded.contains_key(key)).collect())
}

fn leave_or_remove(ruler: &Ruler, namespace: &str, name: &str, prunes: bool) -> Result<(), Failure> {
    if prunes {
        ruler.client.delete(&path_of(namespace, Some(name)), &[], &ruler.headers())?.accepted(&ruler.client)?;
        writeln!(stdout(), "removed the group {name:?} from the namespace {namespace:?}")?;
    } else {
        warn(&format!(
            "the namespace {namespace:?} also has the group {name:?}, which keeps running; --prune removes it"
        ));
    }
    Ok(())
}

fn describe<'a>(groups: impl Iterator<Item = &'a GroupSpec>) -> String {
    let (count, rules) = groups.fold((0, 0), |(count, rules), group| (count + 1, rules + group.rules.len()));
    format!("{} in {} {}", counted(rules, "rule"), counted(count, "group"), if rules == 1 { "is" } else { "are" })
}

/// Returns the namespace of the groups in a file that names none.
pub(crate) fn namespace_of(path: &Path) -> String {
    let stem = path.file_stem().filter(|_| path != "-");
    stem.map_or_else(|| "default".to_owned(), |stem| stem.to_string_lossy().into_owned())
}

/// Reads a file, or the standard input for `-`.
pub(crate) fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let mut read = |source: &mut dyn Read| source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    let count =
        if path == "-" { read(&mut io::stdin()) } else { File::open(path).and_then(|mut file| read(&mut file)) };
    let count = count.map_err(|source| Failure::File { what: format!("cannot read {}", path.display()), source })?;
    if count as u64 > FILE_BYTES_MAX {
        return Err(Failure::NotDone(format!("{} has more than {FILE_BYTES_MAX} bytes; split it", path.display())));
    }
    Ok(bytes)
}

/// Maximum size of a file: as much as all groups of a mesh.
const FILE_BYTES_MAX: u64 = 16 << 20;
