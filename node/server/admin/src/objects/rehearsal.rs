//! Saves objects in a copy of the policies, to find what the mesh would refuse before anything is changed. A batch takes its rows
//! from such a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;

use logmesh_access::Grant;
use logmesh_alerts::groups::{self, StoredGroup};
use logmesh_alerts::receivers::{self, Receiver};
use logmesh_alerts::rule::{Group, source};
use logmesh_api::alerts::groups::GroupSpec;
use logmesh_api::alerts::receivers::NewReceiver;
use logmesh_api::dashboards::Save;
use logmesh_api::fields::SavedField;
use logmesh_api::objects::{Key, Kind, Object};
use logmesh_api::views::View;
use logmesh_intake::rules::{Definition, PREFIX, Rule};
use logmesh_protocol::level::Feature;
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::replica::ClassError;
use logmesh_protocol::retention::{DEFAULT_NAME, Definitions};
use logmesh_protocol::time::TimeRange;
use logmesh_query::saved_fields::SavedFields;
use logmesh_query::{Masks, Scope, WordSearch};
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::policies::retention::assignment_key;
use logmesh_runtime::policies::slots::{Writer, id_of};
use logmesh_runtime::policies::{PolicyTable, kinds};
use logmesh_settings::config::parse_duration;

use super::copies::{captures, lines_of};
use crate::changes::{RULES_MAX, SELECTORS_MAX};
use crate::dashboards::{Client, Dashboards, Edit};
use crate::quotes::{Quote, examine};
use crate::rules::with_saved_fields;
use crate::services::Services;
use crate::views::{Views, check_question, read_parameters};

/// The policies after the objects so far.
pub(super) struct Rehearsal<'a> {
    services: &'a Services,
    table: PolicyTable,
    masks: Arc<Masks>,
    writer: Writer,
    /// The names of the classes, which `table` does not get.
    classes: BTreeSet<String>,
    author: Option<String>,
    /// The present groups by id, if the rows will be committed. New groups are then translated already.
    replaced: Option<BTreeMap<String, StoredGroup>>,
}

type Rows = Result<Vec<PolicyRow>, Box<dyn Error>>;

impl<'a> Rehearsal<'a> {
    pub(super) fn new(services: &'a Services, table: &PolicyTable) -> Self {
        let classes =
            Definitions::of(table).iter().map(|(name, _)| name).chain([DEFAULT_NAME]).map(str::to_owned).collect();
        let writer = Writer { position: 0, members: 1, now: Clock::timestamp() };
        Self {
            services,
            table: table.clone(),
            masks: services.deleted.borrow().masks.clone(),
            writer,
            classes,
            author: None,
            replaced: None,
        }
    }

    /// Returns a rehearsal whose fields, groups, dashboards and views are fit for the real table.
    pub(super) fn for_commit(self, writer: Writer, author: Option<String>) -> Self {
        let replaced = Some(groups::all(&self.table).into_iter().map(|group| (group.id(), group)).collect());
        Self { writer, author, replaced, ..self }
    }

    pub(super) fn table(&self) -> &PolicyTable {
        &self.table
    }

    /// Saves an object, or says why it is refused. Returns the filter of a rule.
    pub(super) fn save(&mut self, object: &Object) -> Result<Option<String>, String> {
        let mut filter = None;
        let rows = match object.key.kind {
            Kind::Field => self.field(object),
            Kind::Rule => self.rule(object, &mut filter),
            Kind::Assignment => self.assignment(&object.key),
            Kind::Receiver => self.receiver(object),
            Kind::Group => self.group(object),
            Kind::Dashboard => self.dashboard(object),
            Kind::View => self.view(object),
            Kind::Class => self.class(object),
            Kind::Table => {
                self.services.mesh.level().require(Feature::Questions).map(|_| Vec::new()).map_err(Box::from)
            }
            // Its preview checks it.
            Kind::Limit => Ok(Vec::new()),
            Kind::Other(_) => Err("this node does not know its kind; upgrade it".into()),
        };
        let rows = rows.map_err(|error| error.to_string())?;
        if rows.iter().any(|row| matches!(examine(&self.masks, row), Some(Quote::Replaced(_)))) {
            return Err("it has a text that was erased from the mesh; remove that from the file".to_owned());
        }
        self.table.merge(rows);
        Ok(filter)
    }

    /// Removes a group, or the field, dashboard or view with this id.
    pub(super) fn remove(&mut self, key: &Key, id: &str) -> Result<(), String> {
        let rows = match key.kind {
            Kind::Field => SavedFields::of(&self.table).0.removals(|it| it == id),
            Kind::View => Views::of(&self.table).0.removals(|it| it == id),
            Kind::Group => groups::removals(&self.table, &[group_id(key)].into()),
            _ => self
                .edit(key, &Edit::Remove { id: id.to_owned(), version: None, forever: false })
                .map_err(|error| error.to_string())?,
        };
        self.table.merge(rows);
        Ok(())
    }

    fn field(&self, object: &Object) -> Rows {
        let Key { tenant, scope: selector, name, .. } = object.key.clone();
        let (id, author, saved) =
            (id_of(&tenant, Some(&selector), &name), self.author.clone(), rfc3339(Clock::timestamp()));
        let field = SavedField { id, tenant, selector, name, author, saved, ..object.read()? };
        Ok(vec![SavedFields::of(&self.table).put(&field, self.writer)?])
    }

    fn rule(&self, object: &Object, filter: &mut Option<String>) -> Rows {
        let definition: Definition = with_saved_fields(&self.table, object.read()?)?.with_present_reading();
        let Rule { name, definition, .. } = Rule::new(&object.key.name, definition)?;
        let key = format!("{PREFIX}{name}");
        if self.table.get(&key).is_none() && self.table.with_prefix(PREFIX).count() >= RULES_MAX {
            return Err(format!("a mesh can have at most {RULES_MAX} rules").into());
        }
        filter.clone_from(&definition.filter);
        Ok(vec![self.table.put(&key, definition.to_json(), None, self.writer.now)?])
    }

    /// Checks what the preview of one request cannot know.
    fn class(&mut self, object: &Object) -> Rows {
        let [keep, archive] = ["keep", "archive"].map(|name| parse_duration(object.text(name)?).ok());
        if archive.is_some() && archive < keep {
            return Err("archive is the whole age of a record, so it cannot be shorter than keep".into());
        }
        if self.classes.insert(object.key.name.clone()) && u8::try_from(self.classes.len() - 1).is_err() {
            return Err(ClassError::TooMany.into());
        }
        Ok(Vec::new())
    }

    fn assignment(&self, Key { tenant, scope, .. }: &Key) -> Rows {
        let key = assignment_key(tenant, Some(scope));
        let selectors = self.table.with_prefix(kinds::Kind::Assignment.prefix()).filter(|(key, _)| key.ends_with('}'));
        if !scope.is_empty() && self.table.get(&key).is_none() && selectors.count() >= SELECTORS_MAX {
            return Err(format!("a mesh can assign at most {SELECTORS_MAX} selectors").into());
        }
        Ok(vec![self.table.put(&key, String::new(), None, self.writer.now)?])
    }

    fn receiver(&self, object: &Object) -> Rows {
        // The errors of the parser quote values.
        let fields = object.read().map_err(|_| "a field is unknown, or has the wrong type")?;
        let definition = NewReceiver { name: object.key.name.clone(), ..fields };
        Receiver::new(&definition, self.writer.now)?;
        Ok(Vec::from_iter(receivers::put(&self.table, definition, true, self.writer.now)?))
    }

    fn group(&self, object: &Object) -> Rows {
        let (spec, known) = match &self.replaced {
            Some(replaced) => (object.read()?, replaced.get(&group_id(&object.key))),
            None => (self.guessed(object)?, None),
        };
        source::check_questions(&spec, self.services.mesh.level())?;
        let group = StoredGroup::new(object.key.tenant.clone(), object.key.scope.clone(), spec, known);
        Ok(group.rows(&self.table, self.writer, false)?)
    }

    /// Gives the words of a group their likely reading. The logs can add others when it is saved.
    fn guessed(&self, object: &Object) -> Result<GroupSpec, Box<dyn Error>> {
        let (mut spec, tenant): (GroupSpec, _) = (object.read()?, &object.key.tenant);
        let scope = Scope::new(vec![tenant.clone()], spec.owner().cloned());
        let range = TimeRange { start: self.writer.now, end: self.writer.now };
        for rule in &mut spec.rules {
            let Some((text, within)) = source::words(&rule.source).zip(lines_of(rule.source.within.as_deref())) else {
                continue;
            };
            let search = WordSearch::new(&self.services.queries, &scope, within, range)
                .with_fields(source::fields(&rule.source));
            rule.lines = Some(search.guess(text, captures(&self.table, tenant, scope.owner.as_deref()))?);
        }
        Ok(Group::check(spec)?.spec)
    }

    fn dashboard(&self, object: &Object) -> Rows {
        let save = Save { dashboard: object.read()?, ..Save::default() };
        save.dashboard.require(self.services.mesh.level())?;
        self.edit(&object.key, &Edit::Save(Box::new(save)))
    }

    fn edit(&self, key: &Key, edit: &Edit) -> Rows {
        let grant = Grant { selector: team(key), ..Grant::admin("") };
        let client = Client { tenants: vec![key.tenant.clone()], grant, author: self.author.clone() };
        Ok(Dashboards::of(&self.table, &client).edit(edit, self.writer)?.1)
    }

    fn view(&self, object: &Object) -> Rows {
        let (Key { tenant, name, .. }, selector) = (object.key.clone(), team(&object.key));
        let (id, saved) = (id_of(&tenant, selector.as_deref(), &name), rfc3339(Clock::timestamp()));
        let parameters = read_parameters(object.text("parameters").unwrap_or_default());
        let question = object.text("question").unwrap_or_default().to_owned();
        let view = View { id, tenant, selector, name, parameters, question, author: self.author.clone(), saved };
        check_question(&view, self.services.mesh.level())?;
        Ok(vec![Views::of(&self.table).put(&view, self.writer)?])
    }
}

fn group_id(key: &Key) -> String {
    let spec = GroupSpec { name: key.name.clone(), ..GroupSpec::default() };
    StoredGroup::new(key.tenant.clone(), key.scope.clone(), spec, None).id()
}

fn team(key: &Key) -> Option<String> {
    Some(key.scope.clone()).filter(|team| !team.is_empty())
}
