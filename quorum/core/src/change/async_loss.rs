//! Refuses an agent with standbys until an operator has accepted that its failover loses writes.
//!
//! A stored group may stay as it is, so this checks changes and not states.

use super::validator::refuse;
use super::{Verb, code};
use crate::copies::unaccepted_async_loss;
use crate::database::Refusal;
use crate::views::Views;
use quorum_advice::{Step, advice};

pub(super) fn check_change<'a>(
    verb: &Verb,
    groups: impl IntoIterator<Item = &'a String>,
    before: &Views,
    after: &Views,
) -> Result<(), Refusal> {
    if matches!(verb, Verb::RenameGroup { .. } | Verb::ImportConfig { .. }) {
        return Ok(());
    }
    for group in groups.into_iter().filter_map(|name| after.groups.get(name)) {
        let (name, old) = (&group.name, before.groups.get(&group.name));
        if let Some(resource) = unaccepted_async_loss(after, group)
            && old.is_none_or(|old| unaccepted_async_loss(after, old).is_none())
        {
            let next = match old {
                Some(_) => advice!("run: {}", Step::set_group(name, "accept_async_loss=yes")),
                None => "add --accept-async-loss, or the setting accept_async_loss".into(),
            };
            let text = advice!(
                "a failover of {name}.{} would lose the writes that its standbys have not yet \
                 received. To accept that, {}",
                resource.name,
                next
            );
            return Err(refuse(code::REFUSED, text));
        }
    }
    Ok(())
}
