//! Checks on a waiting host what its mount would need, so that a failover is not the first test.

use super::{Mount, Permit, choose_driver};
use crate::process::threads::lock;
use quorum_host::content;
use quorum_host::pinned::Pinned;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

/// Interval between two checks.
const INTERVAL: Duration = Duration::from_secs(5);

impl Mount {
    /// Starts a thread that calls `report` with each new obstacle, and with `None` when the last
    /// one is gone. It ends when the handle is dropped, and once the mount is made.
    pub fn rehearse(
        self,
        permit: Permit,
        report: impl Fn(Option<String>) + Send + 'static,
    ) -> SyncSender<()> {
        let (stop, stopped) = sync_channel(0);
        std::thread::spawn(move || {
            let (mut known, mut reported) = (None, None);
            loop {
                // No read may put old blocks into the cache of a mount that is beginning.
                let mounted_at = lock(&self.mounted_at);
                if mounted_at.is_some() {
                    return;
                }
                let obstacle = check(&self, &permit, &mut known).err();
                drop(mounted_at);
                if obstacle != reported {
                    reported.clone_from(&obstacle);
                    report(obstacle);
                }
                if stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        });
        stop
    }
}

/// What the device has shown. It is read only once, because a read blocks while multipath queues.
struct Known {
    content: Option<Vec<&'static str>>,
    protection: Result<(), String>,
}

fn check(mount: &Mount, permit: &Permit, known: &mut Option<Known>) -> Result<(), String> {
    let directory = Pinned::open(&mount.target).and_then(|it| it.subdirectory("."));
    directory.map_err(|error| format!("{}: {error}", mount.target.display()))?;
    let device = mount.source.metadata();
    device.map_err(|error| format!("{}: {error}", mount.source.display()))?;
    let found = known.get_or_insert_with(|| Known {
        // Another host's reservation may refuse the read, which says nothing about the mount.
        content: content::read(&mount.source).ok(),
        protection: permit.check(&mount.source),
    });
    found.protection.clone()?;
    let Some(content) = found.content.clone() else {
        return Ok(());
    };
    if content.is_empty() {
        // The owner may still create a file system.
        *known = None;
    }
    choose_driver(&content)?.require_repair_tool()
}
