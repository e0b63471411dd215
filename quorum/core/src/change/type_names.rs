//! Refuses a built-in type with a suffix, such as `filesystem:x`. A node would run it as that type,
//! while the cluster would apply none of the type's rules.
//!
//! Earlier versions accepted such resources. They may stay, and a backup may restore them.

use super::validator::{Validated, refuse};
use super::{Verb, code};
use crate::views::{Views, without_stray_suffix};

/// Checks the resources that a change adds to these groups.
pub(super) fn check_change<'a>(
    verb: &Verb,
    groups: impl IntoIterator<Item = &'a String>,
    before: &Views,
    after: &Views,
) -> Validated<()> {
    if !matches!(
        verb,
        Verb::CreateGroup { .. } | Verb::AddResource { .. } | Verb::Configure { .. }
    ) {
        return Ok(());
    }
    for group in groups
        .into_iter()
        .filter_map(|name| after.configured_group(name))
    {
        let old = before.configured_group(group.configured_name());
        for (name, resource) in &group.resources {
            let (kind, plain) = (&resource.kind, without_stray_suffix(&resource.kind));
            let known = old.and_then(|old| old.resources.get(name));
            if kind != plain && known.is_none_or(|known| known.kind != *kind) {
                let group = &group.name;
                let text = format!("{group}.{name} has the unknown type {kind}. Use {plain}");
                return Err(refuse(code::NO_SUCH, text));
            }
        }
    }
    Ok(())
}
