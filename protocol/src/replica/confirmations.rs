//! An operator's confirmation that a retention class may delete at once, for example to free a full disk.
//!
//! A confirmation is a policy that names exactly what the operator has seen: the terms of the class and the placement. It
//! ends their notice periods on all nodes. Every later change gets a notice period of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::Context;
use crate::policy::PolicyTable;
use crate::retention::{Definition, Terms};
use crate::segment::Class;
use crate::time::Timestamp;

/// The latest confirmation of each class.
#[derive(Default)]
pub(super) struct Confirmations(BTreeMap<Class, Confirmation>);

/// The state that an operator has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Confirmation {
    pub(super) at: Timestamp,
    /// Whether `at` is the reading of a clock in doubt, which the operator has confirmed, too.
    pub(super) confirms_clock: bool,
    /// The version of the class's definition, or 0 without one.
    pub(super) version: u64,
    /// The wanted terms. For the default class, the retention is `mesh.retention`.
    pub(super) terms: Terms,
    /// The digest of the placement.
    pub(super) placement: u128,
}

/// Returns the key of the policy that confirms a class.
pub fn confirmation_key(class: Class) -> String {
    format!("{PREFIX}{}", class.0)
}

/// Returns the classes whose present definitions are confirmed.
pub(super) fn confirmed_classes(context: &Context) -> Vec<Class> {
    let confirmed = context.classes.defined().filter(|definition| of_definition(context, definition).is_some());
    confirmed.map(|definition| definition.class).collect()
}

/// Tells whether an operator has lately confirmed any terms of a class.
pub(super) fn is_confirmed(context: &Context, class: Class) -> bool {
    in_force(context, class).is_some()
}

/// Tells whether this value of `mesh.retention` is confirmed.
pub(super) fn is_retention_confirmed(context: &Context, retention: Duration) -> bool {
    in_force(context, Class::DEFAULT)
        .is_some_and(|confirmed| confirmed.terms.retention.as_secs() == retention.as_secs())
}

/// Returns the time that an operator has just confirmed, if this node's wall clock agrees with it.
pub(super) fn confirmed_time(context: &Context) -> Option<Timestamp> {
    let (shown, skew) = (context.now.timestamp, context.config.clock_skew_max);
    let times = context.classes.confirmations.0.values().filter(|one| one.confirms_clock).map(|one| one.at);
    times.filter(|at| (at.saturating_sub(skew)..=at.saturating_add(skew)).contains(&shown)).max()
}

/// Returns the confirmation of exactly this definition.
pub(super) fn of_definition<'a>(context: &'a Context, definition: &Definition) -> Option<&'a Confirmation> {
    let Definition { class, wanted, version, .. } = *definition;
    in_force(context, class).filter(|confirmed| {
        // Concurrent changes can have the same version.
        let retention = if class == Class::DEFAULT { wanted.retention } else { confirmed.terms.retention };
        (confirmed.version == version && Terms { retention, ..confirmed.terms } == wanted)
            || planted!(ConfirmationReused)
    })
}

/// Returns the confirmation of a class, unless it is older than the notice period that it replaces.
fn in_force(context: &Context, class: Class) -> Option<&Confirmation> {
    let (skew, notice) = (context.config.clock_skew_max, context.config.shorter_retention_after);
    let period = |at: Timestamp| at.saturating_sub(skew)..=at.saturating_add(notice.saturating_add(skew));
    context.classes.confirmations.0.get(&class).filter(|confirmed| period(confirmed.at).contains(&context.certain()))
}

impl Confirmations {
    /// Reads the confirmations from the policies. A malformed row confirms nothing.
    pub(super) fn of(table: &PolicyTable) -> Self {
        let read =
            |(key, text): (&str, &str)| Some((Class(key[PREFIX.len()..].parse().ok()?), Confirmation::decode(text)?));
        Self(table.with_prefix(PREFIX).filter_map(read).collect())
    }
}

impl Confirmation {
    pub(super) fn encode(&self) -> String {
        let Self { at, confirms_clock, version, terms, placement } = self;
        let archive = Terms::encode_archives(&[*terms]);
        format!("{} {confirms_clock} {version} {} {placement:x}{archive}", at.as_nanos(), terms.encode())
    }

    fn decode(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let known = Self {
            at: Timestamp::from_nanos(words.next()?.parse().ok()?),
            confirms_clock: words.next()?.parse().ok()?,
            version: words.next()?.parse().ok()?,
            terms: Terms::decode(words.next()?)?,
            placement: u128::from_str_radix(words.next()?, 16).ok()?,
        };
        Some(Self { terms: known.terms.with_archive(words.next())?, ..known })
    }
}

const PREFIX: &str = "retention/confirmed/";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_does_not_change_and_a_malformed_one_confirms_nothing() {
        let text = "5 true 6 60/7 ff";
        let rows =
            [("retention/confirmed/3", text), ("retention/confirmed/4", "5 true 6"), ("retention/confirmed/x", text)];
        let Confirmations(read) = Confirmations::of(&PolicyTable::from_iter(rows));
        let terms = Terms { retention: Duration::from_secs(60), budget_bytes: Some(7), archive: None };
        let expected =
            Confirmation { at: Timestamp::from_nanos(5), confirms_clock: true, version: 6, terms, placement: 255 };
        assert_eq!((read, expected.encode()), ([(Class(3), expected)].into(), text.to_owned()));
    }
}
