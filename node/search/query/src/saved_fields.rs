//! Saved fields, as rows of the policies. Releases without them pass these rows on unchanged.

use logmesh_analysis::capture::Capture;
use logmesh_api::fields::SavedField;
use logmesh_logql::parse_stored_selector;
use logmesh_protocol::policy::PolicyRow;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::slots::{Layout, Slots, Writer};
use logmesh_runtime::policies::{PolicyError, PolicyTable};

/// The saved fields in a table of policies.
pub struct SavedFields<'a>(pub Slots<'a, SavedField>);

impl<'a> SavedFields<'a> {
    /// Reads the fields.
    pub fn of(table: &'a PolicyTable) -> Self {
        Self(LAYOUT.read(table, |text| serde_json::from_str(text).ok(), |field: &SavedField| &field.id))
    }

    /// Returns the fields of `tenants` in the order of their names. An expression quotes the lines of its streams, so a
    /// token with a `selector` sees only the fields whose selector has all its matchers.
    pub fn visible(&self, tenants: &[String], selector: Option<&str>) -> Vec<(SavedField, Capture)> {
        let mut newest = Vec::from_iter(self.0.newest().filter(|field| tenants.contains(&field.tenant)));
        newest.sort_by_key(|field| (&field.name, &field.selector));
        let read = |field: &SavedField| {
            let is_allowed = is_within(&field.selector, selector);
            let selector = parse_stored_selector(&field.selector).ok()?;
            let capture = Capture { name: field.name.clone(), selector, expression: field.expression.clone() };
            is_allowed.then(|| (field.clone(), capture))
        };
        newest.into_iter().filter_map(read).collect()
    }

    /// Returns the row that adds `field`, or that replaces the field with the same id.
    pub fn put(&self, field: &SavedField, writer: Writer) -> Result<PolicyRow, PolicyError> {
        let text = serde_json::to_string(field).expect("plain fields can be written as JSON");
        let is_new = self.0.find(&field.id).is_none_or(|(_, known)| known.team != field.team);
        let others = || self.0.newest().filter(|other| other.tenant == field.tenant && other.id != field.id);
        let (is_own, is_namesake) =
            (|it: &&SavedField| it.team == field.team, |it: &&SavedField| it.name == field.name);
        if is_new && others().filter(is_own).count() >= TENANT_FIELDS_MAX {
            return Err(LAYOUT.full(if field.team.is_some() { "this team" } else { "this tenant" }, TENANT_FIELDS_MAX));
        }
        if is_new && others().filter(is_namesake).count() >= TENANT_NAMESAKES_MAX {
            let why = format!("all teams together can save a name for at most {TENANT_NAMESAKES_MAX} selectors");
            return Err(PolicyError::Refused(why + "; choose another name"));
        }
        if is_new && others().filter(is_own).filter(is_namesake).count() >= NAMESAKES_MAX {
            let why = format!("a name can be saved for at most {NAMESAKES_MAX} selectors");
            return Err(PolicyError::Refused(why + "; remove one, or save it for a wider selector"));
        }
        self.0.put(&field.id, text, writer, |_| false)
    }
}

/// Tells whether a field for these `streams` has all matchers of the `selector` of a token.
pub fn is_within(streams: &str, selector: Option<&str>) -> bool {
    let matchers = |text: &str| parse_stored_selector(text).ok().map(|it| it.matchers);
    let has_all = |granted: &str| {
        matchers(granted).zip(matchers(streams)).map(|(all, own)| all.iter().all(|it| own.contains(it)))
    };
    selector.is_none_or(|granted| has_all(granted) == Some(true))
}

const LAYOUT: Layout = Layout { kind: Kind::Field, count: SLOTS, noun: "saved fields" };
/// Maximum fields of all tenants, and the number of their keys.
const SLOTS: usize = 1024;
/// Maximum fields of a tenant, for each team.
const TENANT_FIELDS_MAX: usize = 100;
/// Maximum fields of a tenant with one name. A query for the name has the expressions of all.
const TENANT_NAMESAKES_MAX: usize = 24;
/// The same for each team.
const NAMESAKES_MAX: usize = 8;
