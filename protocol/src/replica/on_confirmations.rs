//! Makes and withdraws [confirmations](super::confirmations), and compares them with the placement.

use super::Replica;
use super::confirmations::{Confirmation, confirmation_key, of_definition};
use super::expiry::awaits_proof;
use super::on_classes::ClassError;
use crate::codec;
use crate::policy::PolicyRow;
use crate::retention::Terms;
use crate::segment::{Class, SegmentId};

impl Replica {
    /// Returns the row that lets a class apply its wanted terms at once, for [`Input::Policy`](super::Input::Policy).
    pub fn confirm_class(&self, class: Class) -> Result<PolicyRow, ClassError> {
        let (context, confirms_clock) = (&self.context, self.awaits_clock());
        let confirmation = Confirmation {
            at: if confirms_clock { context.now.timestamp } else { context.certain() },
            confirms_clock,
            version: context.classes.definition(class).map_or(0, |definition| definition.version),
            terms: self.wanted_terms(class),
            placement: self.placement_digest(),
        };
        Ok(self.policies.table().put(&confirmation_key(class), confirmation.encode(), None, context.certain())?)
    }

    /// Tells whether this node doubts its clock, and has heard of no peer that could settle the doubt. A peer that answers
    /// in the first minute after a start still overrules a confirmed time.
    pub fn awaits_clock(&self) -> bool {
        let Self { context, members, .. } = self;
        context.sure.doubt(context.now).is_some() && members.clocks(context).is_empty()
    }

    /// Tells whether a confirmation would let this new node delete by a clock that no peer has confirmed.
    pub fn is_clock_unproven(&self) -> bool {
        self.context.sure.is_own_unproven()
    }

    /// Tells whether this new node keeps a segment even if it has expired, because no peer has confirmed its clock.
    pub fn awaits_proof(&self, segment: &SegmentId) -> bool {
        awaits_proof(&self.context, segment)
    }

    /// Returns the terms that apply to a class when all notice periods are over.
    pub(super) fn wanted_terms(&self, class: Class) -> Terms {
        let wanted = self.context.classes.definition(class).map_or(Terms::UNLIMITED, |definition| definition.wanted);
        match class {
            Class::DEFAULT => Terms { retention: self.expiry.wanted_retention(&self.context), ..wanted },
            _ => wanted,
        }
    }

    /// Tells whether all copies that the present placement gives to this node count against the budget of a class.
    pub(super) fn is_placement_confirmed(&self, class: Class) -> bool {
        let confirmation = self.context.classes.definition(class).and_then(|known| of_definition(&self.context, known));
        confirmation.is_some_and(|confirmation| confirmation.placement == self.placement_digest())
    }

    /// Removes the confirmation of `mesh.retention`. The setting has no version that could tell a later change to the same
    /// value from the confirmed one.
    pub(super) fn withdraw_confirmed_retention(&mut self) {
        let (table, key) = (self.policies.table(), confirmation_key(Class::DEFAULT));
        if let Some(row) = table.get(&key).and_then(|_| table.remove(&key)) {
            self.policies.change(&mut self.context, &self.members, &[row]);
        }
    }

    fn placement_digest(&self) -> u128 {
        u128::from_le_bytes(codec::digest(&codec::encode(0, &(self.members.places(), self.context.config.copies))))
    }
}
