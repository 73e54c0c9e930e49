//! The fields that get columns: those that the user names, and those of a sample.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use clap::Args;
use logmesh_analysis::words::foreign_label;
use logmesh_export::{Column, Detector, FIELDS_MAX, Kind, Schema, is_key, label_name};
use logmesh_protocol::time::TimeRange;

use super::source::{Group, Source, Values, Wanted, groups, part_of};
use crate::Failure;
use crate::output::warn;

/// The flags about fields.
#[derive(Debug, Args)]
pub(super) struct Fields {
    /// A label, metadata or field of the lines that gets a column. TYPE is string, int, float, boolean, duration or bytes;
    /// without it, a sample decides [default: the frequent fields of a sample]
    #[arg(long = "field", visible_alias = "fields", value_name = "NAME[:TYPE]", value_delimiter = ',', value_parser = parse_field)]
    named: Vec<(String, Option<Kind>)>,
    /// With --field: add the frequent fields of a sample, too
    #[arg(long)]
    detect: bool,
    /// Write only the columns that every export has. This is faster, because lines need not be parsed
    #[arg(long, conflicts_with_all = ["named", "detect"])]
    no_fields: bool,
}

/// A group, and the tenant and range in which it is read.
type Placed<'a> = (&'a str, TimeRange, Group);

impl Fields {
    pub(super) fn check(&self) -> Result<(), Failure> {
        let mut names = BTreeSet::new();
        match self.named.iter().find(|(name, _)| !names.insert(name)) {
            Some((name, _)) => Err(Failure::Usage(format!("--field names {name} twice"))),
            None if names.len() > FIELDS_MAX => {
                Err(Failure::Usage(format!("--field names more than {FIELDS_MAX} fields")))
            }
            None => Ok(()),
        }
    }

    /// Returns whether the flags allow the columns of an earlier run.
    pub(super) fn agree_with(&self, columns: &[Column]) -> bool {
        let named = self.fields(|key| columns.iter().any(|column| column.field == key));
        let is_wanted = |column: &&Column| {
            named.iter().any(|(name, kind)| *name == column.field && kind.is_none_or(|kind| kind == column.kind))
        };
        let wanted = columns.iter().filter(is_wanted).count();
        let schema = Schema::new(&Vec::from_iter(named.iter().map(|(name, _)| (name.clone(), Kind::String))));
        wanted == schema.chosen().len() && (self.detects() || wanted == columns.len())
    }

    /// Returns the named fields. A key stands for its name in LogQL, unless `is_apart` holds or another one has that name.
    fn fields(&self, is_apart: impl Fn(&str) -> bool) -> Vec<(String, Option<Kind>)> {
        let field = |(key, kind): &(String, Option<Kind>)| {
            let name = label_name(key);
            let is_shared = self.named.iter().any(|(other, _)| other != key && label_name(other) == name);
            (if is_shared || is_apart(key) { key.clone() } else { name }, *kind)
        };
        self.named.iter().map(field).collect()
    }

    /// Returns the fields of a new export.
    pub(super) fn choose(
        &self,
        source: &Source,
        tenants: &[String],
        range: TimeRange,
    ) -> Result<Vec<(String, Kind)>, Failure> {
        let needs_sample = self.detects() || self.named.iter().any(|(name, kind)| kind.is_none() || is_key(name));
        let sample = if needs_sample { sample(source, tenants, range)? } else { Detector::default() };
        let typed = |(name, kind): &(String, Option<Kind>)| {
            let sampled = || sample.kind_of(name).or_else(|| sample.kind_of(&foreign_label(name)?));
            let kind = kind.or_else(sampled).unwrap_or_else(|| {
                if sample.rows() > 0 {
                    warn(&format!("no entry of the sample has {name}, so its type is string"));
                }
                Kind::String
            });
            (name.clone(), kind)
        };
        let named = self.fields(|key| !key.is_ascii() || sample.has(key));
        let is_named = |key: &String| {
            let is_spelling = |name: &String| !key.is_ascii() && *name == label_name(key);
            named.iter().any(|(name, _)| name == key || is_spelling(name) || foreign_label(name).as_ref() == Some(key))
        };
        let detected = sample.fields().into_iter().filter(|(key, _)| self.detects() && !is_named(key));
        Ok(named.iter().map(typed).chain(detected).take(FIELDS_MAX).collect())
    }

    fn detects(&self) -> bool {
        self.detect || (self.named.is_empty() && !self.no_fields)
    }
}

/// Reads all rows of a small export, and of a large one some from groups at equal distances.
fn sample(source: &Source, tenants: &[String], range: TimeRange) -> Result<Detector, Failure> {
    let (mut spread, mut count, mut bytes, mut distance) = (Vec::new(), 0usize, 0, 1);
    let mut last = None;
    for_each_group(source, tenants, range, |placed| {
        bytes += placed.2.bytes;
        last = if count.is_multiple_of(distance) {
            spread.push(placed);
            None
        } else {
            Some(placed)
        };
        count += 1;
        let spread_bytes: u64 = spread.iter().map(|(.., group): &Placed<'_>| group.bytes).sum();
        if spread.len() > GROUPS_MAX || (spread.len() > 2 * GROUPS_MIN && spread_bytes > SAMPLE_BYTES_MAX) {
            (spread, distance) = (std::mem::take(&mut spread).into_iter().step_by(2).collect(), 2 * distance);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let (mut detector, values) =
        (Detector::default(), Values::Sample(if bytes > WHOLE_BYTES_MAX { STRIDE } else { 1 }));
    let mut add = |(tenant, range, group): Placed<'_>| {
        for page in source.pages(Wanted { tenant, range, values }, &group) {
            detector.add(&page?.rows).map_err(|error| Failure::NotDone(error.to_string()))?;
        }
        Ok(if detector.rows() >= ROWS_MIN { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    };
    let mut flow = ControlFlow::Continue(());
    for placed in spread.into_iter().chain(last) {
        flow = add(placed)?;
    }
    // The query selects few rows, and the other groups may have them.
    if flow.is_continue() && distance > 1 {
        for_each_group(source, tenants, range, add)?;
    }
    Ok(detector)
}

fn for_each_group<'a>(
    source: &Source,
    tenants: &'a [String],
    range: TimeRange,
    mut visit: impl FnMut(Placed<'a>) -> Result<ControlFlow<()>, Failure>,
) -> Result<(), Failure> {
    tenants.iter().try_for_each(|tenant| {
        source.hours(tenant, range, |listed| {
            for hour in &listed.hours {
                for group in groups(hour, &Default::default()) {
                    if visit((tenant, part_of(range, hour.hour), group))?.is_break() {
                        return Ok(ControlFlow::Break(()));
                    }
                }
            }
            Ok(ControlFlow::Continue(()))
        })
    })
}

fn parse_field(typed: &str) -> Result<(String, Option<Kind>), String> {
    let (name, kind) = typed.rsplit_once(':').map_or((typed, None), |(name, kind)| (name, Some(kind)));
    let unknown = || format!("the type must be one of {}", Kind::NAMED.map(|(name, _)| name).join(", "));
    match name.trim() {
        "" => Err("the name is empty".to_owned()),
        name => Ok((name.to_owned(), kind.map(|kind| Kind::named(kind).ok_or_else(unknown)).transpose()?)),
    }
}

/// Maximum estimated size of an export whose sample has all rows.
const WHOLE_BYTES_MAX: u64 = 32 << 20;
/// A larger export has one in this many rows in its sample. A prime, so that it does not follow a period of the rows.
const STRIDE: u32 = 31;
/// Maximum estimated size of the groups of a sample, unless they are few.
const SAMPLE_BYTES_MAX: u64 = 128 << 20;
/// A sample keeps this many groups, however large they are. One coalesced extent can have half of [`SAMPLE_BYTES_MAX`].
const GROUPS_MIN: usize = 4;
/// Maximum groups of a sample.
const GROUPS_MAX: usize = 256;
/// The number of rows below which a sample reads further groups.
const ROWS_MIN: u64 = 100;
