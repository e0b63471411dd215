//! Moves and drains that may displace groups with a lower priority.
//!
//! The change only reserves room. The group keeps running until the planner has freed that room.

use super::moves::group_key;
use super::validator::{Validated, Validator};
use crate::placement::reserve_for_moves;

impl Validator<'_> {
    pub(super) fn move_displacing(&self, name: &str, to: Option<&str>) -> Validated {
        let refusal = match self.move_group(name, to) {
            Ok(effects) => return Ok(effects),
            Err(refusal) => refusal,
        };
        let groups = Vec::from_iter(self.views().groups.get(name));
        let (group, node) = reserve_for_moves(self.database, self.seen, groups, to)
            .pop()
            .ok_or(refusal)?;
        self.check_stays_with_leader(group, &node.name)?;
        let mut edit = self.edit();
        edit.set(group_key(group, "target"), node.name.as_str());
        edit.set(group_key(group, "awaits"), node.name.as_str());
        edit.delete(group_key(group, "displaced"));
        edit.delete(group_key(group, "away_from"));
        Ok(edit.into_effects())
    }

    pub(super) fn pause_displacing(&self, name: &str) -> Validated {
        let mut effects = self.pause(name, false)?;
        let groups = self.groups_on(name).filter(|group| group.target.is_none());
        let mut edit = self.edit();
        for (group, node) in reserve_for_moves(self.database, self.seen, groups.collect(), None) {
            edit.set(group_key(group, "awaits"), node.name.as_str());
        }
        effects.extend(edit.into_effects());
        Ok(effects)
    }
}
