//! A disk's reported write cache settings. They are informational only, because every durable write
//! is followed by SYNCHRONIZE CACHE.

use crate::disk::session::Session;
use schemars::JsonSchema;
use scsi::device::Data;
use scsi::wire::cdb::{Command, ModePages};
use scsi::wire::mode::{ModeData, ModeForm};
use scsi::wire::status::Status;
use serde::Serialize;

/// The Caching mode page (SBC-3).
const CACHING_MODE_PAGE: u8 = 0x08;

/// Number of attempts. The first may return a pending unit attention instead of the data.
const ATTEMPTS: usize = 2;

/// The cache settings. A field is `None` if the disk does not report it or the transport cannot
/// query it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub(super) struct Cache {
    /// WCE: a write may be acknowledged while it is only in a volatile cache.
    #[serde(rename = "write_cache")]
    is_on: Option<bool>,
    /// DPOFUA: the disk supports writes that bypass the cache. Some disks lose them anyway.
    #[serde(rename = "fua")]
    has_fua: Option<bool>,
}

impl Cache {
    pub(super) fn read(session: &mut Session) -> Self {
        let timeout = session.timeout();
        let Some(device) = &mut session.disk.paths[0].device else {
            return Self::default();
        };
        let command = Command::ModeSense6 {
            pages: ModePages {
                disable_block_descriptors: true,
                control: 0,
                page: CACHING_MODE_PAGE,
                subpage: 0,
            },
            allocation_length: u8::MAX,
        };
        let mode = (0..ATTEMPTS).find_map(|_| {
            let mut data = [0; u8::MAX as usize];
            let done = device.execute(&command.cdb(), Data::In(&mut data), timeout);
            let done = done.ok().filter(|done| done.status == Status::GOOD)?;
            ModeData::parse(ModeForm::Six, data.get(..done.transferred)?).ok()
        });
        mode.map_or_else(Self::default, |mode| Self {
            is_on: mode.caching.map(|page| page.write_cache_enabled),
            has_fua: Some(mode.dpo_fua),
        })
    }

    pub(super) fn describe(self) -> &'static str {
        match (self.is_on, self.has_fua) {
            (Some(true), Some(true)) => {
                "on, with FUA; qctl relies on neither, and flushes each durable write"
            }
            (Some(true), _) => "on, without FUA; each durable write is flushed",
            (Some(false), _) => "reported as off; each durable write is flushed anyway",
            (None, _) => "not reported; each durable write is flushed",
        }
    }
}
