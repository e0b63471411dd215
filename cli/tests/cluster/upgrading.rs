//! Protocol levels and `cluster upgrade`. `tests/labs/mixed-lab` runs the same scenarios with a
//! released binary.

use crate::fixtures::upgrading::upgrade_from;
use quorum_core::level::Level;

#[test]
fn the_upgrade_from_level_4_needs_consent_and_restarts_no_group() {
    upgrade_from(Level::FOUR);
}
