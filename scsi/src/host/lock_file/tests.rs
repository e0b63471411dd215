use super::Sharing::Exclusive;
use super::{Lease, describe_holders, take, try_take};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use test_support::KilledOnDrop;
use test_support::Scratch;

const NOBODY: u32 = 65534;
const PATIENCE: Duration = Duration::from_mins(1);

/// A lock file as version 0.1.4 left it.
struct OldLock {
    path: PathBuf,
    holder: Option<KilledOnDrop>,
    _dir: Scratch,
}

impl OldLock {
    fn new() -> Self {
        let dir = Scratch::dir();
        let path = dir.join("lock");
        fs::write(&path, "4711\n").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        Self {
            path,
            holder: None,
            _dir: dir,
        }
    }

    /// Creates one whose only locked descriptor belongs to a process of `nobody`.
    fn held_by_nobody(is_writable: bool) -> Option<Self> {
        if !nix::unistd::geteuid().is_root() {
            test_support::skip("it needs root");
            return None;
        }
        let mut old = Self::new();
        let file = File::options()
            .read(true)
            .write(is_writable)
            .open(&old.path)
            .unwrap();
        file.lock().unwrap();
        let mut holder = Command::new("sleep");
        holder.arg("600").uid(NOBODY).stdin(file);
        old.holder = Some(KilledOnDrop(holder.spawn().unwrap()));
        Some(old)
    }

    fn inode(&self) -> u64 {
        self.path.metadata().unwrap().ino()
    }

    fn assert_stays_held(&self) {
        let before = self.inode();
        assert!(try_take(&self.path, Exclusive).unwrap().is_none());
        assert_eq!(self.inode(), before);
    }
}

#[test]
fn a_free_file_of_an_earlier_release_becomes_private_and_keeps_its_inode() {
    let old = OldLock::new();
    let before = old.inode();
    let found = take(&old.path, Exclusive, PATIENCE)
        .unwrap()
        .metadata()
        .unwrap();
    assert_eq!((found.ino(), found.mode() & 0o777), (before, 0o600));
}

#[test]
fn a_strangers_lock_is_replaced_by_a_copy_that_excludes_others() {
    if let Some(old) = OldLock::held_by_nobody(false) {
        let held = take(&old.path, Exclusive, PATIENCE).unwrap();
        assert_eq!(std::io::read_to_string(&held).unwrap(), "4711\n");
        assert_eq!(held.metadata().unwrap().mode() & 0o777, 0o600);
        old.assert_stays_held();
    }
}

#[test]
fn an_orphan_that_inherited_the_lock_keeps_it_and_is_named() {
    if let Some(old) = OldLock::held_by_nobody(true) {
        old.assert_stays_held();
        let pid = old.holder.as_ref().unwrap().id();
        let text = describe_holders(&old.path);
        assert!(
            text.contains(&format!("process {pid} of user {NOBODY}")),
            "{text}"
        );
    }
}

#[test]
fn a_file_for_which_an_older_program_waits_is_not_replaced() {
    if let Some(old) = OldLock::held_by_nobody(false) {
        let _waiting = File::options().write(true).open(&old.path).unwrap();
        old.assert_stays_held();
    }
}

#[test]
fn a_read_only_lock_of_the_files_owner_is_respected() {
    let old = OldLock::new();
    let file = File::open(&old.path).unwrap();
    file.lock().unwrap();
    old.assert_stays_held();
}

#[test]
fn a_writer_breaks_a_lease_without_ending_its_holder() {
    use std::os::unix::fs::OpenOptionsExt;
    let old = OldLock::new();
    let file = File::open(&old.path).unwrap();
    // Until it calls exec, another test's child may have the descriptor that wrote the file.
    let lease = (0..100_000_000)
        .find_map(|_| Lease::take(&file).unwrap())
        .unwrap();
    assert!(lease.is_intact());
    let mut writer = File::options();
    writer.write(true).custom_flags(libc::O_NONBLOCK);
    writer.open(&old.path).unwrap_err();
    assert!(!lease.is_intact());
}
