//! The guest parameters that the cluster interprets, and their checksums.

use crate::wire;
use std::collections::BTreeMap;

pub(crate) type Parameters = BTreeMap<String, String>;

/// The parameter added to guests created at protocol level 3 or later. Older guests keep the
/// storage rules under which they were created.
pub const STRICT: &str = "qctl-strict";
/// The parameter added to a guest whose group requires a watchdog or a power device. Such a guest
/// may use storage that cannot be reserved.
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

/// The parameters that can change without restarting a guest.
const NO_RESTART_PARAMETERS: [&str; 12] = [
    ADOPT,
    "agent",
    "bandwidth",
    BOOT_FROM,
    "live",
    "migrate_s",
    NETWORK,
    "on_shutdown",
    ORIGIN,
    "shared",
    "tls",
    "uri",
];

fn digest_of(parameters: &Parameters, counts: impl Fn(&str) -> bool) -> String {
    let all = parameters.iter();
    let all = all.filter(|(name, _)| !name.starts_with("qctl-") && counts(name));
    format!(
        "{:08x}",
        crc32fast::hash(&wire::to_bytes(&all.collect::<Vec<_>>()))
    )
}

/// Returns a checksum of the stored parameters, excluding those that the cluster adds.
#[must_use]
pub fn digest(parameters: &Parameters) -> String {
    digest_of(parameters, |_| true)
}

/// Returns a checksum of the stored parameters that a guest boots with.
pub(crate) fn plain_boot_digest(parameters: &Parameters) -> String {
    digest_of(parameters, |name| !NO_RESTART_PARAMETERS.contains(&name))
}
