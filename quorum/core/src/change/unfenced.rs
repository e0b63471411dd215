//! Refuses unfenced storage that only the lease would protect, until an operator has chosen that.
//!
//! A stored group may stay as it is, so this checks changes and not states.

use super::validator::refuse;
use super::{Verb, code};
use crate::database::Refusal;
use crate::fencing::unaccepted_lease;
use crate::level::Level;
use crate::views::Views;

pub(super) fn check_change<'a>(
    verb: &Verb,
    groups: impl IntoIterator<Item = &'a String>,
    before: &Views,
    after: &Views,
) -> Result<(), Refusal> {
    if matches!(verb, Verb::RenameGroup { .. } | Verb::ImportConfig { .. })
        || !before.cluster.has_level(Level::SEVEN)
    {
        return Ok(());
    }
    let risk = |views: &Views, name: &str| unaccepted_lease(views, views.groups.get(name)?);
    for name in groups {
        if let Some((what, next)) = risk(after, name)
            && risk(before, name).is_none()
            // A node's settings may change although a group suffers. The cluster is then degraded.
            && before.groups.get(name) != after.groups.get(name)
        {
            return Err(refuse(code::REFUSED, format!("{name} {what}: {next}")));
        }
    }
    Ok(())
}
