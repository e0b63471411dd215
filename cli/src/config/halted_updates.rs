//! Keeps `config apply` from reporting success while instances run without the file's resources.

use crate::client::host::Host;
use qctl_toolkit::common::exit::{Exit, Failure};

/// Returns an error if the update of one of the named groups has halted.
pub(super) fn check(host: &Host, groups: &[String]) -> Result<(), Failure> {
    if groups.is_empty() {
        return Ok(());
    }
    let parents = crate::status::health::fetch(host)?.parents;
    let halted = groups.iter().find_map(|name| {
        let parent = parents.get(name)?;
        let instance = parent.halted_by.as_ref()?;
        let next =
            format!("correct the file, or fix the cause and run: qctl group start {instance}");
        Some(Failure::new(
            Exit::No,
            format!("{name} {}", parent.why),
            next,
        ))
    });
    halted.map_or(Ok(()), Err)
}
