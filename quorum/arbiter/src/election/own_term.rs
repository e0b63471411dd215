//! What a node knows about its own lead. The log names a leader until its successor has claimed
//! it, and a node that is cut off from the disk never reads that claim.

use super::lock;
use std::sync::Mutex;

#[derive(Default)]
pub(super) struct OwnTerm(Mutex<Knowledge>);

#[derive(Default)]
enum Knowledge {
    /// An election that only reads may have the number of a node that leads in another process.
    #[default]
    NeverCampaigned,
    NeverLed,
    Led {
        fencing_number: u64,
        continues: Box<dyn Fn() -> bool + Send>,
    },
}

impl OwnTerm {
    pub(super) fn record_campaign(&self) {
        let mut known = lock(&self.0);
        if matches!(*known, Knowledge::NeverCampaigned) {
            *known = Knowledge::NeverLed;
        }
    }

    pub(super) fn record_lead(
        &self,
        fencing_number: u64,
        continues: impl Fn() -> bool + Send + 'static,
    ) {
        *lock(&self.0) = Knowledge::Led {
            fencing_number,
            continues: Box::new(continues),
        };
    }

    /// Returns whether this node is known not to lead in `term`, or in any term if that is `None`.
    pub(super) fn rules_out(&self, term: Option<u64>) -> bool {
        match &*lock(&self.0) {
            Knowledge::NeverCampaigned => false,
            Knowledge::NeverLed => true,
            Knowledge::Led {
                fencing_number,
                continues,
            } => term.is_some_and(|term| term != *fencing_number) || !continues(),
        }
    }
}
