//! Finds the files of a directory, tells their formats apart, and reads their objects. It never skips what it cannot read.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use logmesh_alerts::rule::check_name;
use logmesh_alerts::rule::file::{Namespaced, RuleErrors, read_rule_file};
use logmesh_api::objects::{Key, Kind, OBJECTS_BYTES_MAX, OBJECTS_MAX, Object};
use logmesh_settings::config::check_tenant;
use logmesh_settings::yaml::{self, Mistake, Node, Reader, Value};

use super::items::{Item, SECTIONS, check_fields};
use super::refuse;
use crate::Failure;
use crate::alerts::{namespace_of, read_bytes};
use crate::output::{printable, warn};

/// How files are read.
pub(super) struct Reading<'a> {
    /// The tenant of the objects that need one and name none.
    pub(super) tenant: &'a str,
    /// Whether missing objects will be removed. An empty file is then a mistake, because a failed generator leaves one.
    pub(super) prunes: bool,
    /// Whether references to secrets are followed.
    pub(super) resolves: bool,
}

/// An object of a file.
pub(super) struct Wanted {
    pub(super) object: Object,
    /// The file, the line and the column.
    place: String,
    /// A sentence for each optional secret that is missing.
    pub(super) missing: Vec<String>,
}

type Read = Result<Wanted, Mistake>;

impl Reading<'_> {
    /// Returns at least one object, in the order of the kinds, or prints all mistakes.
    pub(super) fn directory(&self, directory: &Path) -> Result<Vec<Wanted>, Failure> {
        let (mut all, mut mistakes, mut bytes) = (BTreeMap::<_, Wanted>::new(), Vec::new(), 0);
        for path in find(directory)? {
            let content = read_bytes(&path)?;
            for read in self.file(&path, &content) {
                match read.map(|wanted| (wanted.object.key.text(), wanted)) {
                    Ok((key, wanted)) if all.contains_key(&key) => {
                        mistakes.push(wanted.about(&format!("it is also in {}", all[&key].place)));
                    }
                    Ok((key, wanted)) => _ = all.insert(key, wanted),
                    Err(mistake) => mistakes.push(format!("{}: {}", place(&path, &mistake), mistake.message)),
                }
            }
            bytes += content.len();
            if all.len() > OBJECTS_MAX || bytes > OBJECTS_BYTES_MAX {
                let most = format!("{OBJECTS_MAX} objects or {} MiB", OBJECTS_BYTES_MAX >> 20);
                return Err(Failure::NotDone(format!("the files have more than {most}; nothing was changed")));
            }
        }
        refuse(&mistakes)?;
        if all.is_empty() {
            let files = format!("the files of {} that end in .{}", directory.display(), EXTENSIONS.join(", ."));
            return Err(Failure::NotDone(format!("found no object in {files}; nothing was changed")));
        }
        let mut all = Vec::from_iter(all.into_values());
        all.sort_by_key(|wanted| Kind::WORDS.iter().position(|word| *word == wanted.object.key.kind.word()));
        Ok(all)
    }

    fn file(&self, path: &Path, bytes: &[u8]) -> Vec<Read> {
        let loaded = yaml::decode(bytes).and_then(|mut text| Reader::new(OBJECTS_BYTES_MAX).load(&mut text));
        let documents = loaded.as_deref().unwrap_or_default();
        // The reader of rule files repairs the output of some tools, and explains other mistakes.
        let all = match loaded.is_err() || documents.iter().any(has_groups) {
            true => self.groups(path, bytes, documents),
            false => documents.iter().flat_map(|document| self.document(path, document)).collect(),
        };
        let has_list = |node| fields(node).any(|(_, value)| matches!(*value.value, Value::List(_)));
        if self.prunes && all.is_empty() && !documents.iter().any(has_list) {
            return vec![Err(at_start("the file is empty or has no object; to prune its objects, remove it"))];
        }
        all
    }

    fn groups(&self, path: &Path, bytes: &[u8], documents: &[Node]) -> Vec<Read> {
        let groups = match read_rule_file(bytes) {
            Ok(groups) => groups,
            Err(RuleErrors(mistakes)) => return mistakes.into_iter().map(Err).collect(),
        };
        if groups.is_empty() {
            warn(&printable(&format!("{} has no group of rules", path.display())));
        }
        let mut starts = BTreeMap::new();
        documents.iter().for_each(|document| find_groups(document, &mut starts));
        let read = |Namespaced { tenant, namespace, group }| {
            let start = starts.get(group.name.as_str()).map_or(at_start(""), |node| node.error(""));
            let (tenant, namespace) =
                (tenant.as_deref().unwrap_or(self.tenant), namespace.unwrap_or(namespace_of(path)));
            check_tenant(tenant).map_err(|why| at_start(&format!("tenant: {why}")))?;
            check_name(&namespace).map_err(|why| at_start(&format!("namespace: {why}")))?;
            let object = Object::new(Key::new(Kind::Group, tenant, &namespace, &group.name), &group);
            Ok(Wanted { object, place: place(path, &start), missing: Vec::new() })
        };
        groups.into_iter().map(read).chain(documents.iter().filter_map(skipped).map(Err)).collect()
    }

    fn document(&self, path: &Path, document: &Node) -> Vec<Read> {
        let read = |kind: &Kind, node: &Node| {
            let (object, missing) = Item { reading: self, path, node }.read(kind)?;
            Ok(Wanted { object, place: place(path, &node.error("")), missing })
        };
        if ["name", "panels", "dashboard"].iter().any(|field| document.entry(field).is_some()) {
            return vec![read(&Kind::Dashboard, document)];
        }
        let names = Vec::from_iter(SECTIONS.iter().map(|section| section.name).chain(["groups", "panels"]));
        let mut all = Vec::from_iter(check_fields(document, &names).err().map(Err));
        for section in SECTIONS {
            match document.entry(section.name).map(|(key, list)| (key, &*list.value)) {
                Some((_, Value::List(items))) => all.extend(items.iter().map(|item| read(&section.kind, item))),
                Some((key, _)) => all.push(Err(key.error("expected a list, whose items begin with -, or []"))),
                None => {}
            }
        }
        all
    }
}

impl Wanted {
    /// Returns a sentence that names the object and its place.
    pub(super) fn about(&self, text: &str) -> String {
        printable(&format!("{}: {}: {text}", self.place, self.object.key))
    }
}

/// Returns the files in order. Follows links and skips hidden names, as the volume of a ConfigMap requires.
pub(super) fn find(directory: &Path) -> Result<BTreeSet<PathBuf>, Failure> {
    let (mut files, mut open, mut visited) = (BTreeSet::new(), vec![directory.to_owned()], BTreeSet::new());
    let failed = |path: &Path| {
        let what = format!("cannot read {}", path.display());
        move |source| Failure::File { what, source }
    };
    while let Some(directory) = open.pop() {
        if !visited.insert(directory.canonicalize().map_err(failed(&directory))?) {
            continue;
        }
        for entry in fs::read_dir(&directory).map_err(failed(&directory))? {
            let entry = entry.map_err(failed(&directory))?;
            if entry.file_name().as_encoded_bytes().starts_with(b".") {
                continue;
            }
            let path = entry.path();
            let is_named = path.extension().is_some_and(|end| EXTENSIONS.iter().any(|it| end.eq_ignore_ascii_case(it)));
            match fs::metadata(&path).map_err(failed(&path))? {
                found if found.is_dir() => open.push(path),
                found if is_named && !found.is_file() => {
                    return Err(failed(&path)(std::io::Error::other("no regular file")));
                }
                _ => files.extend(is_named.then_some(path)),
            }
        }
        if files.len() + open.len() + visited.len() > PATHS_MAX {
            return Err(Failure::Usage(format!("the directory has more than {PATHS_MAX} files and directories")));
        }
    }
    Ok(files)
}

/// Tells whether a document has one of the forms that `logmesh alerts load` takes.
fn has_groups(document: &Node) -> bool {
    let lists_groups =
        |node: &Node| matches!(&*node.value, Value::List(items) if items.iter().any(|it| group_name(it).is_some()));
    match &*document.value {
        Value::Map(entries) => {
            ["groups", "spec", "apiVersion", "metadata"].iter().any(|field| document.entry(field).is_some())
                || group_name(document).is_some()
                || entries.iter().any(|(_, list)| lists_groups(list))
        }
        Value::List(_) => true,
        Value::Null | Value::Text(_) => false,
    }
}

/// Finds objects that the reader of rule files would skip.
fn skipped(document: &Node) -> Option<Mistake> {
    let kind = document.field("kind").and_then(Node::text).unwrap_or_default();
    if RULE_KINDS.contains(&kind) && document.field("spec").and_then(|spec| spec.field("groups")).is_none() {
        return Some(document.error("this resource needs the field spec.groups"));
    }
    let has_objects = |node: &Node| {
        SECTIONS.iter().any(|section| items(node, section.name).any(|item| item.entry(section.content[0]).is_some()))
    };
    let embedded = document.field("data").into_iter().flat_map(fields).filter_map(|(_, file)| file.text());
    let mut reader = Reader::new(OBJECTS_BYTES_MAX);
    let mut embedded = embedded.flat_map(|text| reader.load(&mut text.to_owned())).flatten();
    if has_objects(document) || embedded.any(|it| has_objects(&it)) {
        return Some(
            document.error("only the alerts of this file can be read; move its other objects to a plain file"),
        );
    }
    items(document, "items").find_map(skipped)
}

fn fields(node: &Node) -> impl Iterator<Item = &(Node, Node)> {
    if let Value::Map(entries) = &*node.value { entries.iter() } else { [].iter() }
}

fn items<'a>(node: &'a Node, field: &str) -> impl Iterator<Item = &'a Node> {
    if let Some(Value::List(items)) = node.field(field).map(|list| &*list.value) { items.iter() } else { [].iter() }
}

fn find_groups<'a>(node: &'a Node, found: &mut BTreeMap<&'a str, &'a Node>) {
    match (group_name(node), &*node.value) {
        (Some(name), _) => _ = found.entry(name).or_insert(node),
        (None, Value::Map(entries)) => entries.iter().for_each(|(_, value)| find_groups(value, found)),
        (None, Value::List(items)) => items.iter().for_each(|item| find_groups(item, found)),
        (None, Value::Null | Value::Text(_)) => {}
    }
}

fn group_name(node: &Node) -> Option<&str> {
    node.entry("rules").and(node.field("name"))?.text()
}

fn at_start(message: &str) -> Mistake {
    Mistake { line: 1, column: 1, message: message.to_owned() }
}

fn place(path: &Path, Mistake { line, column, .. }: &Mistake) -> String {
    format!("{}:{line}:{column}", path.display())
}

/// The resources of Kubernetes that have groups.
const RULE_KINDS: [&str; 3] = ["AlertingRule", "RecordingRule", "PrometheusRule"];
const EXTENSIONS: [&str; 4] = ["yaml", "yml", "json", "rules"];
/// Maximum files and directories: one of each for every object.
const PATHS_MAX: usize = 2 * OBJECTS_MAX;
