//! The method names of version 0.1.2.

use super::forward::forward;
use crate::arbiter::{Arbiter, Notices, QuorumLog, Settings, StartError};
#[cfg(feature = "cluster")]
use crate::host::node_files::Places;
use crate::lun::Lun;
use scsi::device::Companion;
use scsi::reservations::Reservations;

forward! {
    impl Arbiter {
        fn start_in_line(
            paths: Vec<Box<dyn Reservations>>,
            log: Box<dyn QuorumLog>,
            settings: Settings
        ) -> Result<Self, StartError> = start_registered_only;
        fn claimed(&self, incarnation: u64) = record_log_claim;
        fn handed_over(&self) = notify_handover;
        fn may_take(&self) = start_contending;
        fn is_reached(&self, is_reached: bool) = set_network_connected;
        fn hear_of_resets(&self, device: &str) -> std::io::Result<()> = watch_for_resets;
    }
    impl Notices {
        fn leave_out_rounds(&self) = skip_round_events;
    }
    impl Lun {
        fn accompany(&self, with: Companion) = attach_companion;
    }
}

#[cfg(feature = "cluster")]
forward! {
    impl Places {
        fn held(&self) -> std::path::PathBuf = maintenance_holds_dir;
    }
}
