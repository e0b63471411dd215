//! Records the operator's consent to a quorum disk that forgets its reservation in a power loss.
//!
//! The consent names one disk, so arbiters keep enforcing APTPL on all others.

use super::code;
use super::validator::{Validated, Validator, refuse};
use crate::views::key;
use quorum_advice::{Step, advice};

/// Maximum length of a world-wide name, in bytes.
const WWID_BYTES_MAX: usize = 256;

impl Validator<'_> {
    pub(super) fn accept_no_aptpl(&self, wwid: &str) -> Validated {
        let cluster = &self.views().cluster;
        // An older program would never take such a disk, so it could not replace a dead owner.
        if wwid.is_empty() || wwid.len() > WWID_BYTES_MAX {
            let text = advice!(
                "the disk's world-wide name is not valid. {} shows it",
                Step::list_disks()
            );
            return Err(refuse(code::USAGE, text));
        }
        let mut disks = cluster.no_aptpl_disks.clone();
        let mut edit = self.edit();
        if disks.iter().all(|disk| disk != wwid) {
            disks.push(wwid.to_owned());
            edit.set(key(&["cluster", "no_aptpl_disks"]), disks);
        }
        Ok(edit.into_effects())
    }
}
