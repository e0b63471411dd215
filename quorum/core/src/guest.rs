//! The guest parameters that the cluster interprets, and what nodes report about guests.
//!
//! Invariants:
//! * a running guest restarts exactly when its [`boot_digest`] changes;
//! * only the node that has the assignment records a change of the running guest;
//! * the cluster does not start a guest while a reachable node reports [`Notice::Foreign`] for it,
//!   or while the log remembers such a report.

pub(crate) use crate::views::guest_parameters::plain_boot_digest;
pub use crate::views::guest_parameters::{
    ADOPT, BOOT_FROM, HOST_FENCED, NETWORK, ORIGIN, STRICT, digest,
};

use crate::fencing::FencingMethod;
use crate::kinds::TypeFacts;
use crate::type_rules::TypeRules;
use crate::views::guest_parameters::{BOOT_DIGEST_PARAMETER, Parameters};
use minicbor::{Decode, Encode};

/// Returns a guest's parameters as they apply in a group with this configured fencing method.
#[must_use]
pub fn with_fencing_method(parameters: &Parameters, method: Option<FencingMethod>) -> Parameters {
    let mut parameters = parameters.clone();
    if method.is_some_and(FencingMethod::stops_hung_host) {
        parameters.insert(HOST_FENCED.to_owned(), "yes".to_owned());
    } else {
        parameters.remove(HOST_FENCED);
    }
    parameters
}

/// The value that changes when the guest has to restart. `given` are the parameters as
/// [`Resource::effective_parameters`](crate::views::Resource::effective_parameters) returns them.
#[must_use]
pub fn boot_digest(given: &Parameters) -> String {
    let kept = given.get(BOOT_DIGEST_PARAMETER).cloned();
    kept.unwrap_or_else(|| plain_boot_digest(given))
}

/// Whether a running resource of this type restarts when its given parameters change from `before`
/// to `after`.
#[must_use]
pub fn restarts(kind: &str, before: &Parameters, after: &Parameters) -> bool {
    if let Some(rules) = TypeRules::of(kind) {
        return (rules.restarts)(before, after);
    }
    // The steps of a migration have types such as `vm:send`.
    let is_guest = TypeFacts::of_family(kind).is_guest();
    before != after && (!is_guest || boot_digest(before) != boot_digest(after))
}

/// A node's finding about a group's guest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub enum Notice {
    /// The guest runs or is paused on this node, and the cluster has not started it.
    #[n(0)]
    Foreign,
    /// Data is at risk, so the cluster is not healthy.
    #[n(1)]
    Fault,
    /// A condition that the operator should know about.
    #[n(2)]
    Warning,
}

#[cfg(test)]
mod tests {
    use super::{Parameters, restarts};
    use crate::kinds::NFS;

    #[test]
    fn only_exports_change_without_a_restart() {
        let before = [("address", "10.0.0.51/24"), ("mounts", "/srv/f,/srv/g")];
        let before = Parameters::from(before.map(|(name, value)| (name.into(), value.into())));
        let with = |name: &str, value: &str| {
            let mut after = before.clone();
            after.insert(name.into(), value.into());
            after
        };
        let exported = with("export", "/srv/g:10.0.0.7");
        assert!(!restarts(NFS.name, &before, &exported));
        assert!(restarts("address", &before, &exported));
        assert!(restarts(NFS.name, &before, &with("threads", "4")));
    }
}
