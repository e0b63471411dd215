//! An agent cannot hold back a write until its standbys have it, so a failover loses the newest
//! writes. An operator must accept that. A stored group keeps running, and is degraded until then.

use crate::kinds::{OCF, TypeFacts};
use crate::level::Level;
use crate::views::{Group, Resource, Views};

/// Returns a resource whose failover can lose writes, unless the group's settings accept that.
#[must_use]
pub fn unaccepted_async_loss<'a>(views: &Views, group: &'a Group) -> Option<&'a Resource> {
    // Older programs lack the setting.
    if group.accepts_async_loss || !views.cluster.has_level(Level::SEVEN) {
        return None;
    }
    let mut all = group.replicated();
    all.find(|one| TypeFacts::of(&one.kind).name == OCF.name)
}
