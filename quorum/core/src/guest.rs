//! The guest parameters that the cluster interprets, and what nodes report about guests.
//!
//! Invariants:
//! * a running guest restarts exactly when its [`boot_digest`] changes;
//! * only the node that has the assignment records a change of the running guest;
//! * the cluster does not start a guest while a reachable node reports [`Notice::Foreign`] for it,
//!   or while the log remembers such a report.

/// Items for this project's own crates. They may change in any release.
pub mod internal {
    pub use crate::foreign_guests::{
        Image, Origin, Process, Update, blocking_node, due_updates, foreign_images, is_adopting,
        is_departure_logged, missing_from, process_to_adopt, sighted_guests,
    };
}

use crate::fencing::FencingMethod;
use crate::kinds::TypeFacts;
use crate::wire;
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;

type Parameters = BTreeMap<String, String>;

/// The parameter added to guests created at protocol level 3 or later. Older guests keep the
/// storage rules under which they were created.
pub const STRICT: &str = "qctl-strict";
/// The parameter added to a guest whose group requires a watchdog or a power device. Such a guest
/// may use storage that cannot be reserved.
#[doc(hidden)]
pub const HOST_FENCED: &str = "qctl-host-fenced";
/// The parameter that preserves the boot digest of a guest whose parameters changed without a
/// restart.
pub(crate) const BOOT_DIGEST_PARAMETER: &str = "qctl-boot";
/// The parameter that names the node where libvirt managed the guest before the cluster took it
/// over.
pub const ORIGIN: &str = "origin";
/// The parameter that identifies the process of a running guest being adopted on [`ORIGIN`].
pub const ADOPT: &str = "adopt";
/// The parameter that names the images with the newest data, for the next boot.
pub const BOOT_FROM: &str = "boot_from";
/// The parameter that names the network for migrations.
pub const NETWORK: &str = "network";

/// The parameters that require protocol level 3. Changing them does not restart a guest.
pub(crate) const LEVEL_3_PARAMETERS: [&str; 7] = [
    ADOPT,
    "bandwidth",
    BOOT_FROM,
    NETWORK,
    "on_shutdown",
    ORIGIN,
    "tls",
];
/// Parameters that can change without restarting a guest, in addition to `LEVEL_3_PARAMETERS`.
const NO_RESTART_PARAMETERS: [&str; 5] = ["agent", "live", "migrate_s", "shared", "uri"];

fn digest_of(parameters: &Parameters, counts: impl Fn(&str) -> bool) -> String {
    let all = parameters.iter();
    let all = all.filter(|(name, _)| !name.starts_with("qctl-") && counts(name));
    format!(
        "{:08x}",
        crc32fast::hash(&wire::to_bytes(&all.collect::<Vec<_>>()))
    )
}

/// Returns a guest's parameters as they apply in a group with this configured fencing method.
#[doc(hidden)]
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

/// Returns a checksum of the stored parameters, excluding those that the cluster adds.
#[must_use]
pub fn digest(parameters: &Parameters) -> String {
    digest_of(parameters, |_| true)
}

/// Returns a checksum of the stored parameters that a guest boots with.
pub(crate) fn plain_boot_digest(parameters: &Parameters) -> String {
    digest_of(parameters, |name| {
        !LEVEL_3_PARAMETERS.contains(&name) && !NO_RESTART_PARAMETERS.contains(&name)
    })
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
    if crate::nfs::is_server(kind) {
        return !crate::nfs::differ_only_in_exports(before, after);
    }
    // The steps of a migration have types such as `vm:send`.
    let is_guest = TypeFacts::of_family(kind).is_guest();
    before != after && (!is_guest || boot_digest(before) != boot_digest(after))
}

/// A node's finding about a group's guest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
#[non_exhaustive]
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
