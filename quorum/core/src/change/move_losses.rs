//! Refuses changes that would send a group away from data which replication does not carry.

use super::code;
use super::validator::{Validated, Validator, refuse};
use crate::database::Database;
use crate::placement::is_sent_away;
use crate::views::Group;
use quorum_advice::advice;

impl Validator<'_> {
    pub(super) fn check_move_loses_nothing(&self, group: &Group) -> Validated<()> {
        let loss = self.seen.move_loss(self.views(), group);
        loss.map_or(Ok(()), |why| Err(refuse(code::REFUSED, why)))
    }

    /// Checks the `changed` groups, and all for which a node reports a possible loss.
    pub(super) fn check_sends_none_away<'a>(
        &'a self,
        changed: impl Iterator<Item = &'a String>,
        after: &Database,
    ) -> Validated<()> {
        let nodes = self.seen.nodes.values();
        for name in nodes
            .flat_map(|node| node.move_losses.keys())
            .chain(changed)
        {
            if let Some(new) = after.views().groups.get(name)
                && let Some(why) = self.seen.move_loss(after.views(), new)
                && let Some(old) = self.views().groups.get(name)
                && is_sent_away(after, self.seen, new)
                && !is_sent_away(self.database, self.seen, old)
            {
                let node = new.latest_node().unwrap_or_default();
                let text = advice!("{name} could no longer run on {node}, and {}", why);
                return Err(refuse(code::REFUSED, text));
            }
        }
        Ok(())
    }
}
