//! Detects a log that was replaced by an older one while this process ran.

use std::sync::atomic::{AtomicU64, Ordering};

/// The epoch of this attempt's last claim, or 0.
static LAST_CLAIMED: AtomicU64 = AtomicU64::new(0);

/// Returns the epoch of the last claim in this or an earlier attempt of `--again`, or 0.
pub(super) fn last_claimed() -> u64 {
    match LAST_CLAIMED.load(Ordering::Relaxed) {
        0 => super::again::known_epoch(),
        epoch => epoch,
    }
}

/// Records a claim of `epoch`. Returns a warning if the log has lost this process's last claim.
pub(super) fn record_claim(epoch: u64) -> Option<String> {
    let last = last_claimed();
    LAST_CLAIMED.store(epoch, Ordering::Relaxed);
    rollback_warning(last, epoch)
}

fn rollback_warning(last: u64, epoch: u64) -> Option<String> {
    (epoch <= last).then(|| {
        format!(
            "warning: the log was replaced by an older one: this process claimed epoch {last} \
             earlier, and has now claimed epoch {epoch}. QCTL_EPOCH may repeat, so other systems \
             cannot rely on it to refuse an old owner. Find out what restored or recreated the \
             log. If the command's data was restored too, stop qctl on all hosts and check that \
             data. Before you start qctl again, reset the epoch that other systems remember"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::rollback_warning;

    #[test]
    fn only_an_epoch_that_does_not_rise_is_reported() {
        assert_eq!(rollback_warning(0, 1), None);
        assert_eq!(rollback_warning(4, 5), None);
        assert!(rollback_warning(4, 4).is_some());
        let warning = rollback_warning(4, 2).unwrap();
        assert!(warning.contains("QCTL_EPOCH may repeat"), "{warning}");
    }
}
