//! The guard hides what a command has on the host besides its processes, such as an address or a
//! systemd unit. The program describes that in a file, and knows how to hide it.

use super::table::{FileId, Table};
use super::wake;
use crate::host::now;
use crate::process::threads;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// Hides the resource that a file describes, and returns whether that worked. It may block.
pub type Silence = fn(&Path) -> bool;

/// Maximum number of attempts for one deadline, so that the guard of a dead program ends.
const ATTEMPTS_MAX: u32 = 100;

/// What an attempt needs.
pub(super) struct Silencer {
    pub(super) silence: Silence,
    pub(super) table: Table,
    pub(super) socket: UnixStream,
}

/// The progress of hiding one resource.
#[derive(Default)]
pub(super) struct Silencing {
    /// The deadline to which `attempts_left` belongs.
    deadline: Option<Duration>,
    attempts_left: u32,
    /// Each attempt has a thread, so that a slow resource delays no other.
    attempt: Option<JoinHandle<bool>>,
}

impl Silencing {
    /// Continues to hide the resource of row `index`, once for each `deadline`. Returns whether
    /// nothing is left to do.
    pub(super) fn advance(
        &mut self,
        silencer: &Arc<Silencer>,
        index: usize,
        file: &FileId,
        deadline: Duration,
    ) -> bool {
        let ended = self.attempt.take_if(|attempt| attempt.is_finished());
        if ended.is_some_and(|ended| ended.join().unwrap_or(false)) {
            self.attempts_left = 0;
        }
        if self.attempt.is_some() {
            return false;
        }
        if self.deadline.replace(deadline) != Some(deadline) {
            self.attempts_left = ATTEMPTS_MAX;
        }
        if self.attempts_left == 0 {
            return true;
        }
        self.attempts_left -= 1;
        let (shared, own) = (Arc::clone(silencer), file.clone());
        self.attempt = threads::spawn("silencing", move || shared.attempt(index, &own)).ok();
        if self.attempt.is_none() && silencer.attempt(index, file) {
            self.attempts_left = 0;
        }
        false
    }
}

impl Silencer {
    fn attempt(&self, index: usize, file: &FileId) -> bool {
        // The file is removed with the resource, and a later one belongs to another start.
        let Some(path) = file.find() else {
            return true;
        };
        let is_hidden = (self.silence)(path);
        let _row_exists = self.table.record_silence(index, now().elapsed_since_zero());
        wake(&self.socket);
        is_hidden
    }
}
