//! The method names of version 0.1.2.

use super::forward::forward;
use crate::Instant;
use crate::arbitration::Arbitration;
use crate::tenancy::{DiskAccessRight, Tenancy, TermHistory};
use crate::times::{ClusterTimes, Measured, Times};
use std::time::Duration;

forward! {
    impl Arbitration {
        fn may_take(&mut self, now: Instant) = allow_contending;
        const fn is_reached(&mut self, is_reached: bool) = set_reachable;
        fn fed(&mut self, at: Instant) = record_client_alive;
    }
    impl Tenancy {
        const fn sees(&mut self, right: DiskAccessRight) = set_access_right;
        const fn past(&self) -> &TermHistory = term_history;
    }
    impl ClusterTimes {
        fn missed(&self) -> Duration = member_loss_timeout;
        fn old_proof(&self) -> Duration = suspect_proof_age;
        fn elsewhere(&self, span: Duration) -> Duration = with_drift_margin;
    }
    impl Times {
        fn longest_patience(&self) -> Duration = longest_backoff;
        fn on(&self, measured: &Measured) -> Self = with_measurements;
    }
}
