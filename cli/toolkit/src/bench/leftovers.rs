//! Removes the keys and reservations that contenders have left.

use super::node::ContenderOptions;
use super::test_disk::CLUSTER;
use crate::common::exit::{Exit, Failure};
use crate::disk::aptpl::Aptpl;
use crate::disk::session::Session;
use quorum_protocol::arbitration::{ClusterTag, KeyParts};
use quorum_protocol::times::Profile;
use scsi::procedures::temporary_key::is_temporary;
use scsi::reservation::{Key, Verb};
use scsi::session::keys;

/// After a lost connection, the other host can change the keys between a read and their removal.
const ATTEMPTS: usize = 3;

/// What a benchmark's contenders can leave on the disk.
#[derive(Clone, Copy)]
pub enum Leftovers {
    /// Keys with this tag, and their reservation.
    Keys(ClusterTag),
    Spc2Reservation,
}

impl Leftovers {
    pub(super) fn of(options: &ContenderOptions) -> Result<Self, Failure> {
        if options.scsi2 {
            return Ok(Self::Spc2Reservation);
        }
        let profile = Profile::from_name(&options.profile).ok_or_else(|| {
            let message = format!("unknown profile {}", options.profile);
            Failure::usage(message, super::remote::SAME_VERSION)
        })?;
        let times = profile.times(options.mode());
        Ok(Self::Keys(ClusterTag::new(CLUSTER, &times)))
    }

    /// Removes them. The keys of other programs and clusters stay.
    pub fn remove(self, session: &mut Session) -> Result<(), Failure> {
        let Self::Keys(tag) = self else {
            return Ok(session.send(0, &Verb::LUN_RESET)?);
        };
        let is_ours = |key| KeyParts::decode(key).is_some_and(|parts| parts.cluster == tag);
        let mut result = remove_keys(session, &is_ours);
        // A failed attempt can leave the temporary key with which it preempts.
        let is_left = |key| is_ours(key) || is_temporary(key);
        for _ in 1..ATTEMPTS {
            result = result.or_else(|_| remove_keys(session, &is_left));
        }
        result
    }
}

fn remove_keys(session: &mut Session, matches: &dyn Fn(Key) -> bool) -> Result<(), Failure> {
    let aptpl = Aptpl::preserving_current(session)?.bit;
    match keys::remove_matching(session, aptpl, matches)?.first() {
        None => Ok(()),
        Some(key) => Err(Failure::new(
            Exit::Unknown,
            format!("the key {key} is still registered"),
            "remove it with `qctl disk pr clear`",
        )),
    }
}
