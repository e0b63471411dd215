//! Reads what `/proc` says about processes, memory and the kernel.
//!
//! A process chooses its own name, and the kernel may cut it inside a character. All files are
//! therefore decoded lossily, so that such a process never counts as gone. The crate `procfs` fails
//! on its `status`, and would slow the toolkit's first build.
//!
//! A `process` is a PID, `"self"`, or a thread as [`threads`] returns it.

mod tree;

pub use tree::{children, descendants, walk};

use std::fmt::Display;
use std::fs;

/// Returns the IDs of all processes, in ascending order.
#[must_use]
pub fn pids() -> Vec<u32> {
    let mut pids = Vec::from_iter(numbers_in("/proc"));
    pids.sort_unstable();
    pids
}

/// Returns the threads of a process, the oldest first.
pub fn threads(process: impl Display) -> Vec<String> {
    let threads = numbers_in(&format!("/proc/{process}/task"));
    Vec::from_iter(threads.map(|thread| format!("{process}/task/{thread}")))
}

/// Returns a file of a process, which is empty if the process is gone.
pub fn read(process: impl Display, file: &str) -> String {
    text(&format!("/proc/{process}/{file}"))
}

/// Returns the words of `cmdline` or `environ`.
pub fn words(process: impl Display, file: &str) -> Vec<String> {
    Vec::from_iter(
        read(process, file)
            .split_terminator('\0')
            .map(str::to_owned),
    )
}

/// Formats a process as `4711 (sleep)`.
pub fn describe_process(pid: impl Display) -> String {
    format!("{pid} ({})", read(&pid, "comm").trim())
}

/// Returns the path of a process's cgroup below the root of cgroup2.
pub fn cgroup(process: impl Display) -> Option<String> {
    let places = read(process, "cgroup");
    let path = places.lines().find_map(|line| line.strip_prefix("0::/"));
    path.map(str::to_owned)
}

/// Returns a size in `meminfo`, such as `MemTotal`, in bytes.
#[must_use]
pub fn memory_bytes(name: &str) -> Option<u64> {
    Fields(text("/proc/meminfo")).bytes(name)
}

/// Returns the running kernel's version, as `uname -r` does.
#[must_use]
pub fn kernel_release() -> String {
    text("/proc/sys/kernel/osrelease").trim().to_owned()
}

/// The lines `NAME: VALUE` of a file.
#[derive(Debug)]
pub struct Fields(String);

impl Fields {
    /// Reads a process's `status`.
    pub fn status(process: impl Display) -> Self {
        Self(read(process, "status"))
    }

    /// Returns a size, such as `VmRSS`, in bytes.
    #[must_use]
    pub fn bytes(&self, name: &str) -> Option<u64> {
        let kib: u64 = self.get(name)?.strip_suffix(" kB")?.parse().ok()?;
        kib.checked_mul(1024)
    }

    /// Returns a set of bits, such as `CapEff`. In a set of signals, bit 0 is signal 1.
    #[must_use]
    pub fn mask(&self, name: &str) -> Option<u128> {
        u128::from_str_radix(self.get(name)?, 16).ok()
    }

    /// Returns whether a signal is pending for the thread or for its whole process.
    #[must_use]
    pub fn is_pending(&self, signal: i32) -> bool {
        let [own, shared] = ["SigPnd", "ShdPnd"].map(|name| self.mask(name).unwrap_or(0));
        (1..=128).contains(&signal) && (own | shared) >> (signal - 1) & 1 == 1
    }

    fn get(&self, name: &str) -> Option<&str> {
        let mut lines = self.0.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.map(str::trim)
    }
}

/// The fields that we need of the file `stat`.
#[derive(Debug)]
pub struct Stat {
    /// The scheduler's state: `R`, `S`, `D`, `T` and so on.
    pub state: char,
    /// The parent's PID.
    pub parent: i32,
    /// When the process started, in clock ticks since boot.
    pub start_ticks: u64,
    /// The addresses at which its arguments begin and end.
    pub arguments: Option<(u64, u64)>,
}

impl Stat {
    /// Returns `None` if the process is gone.
    pub fn of(process: impl Display) -> Option<Self> {
        Self::parse(&read(process, "stat"))
    }

    /// Returns those of all threads of a process.
    pub fn of_threads(process: impl Display) -> impl Iterator<Item = Self> {
        threads(process).into_iter().filter_map(Self::of)
    }

    /// Parses `PID (NAME) STATE PARENT …`, where the name may contain anything.
    fn parse(line: &str) -> Option<Self> {
        let fields = Vec::from_iter(line.rsplit_once(") ")?.1.split(' '));
        // The fields are numbered as in proc_pid_stat(5).
        let field = |number: usize| fields.get(number - 3);
        let address = |number| field(number)?.parse().ok();
        Some(Self {
            state: field(3)?.parse().ok()?,
            parent: field(4)?.parse().ok()?,
            start_ticks: field(22)?.parse().ok()?,
            arguments: address(48).zip(address(49)),
        })
    }
}

fn text(path: &str) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

fn numbers_in(directory: &str) -> impl Iterator<Item = u32> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::{Fields, Stat};

    #[test]
    fn no_name_hides_a_thread_or_lies_about_its_parent() {
        let check = || {
            nix::sys::prctl::set_name(c"a) S 99 (caf\xc3").unwrap();
            let stat = Stat::of("thread-self").unwrap();
            assert_eq!(stat.state, 'R');
            assert_eq!(stat.parent, nix::unistd::getppid().as_raw());
            assert!(Fields::status("thread-self").bytes("VmRSS") > Some(0));
        };
        std::thread::spawn(check).join().unwrap();
    }

    #[test]
    fn pending_signal_is_found_in_thread_and_shared_masks() {
        let status = Fields("SigPnd:\t04\nShdPnd:\t4000\nSigBlk:\tffff\n".into());
        let pending = (0..200).filter(|signal| status.is_pending(*signal));
        assert_eq!(Vec::from_iter(pending), [3, 15]);
    }
}
