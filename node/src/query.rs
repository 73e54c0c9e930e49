//! Queries over the whole mesh: the node that receives a query coordinates it, and all nodes scan their own data.

mod admit;
mod coordinate;
mod fields;
mod local;
mod mask;
mod run;
mod tail;
mod tenants;
mod volume;
mod wire;

pub(crate) use admit::Admission;
pub(crate) use coordinate::{Coordinator, QueryError, ScanResults};
pub(crate) use fields::{Field, FieldTable};
pub(crate) use local::{CancelOnDrop, Local};
pub(crate) use mask::{Deleted, Masks, read_query};
pub(crate) use tail::{Dropped, FOLLOWERS_MAX, Feed, Follow, MeshTail, TailEvent};
pub(crate) use tenants::Scope;
pub(crate) use volume::{Grouping, VolumeCell, VolumeMerge, VolumeQuery, VolumeSeries};
pub(crate) use wire::{Ask, Listing, Outcome, PatternsQuery, Work, decode_ask, encode_answer, progress};
