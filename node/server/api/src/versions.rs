//! The versions of views, saved fields and groups of alerting rules. They have the type of those of dashboards.

pub use crate::dashboards::Saved;

/// The route that lists the versions.
pub const LIST_PATH: &str = "/logmesh/v1/versions";
/// The route that takes back a change of a view or a saved field.
pub const UNDO_PATH: &str = "/logmesh/v1/versions/undo";
/// The same for a group of alerting rules, which needs another right.
pub const GROUP_UNDO_PATH: &str = "/logmesh/v1/alerts/undo";
