//! Notices that DRBD keeps giving up its connection.
//!
//! DRBD retries a broken connection by itself. It gives up only over errors that a retry does not
//! cure: unrelated data, a volume that is too small, or an address that it cannot bind.

use quorum_core::copies::Lineage;

/// More attempts than this in a row are a fault.
const ATTEMPTS_MAX: u32 = 3;

/// The attempts to connect since the last one that succeeded.
#[derive(Default)]
pub(super) struct Attempts {
    count: u32,
    /// The generations of the primary that a standby has last tried to follow.
    primary: Option<Lineage>,
}

impl Attempts {
    pub(super) fn record(&mut self, primary: Option<&Lineage>) {
        self.count = self.count.saturating_add(1);
        self.primary = primary.cloned();
    }

    /// Returns the fault of the copy of `group` on `node`, whose generations are `own`.
    pub(super) fn fault(&self, group: &str, node: &str, own: Option<&Lineage>) -> Option<String> {
        let is_unrelated = own.zip(self.primary.as_ref()).is_some_and(|(own, theirs)| {
            own.starts
                .iter()
                .all(|(name, _)| theirs.reach(*name).is_none())
        });
        (self.count > ATTEMPTS_MAX).then(|| match is_unrelated {
            // DRBD remembers few generations, so an old backup looks like another mirror's volume.
            // Only the operator may give that data up.
            true => format!(
                "DRBD does not recognise its data; to overwrite it, run: \
                 qctl group refill {group} --on {node}"
            ),
            false => "DRBD keeps giving up its connection; see the kernel log".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{ATTEMPTS_MAX, Attempts, Lineage};

    fn generations(names: [u64; 2]) -> Lineage {
        Lineage::new(0, names.map(|name| (name, 0)).into(), 0)
    }

    #[test]
    fn a_refill_is_suggested_only_for_unrelated_data() {
        let (primary, mut attempts) = (generations([20, 30]), Attempts::default());
        let (stale, unrelated) = (generations([10, 20]), generations([8, 10]));
        for _ in 0..=ATTEMPTS_MAX {
            assert_eq!(attempts.fault("db", "a", Some(&unrelated)), None);
            attempts.record(Some(&primary));
        }
        let fault = |own| attempts.fault("db", "a", own).unwrap();
        assert!(fault(Some(&unrelated)).ends_with("qctl group refill db --on a"));
        assert!(fault(Some(&stale)).ends_with("see the kernel log"));
        assert!(fault(None).ends_with("see the kernel log"));
    }
}
