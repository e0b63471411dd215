//! Allocates serial numbers for reservation keys. They are unique across restarts and crashes.
//!
//! ```text
//!   state_dir/serials+CLUSTER+NODE+WWID:   "next 4711 check 16772504\n"
//!   allocation:  lock ─► read ─► write NAME.new, fsync ─► rename ─► fsync directory ─► use
//! ```
//!
//! A state file holds the high-water mark. All lower serial numbers have been allocated, whether or
//! not they were used. `check` is the 24-bit complement of the high-water mark.
//!
//! Invariants:
//! * A block is used only after the mark above it is durable.
//! * A mark that is missing, damaged or cannot be saved is replaced by a random one from the OS,
//!   and this is reported.
//! * If this node has a registered serial above the mark, the mark was restored from a backup. The
//!   next block starts above that serial. If no whole block fits there, it starts at a random
//!   value, once per process.

use super::names::file_name;
use crate::host::random::random_u32;
use nix::fcntl::{Flock, FlockArg};
use quorum_host::files::{self, DEFAULT_MODE};
use quorum_protocol::arbitration::{ClusterTag, FIRST_CANARY_SERIAL, NodeNumber};
use scsi::host::files::create_dirs;
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The largest serial number that fits in the 24-bit field of a reservation key.
pub(super) const SERIAL_MAX: u32 = 0x00ff_ffff;

/// Number of serials per block: twice as many as the state machine keeps in reserve. There are
/// enough blocks for 130,000 starts.
const SERIALS_PER_BLOCK: u32 = 128;

/// An unusual condition during serial allocation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SerialNotice {
    /// No high-water mark was found, because this is the first start for the disk or the file was
    /// lost. Allocation starts at a random value.
    BegunAtRandom {
        /// The newly created mark file.
        path: PathBuf,
        /// The first serial.
        first: u32,
    },
    /// The high-water mark could not be read. Allocation restarts at a random value.
    Unreadable {
        /// The mark file.
        path: PathBuf,
        /// The reason for the failure.
        why: String,
        /// The first serial.
        first: u32,
    },
    /// The high-water mark could not be saved. Serials start at a random value and are tracked only
    /// in this process.
    NotSaved {
        /// The mark file.
        path: PathBuf,
        /// The reason for the failure.
        why: String,
        /// The first serial.
        first: u32,
    },
    /// One of this node's registered keys has a serial that has not been allocated yet. Either the
    /// high-water mark was restored from a backup, or two nodes have the same number.
    Behind {
        /// The serial that is registered.
        registered: u32,
        /// The high-water mark that was found.
        mark: u32,
    },
    /// The range is exhausted. Allocation restarts at a random value.
    WrappedAround {
        /// The first serial.
        first: u32,
    },
}

/// The serial allocator for one combination of cluster, node and disk.
#[derive(Debug)]
pub(super) struct Serials {
    dir: PathBuf,
    name: String,
    /// The end of the last block that this process allocated. Serves as the high-water mark if the
    /// state file cannot be saved.
    next_in_process: Option<u32>,
}

/// A block of serials: first and count.
pub(super) type Block = (u32, u32);

impl Serials {
    pub(super) fn new(dir: &Path, cluster: ClusterTag, node: NodeNumber, wwid: &str) -> Self {
        let cluster = cluster.to_string();
        let name = file_name("serials", &[&cluster, &node.0.to_string(), wwid]);
        Self {
            dir: dir.to_owned(),
            name,
            next_in_process: None,
        }
    }

    /// Allocates an unused block above `registered`, which is this node's highest serial on the
    /// disk.
    ///
    /// # Errors
    /// Fails only if the OS cannot provide random numbers.
    pub(super) fn allocate_block(
        &mut self,
        registered: Option<u32>,
    ) -> io::Result<(Block, Vec<SerialNotice>)> {
        let mut notices = Vec::new();
        match self.allocate_saved_block(registered, &mut notices) {
            Ok(block) => Ok((block, notices)),
            Err(SaveError::Random(error)) => Err(error),
            Err(SaveError::File(error)) => {
                let first = match self.next_in_process {
                    Some(next) if next + SERIALS_PER_BLOCK <= FIRST_CANARY_SERIAL => next,
                    Some(_) | None => random_serial().map_err(SaveError::into_io)?,
                };
                // Without a high-water mark, the registered serial is the only record of earlier
                // use.
                let first = block_start_above(first, registered).unwrap_or(first);
                notices.push(SerialNotice::NotSaved {
                    path: self.path(),
                    why: error.to_string(),
                    first,
                });
                Ok((self.issue_block(first), notices))
            }
        }
    }

    fn allocate_saved_block(
        &mut self,
        registered: Option<u32>,
        notices: &mut Vec<SerialNotice>,
    ) -> Result<Block, SaveError> {
        create_dirs(&self.dir)?;
        // Two arbiters of one node on different nexuses share the high-water mark, so they must
        // take turns.
        let _turn = self.lock()?;
        let mut first = self.read_mark(notices)?;
        if let Some(next) = self.next_in_process {
            first = first.max(next);
        }
        // After this process has wrapped around, it keeps allocating low serial numbers. It does so
        // even if the disk has a registered key with a serial number at the end of the range.
        let is_above = |next: u32| registered.is_some_and(|registered| registered >= next);
        if let (Some(registered), true) = (registered, is_above(first)) {
            match block_start_above(first, Some(registered)) {
                Some(next) => {
                    let mark = first;
                    notices.push(SerialNotice::Behind { registered, mark });
                    first = next;
                }
                None if self.next_in_process.is_some() => {}
                None => first = SERIAL_MAX,
            }
        }
        if first + SERIALS_PER_BLOCK > FIRST_CANARY_SERIAL {
            first = random_serial()?;
            notices.push(SerialNotice::WrappedAround { first });
        }
        self.save(first + SERIALS_PER_BLOCK)?;
        Ok(self.issue_block(first))
    }

    /// Reads the high-water mark from the file, falling back to a random value.
    fn read_mark(&self, notices: &mut Vec<SerialNotice>) -> Result<u32, SaveError> {
        let path = self.path();
        let mut text = String::new();
        let read = File::open(&path).and_then(|file| file.take(256).read_to_string(&mut text));
        match read {
            Ok(_) => match parse_mark(&text) {
                Some(mark) => Ok(mark),
                None => {
                    let first = random_serial()?;
                    let why = format!("invalid content {:?}", text.trim_end());
                    notices.push(SerialNotice::Unreadable { path, why, first });
                    Ok(first)
                }
            },
            Err(error) => {
                let first = random_serial()?;
                notices.push(if error.kind() == io::ErrorKind::NotFound {
                    SerialNotice::BegunAtRandom { path, first }
                } else {
                    let why = error.to_string();
                    SerialNotice::Unreadable { path, why, first }
                });
                Ok(first)
            }
        }
    }

    fn save(&self, mark: u32) -> Result<(), SaveError> {
        files::replace(&self.path(), DEFAULT_MODE, mark_text(mark).as_bytes())?;
        Ok(())
    }

    fn issue_block(&mut self, first: u32) -> Block {
        assert!(
            (1..=SERIAL_MAX - SERIALS_PER_BLOCK).contains(&first),
            "the block fits into 24 bits"
        );
        self.next_in_process = Some(first + SERIALS_PER_BLOCK);
        (first, SERIALS_PER_BLOCK)
    }

    fn lock(&self) -> io::Result<Flock<File>> {
        let path = self.dir.join(format!("{}.lock", self.name));
        let file = lock_file::take(&path, Sharing::Exclusive, LOCK_TIMEOUT)?;
        // `Flock` unlocks explicitly, so a forked child does not keep the lock.
        Flock::lock(file, FlockArg::LockExclusive).map_err(|(_, errno)| errno.into())
    }

    fn path(&self) -> PathBuf {
        self.dir.join(&self.name)
    }
}

/// How long to wait for another arbiter to save the high-water mark.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// An error from saving the high-water mark. If random numbers are unavailable, there is no
/// fallback.
enum SaveError {
    File(io::Error),
    Random(io::Error),
}

impl From<io::Error> for SaveError {
    fn from(error: io::Error) -> Self {
        Self::File(error)
    }
}

impl SaveError {
    fn into_io(self) -> io::Error {
        match self {
            Self::File(error) | Self::Random(error) => error,
        }
    }
}

/// Returns the start of the next block: `first` or the serial number after `registered`, whichever
/// is greater. Returns `None` if a whole block does not fit there.
fn block_start_above(first: u32, registered: Option<u32>) -> Option<u32> {
    let wanted = registered.map_or(first, |registered| first.max(registered + 1));
    (wanted + SERIALS_PER_BLOCK <= FIRST_CANARY_SERIAL).then_some(wanted)
}

fn mark_text(mark: u32) -> String {
    format!("next {mark} check {}\n", !mark & SERIAL_MAX)
}

fn parse_mark(text: &str) -> Option<u32> {
    let mut words = text.split_ascii_whitespace();
    let (Some("next"), Some(mark), Some("check"), Some(_), None) = (
        words.next(),
        words.next(),
        words.next(),
        words.next(),
        words.next(),
    ) else {
        return None;
    };
    let mark: u32 = mark.parse().ok()?;
    ((1..=SERIAL_MAX).contains(&mark) && mark_text(mark) == text).then_some(mark)
}

/// Returns a random serial with room above it.
fn random_serial() -> Result<u32, SaveError> {
    let random = random_u32().map_err(SaveError::Random)?;
    // Use the lower half, so that millions of serials remain before the range wraps.
    Ok(1 + random % (SERIAL_MAX / 2))
}

#[cfg(test)]
mod tests {
    use super::{SERIAL_MAX, SERIALS_PER_BLOCK, SerialNotice, Serials, mark_text, parse_mark};
    use crate::test_dir::TestDir;
    use quorum_protocol::arbitration::{ClusterTag, NodeNumber};

    fn serials_in(dir: &TestDir) -> Serials {
        Serials::new(
            dir.path(),
            ClusterTag::from_bits(0xab),
            NodeNumber(3),
            "naa.1",
        )
    }

    #[test]
    fn allocation_resumes_after_the_previous_process() {
        let dir = TestDir::new("serials");
        let ((first, count), notices) = serials_in(&dir).allocate_block(None).unwrap();
        assert!(matches!(notices[..], [SerialNotice::BegunAtRandom { .. }]));
        let mut second_process = serials_in(&dir);
        let (second, notices) = second_process.allocate_block(None).unwrap();
        assert_eq!(
            (second, notices),
            ((first + count, SERIALS_PER_BLOCK), Vec::new())
        );
        assert_eq!(
            second_process.allocate_block(None).unwrap().0.0,
            first + 2 * count
        );
    }

    #[test]
    fn a_damaged_mark_is_replaced_by_a_random_one_and_reported() {
        let dir = TestDir::new("damaged");
        let mut serials = serials_in(&dir);
        serials.allocate_block(None).unwrap();
        std::fs::write(serials.path(), "next 5 check 6\n").unwrap();
        let (_, notices) = serials_in(&dir).allocate_block(None).unwrap();
        assert!(matches!(notices[..], [SerialNotice::Unreadable { .. }]));
        let (_, notices) = serials_in(&dir).allocate_block(None).unwrap();
        assert_eq!(notices, Vec::new(), "it is whole again");
    }

    #[test]
    fn a_mark_restored_from_a_backup_is_noticed_by_a_registered_serial() {
        let dir = TestDir::new("restored");
        let serials = serials_in(&dir);
        std::fs::write(serials.path(), mark_text(100)).unwrap();
        let (block, notices) = serials_in(&dir).allocate_block(Some(300)).unwrap();
        assert_eq!(block, (301, SERIALS_PER_BLOCK));
        let (registered, mark) = (300, 100);
        assert_eq!(notices, [SerialNotice::Behind { registered, mark }]);
        assert_eq!(serials_in(&dir).allocate_block(Some(300)).unwrap().1, []);
    }

    #[test]
    fn the_last_serial_registered_wraps_around_instead_of_overflowing() {
        let dir = TestDir::new("wrap");
        let serials = serials_in(&dir);
        std::fs::write(serials.path(), mark_text(SERIAL_MAX)).unwrap();
        let ((first, _), notices) = serials_in(&dir).allocate_block(Some(SERIAL_MAX)).unwrap();
        assert!(first + SERIALS_PER_BLOCK <= SERIAL_MAX);
        assert!(!notices.is_empty());
    }

    #[test]
    fn serial_at_the_end_of_the_range_never_repeats_a_block() {
        let dir = TestDir::new("end");
        std::fs::write(serials_in(&dir).path(), mark_text(100)).unwrap();
        // The registration may be foreign and never go away, so each process picks a random start
        // once.
        for registered in [SERIAL_MAX, SERIAL_MAX - SERIALS_PER_BLOCK + 1] {
            let mut process = serials_in(&dir);
            let ((first, count), notices) = process.allocate_block(Some(registered)).unwrap();
            assert_eq!(notices, [SerialNotice::WrappedAround { first }]);
            let ((second, _), notices) = process.allocate_block(Some(registered)).unwrap();
            assert_eq!((second, notices), (first + count, Vec::new()));
        }
    }

    #[test]
    fn without_a_place_to_save_serials_are_random_and_still_never_repeated() {
        let dir = TestDir::new("nowhere");
        let file = dir.path().join("file");
        std::fs::write(&file, "").unwrap();
        let mut serials = Serials::new(&file, ClusterTag::from_bits(1), NodeNumber(1), "naa.1");
        let ((first, count), notices) = serials.allocate_block(None).unwrap();
        assert!(matches!(notices[..], [SerialNotice::NotSaved { .. }]));
        assert_eq!(serials.allocate_block(None).unwrap().0.0, first + count);
    }

    #[test]
    fn a_mark_is_refused_unless_every_byte_is_right() {
        assert_eq!(parse_mark(&mark_text(77)), Some(77));
        for damaged in [
            "",
            "next 77",
            "next 78 check 16777138\n",
            "next 0 check 16777215\n",
            "next 77 check 16777138",
            "next 77 check 16777138\nnext",
            "next 99999999999 check 1\n",
        ] {
            assert_eq!(parse_mark(damaged), None, "{damaged:?}");
        }
    }
}
