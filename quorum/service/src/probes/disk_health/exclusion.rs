//! Tests on a member that the owner's SCSI-2 reservation keeps it from reading.
//!
//! A read clears unit attentions, which a contender needs. So only a member probes, and only until
//! it has been refused once.

use crate::base::conditions::reported::quorum_disk::Symptom;
use crate::disks::Finder;
use quorum_arbiter::disk::exclusion::{Exclusion, ReadProbe};
use quorum_core::views::DiskPlace;
use std::time::Duration;

const READ_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct ExclusionTest {
    probe: Option<ReadProbe>,
    is_proven: bool,
    is_disproven: bool,
}

impl ExclusionTest {
    /// Sends one probe if another node should have reserved the disk, and returns the fault.
    pub(super) fn run(
        &mut self,
        finder: &Finder,
        place: &DiskPlace,
        expects_refusal: bool,
    ) -> Option<Symptom> {
        if self.is_proven || !expects_refusal {
            (self.probe, self.is_disproven) = (None, false);
            return None;
        }
        if self.probe.is_none() {
            self.probe = finder.open(place).ok().map(ReadProbe::new);
        }
        match self
            .probe
            .as_mut()
            .and_then(|probe| probe.probe(READ_TIMEOUT))
        {
            Some(Exclusion::Proven) => {
                *self = Self {
                    is_proven: true,
                    ..Self::default()
                }
            }
            Some(Exclusion::Disproven) => self.is_disproven = true,
            Some(Exclusion::Unproven(_)) => self.probe = None,
            None => {}
        }
        self.is_disproven.then_some(Symptom::NotExcluded)
    }
}
