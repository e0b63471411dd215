//! Safety checks that prevent irreversible accidents. The checks apply even if the operator
//! confirms the command on the command line.

use scsi::disk::Disk;
use scsi::reservation::Key;

/// Returns an error message for each way in which this host uses the disk. Any use rules out a
/// reset, a clear, a preempt or an arbitration.
pub(crate) fn in_use_refusals(disk: &Disk) -> Vec<String> {
    disk.usages
        .iter()
        .map(|usage| format!("this disk is in use on this host: {usage}"))
        .collect()
}

/// Returns an error message if `victim` is this host's own key. Preempting that key requires
/// `--own-key`.
pub(crate) fn own_key_refusal(victim: Key, key: Key) -> Option<String> {
    (victim == key).then(|| {
        format!(
            "{victim} is this host's own key: preempting it would remove every path of this host \
             that shares it"
        )
    })
}
