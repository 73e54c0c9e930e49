//! Applies changes of mesh-wide settings while the node runs.

use super::Replica;
use super::members::TableChange;
use crate::mesh_settings::MeshSettings;

impl Replica {
    /// Applies new settings. If the number of copies changes, the placement changes too. A shorter retention takes
    /// effect after a notice period.
    pub(super) fn configure(&mut self, settings: &MeshSettings) {
        let (copies, retention) = (self.context.config.copies, self.context.config.retention);
        settings.apply(&mut self.context.config);
        let wanted = std::mem::replace(&mut self.context.config.retention, retention);
        if wanted > self.expiry.wanted_retention(&self.context) {
            self.withdraw_confirmed_retention();
        }
        self.expiry.change_retention(&mut self.context, &self.segments, wanted);
        if self.context.config.copies != copies {
            self.members.place_again(&self.context);
            self.on_table_changed(TableChange::Placement);
        }
    }
}
