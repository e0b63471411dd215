//! Opens a log's storage: a file, a block device, or a unit accessed through user-space iSCSI.

use anyhow::{Context as _, Result};
use qlog::Storage;
use qlog::storage::FileStorage;
use quorum_arbiter::lun::Lun;
use scsi::disk::Options;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for each SCSI command. Generous, because emulated guests are slow.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Opens the storage. The initiator name comes from the environment, as it does in `qctl`.
pub(crate) fn open(log: &str, writes: bool) -> Result<Arc<dyn Storage>> {
    if !log.starts_with("iscsi:") {
        let storage = if writes {
            FileStorage::open_for_writing(log.as_ref())
        } else {
            FileStorage::open(log.as_ref())
        };
        return Ok(Arc::new(storage.context("open")?));
    }
    let initiator = std::env::var("QCTL_INITIATOR").context("QCTL_INITIATOR")?;
    let options = Options {
        bound: TIMEOUT,
        initiator: Some(&initiator),
        ..Options::default()
    };
    let mut disk = scsi::disk::open(log, &options)?;
    let device = disk.paths.remove(0).device.context("it has no blocks")?;
    let lun = Lun::open(device, TIMEOUT)?;
    Ok(if writes {
        Arc::new(lun.unfenced())
    } else {
        Arc::new(lun.reader())
    })
}
