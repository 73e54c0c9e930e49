//! Tables in which questions look up rows.

use serde::{Deserialize, Serialize};

/// A version of a table, without its cells.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct SavedTable {
    /// The name, which is unique in the tenant and team.
    pub name: String,
    /// The tenant.
    pub tenant: String,
    /// The selector of the tokens to which it belongs.
    pub team: Option<String>,
    /// Whether all readers of the tenant can use it, also those whose tokens have selectors.
    pub shared: bool,
    /// Identifies this version.
    pub version: String,
    /// Whether this version is the removal of the table.
    pub removed: bool,
    /// Whether the node lacks a piece of it, and so does not use it.
    pub incomplete: bool,
    /// Whether a change on another node has replaced this version without knowing it. In a list of the present tables, whether
    /// the last change has done so.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// When it was saved, in RFC 3339.
    pub saved: String,
    /// The name of the token or the person.
    pub author: Option<String>,
    /// Number of rows, without the header.
    pub rows: usize,
    /// Number of columns.
    pub columns: usize,
    /// How much of the quota it takes.
    pub bytes: usize,
    /// In the answer to a save: the names of the columns.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// In the answer to a change: how the file was read, and which earlier versions are gone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// Returns the name of a table, or why it is none.
pub fn read_name(name: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed);
    is_valid.then(|| name.to_owned()).ok_or(format!("a table's name has 1 to {NAME_BYTES_MAX} letters, digits or _-."))
}

/// The route that lists the tables, or their versions.
pub const LIST_PATH: &str = "/logmesh/v1/tables";
/// The route that returns, saves and removes one.
pub const PATH: &str = "/logmesh/v1/table";
/// The route that takes back the last change of one.
pub const UNDO_PATH: &str = "/logmesh/v1/table/undo";
/// Maximum size of a file. It is larger than the text of a table, because cells can have quotes.
pub const FILE_BYTES_MAX: usize = 48 << 20;
const NAME_BYTES_MAX: usize = 100;
