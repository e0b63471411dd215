//! Reads the process tree and thread states from /proc.

use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{read, read_dir, read_to_string};
use std::path::Path;
use std::sync::OnceLock;

/// Returns the current descendants of `root`.
///
/// The cost depends only on the number of descendants, not on the host's other processes. When a
/// lease expires, many keepers call this at once, and the processes being frozen need CPU time too.
pub fn descendants(root: Pid) -> Vec<Pid> {
    let mut found = Vec::new();
    walk(root, |pid| found.push(pid));
    found
}

/// Visits each descendant of `root` before listing that descendant's children.
pub(super) fn walk(root: Pid, mut visit: impl FnMut(Pid)) {
    let host = (!kernel_lists_children()).then(ChildrenByParent::scan_processes);
    let children = |parent| match &host {
        Some(host) => host.children(parent),
        None => listed_children(parent),
    };
    let (mut seen, mut next) = (BTreeSet::from([root]), vec![root]);
    while let Some(parent) = next.pop() {
        for child in children(parent) {
            // A PID may have been reused in the meantime.
            if seen.insert(child) {
                visit(child);
                next.push(child);
            }
        }
    }
}

/// Returns the children of `parent`, including adopted orphans.
pub fn children(parent: Pid) -> Vec<Pid> {
    if kernel_lists_children() {
        listed_children(parent)
    } else {
        ChildrenByParent::scan_processes().children(parent)
    }
}

/// Returns whether the kernel lists a process's children. Most do (`CONFIG_PROC_CHILDREN`).
fn kernel_lists_children() -> bool {
    static KERNEL_LISTS_CHILDREN: OnceLock<bool> = OnceLock::new();
    *KERNEL_LISTS_CHILDREN.get_or_init(|| Path::new("/proc/thread-self/children").exists())
}

fn listed_children(parent: Pid) -> Vec<Pid> {
    let task = format!("/proc/{parent}/task");
    // Read the oldest thread last, because it inherits the children of any thread that exits.
    let threads: Vec<i32> = numeric_entries_in(&task).collect();
    let lists = threads
        .into_iter()
        .rev()
        .filter_map(|thread| read_to_string(format!("{task}/{thread}/children")).ok());
    let numbers = lists.flat_map(|list| {
        let numbers = list.split_whitespace().map(str::parse);
        numbers.flatten().collect::<Vec<i32>>()
    });
    let mut seen = BTreeSet::new();
    numbers
        .filter(|pid| seen.insert(*pid))
        .map(Pid::from_raw)
        .collect()
}

/// A snapshot of all processes by parent, for kernels that do not list children.
struct ChildrenByParent(BTreeMap<i32, Vec<Pid>>);

impl ChildrenByParent {
    fn scan_processes() -> Self {
        let mut children: BTreeMap<i32, Vec<Pid>> = BTreeMap::new();
        for pid in numeric_entries_in("/proc") {
            let stat = read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            if let Some(parent) = Stat::parse(&stat).map(|stat| stat.parent) {
                children.entry(parent).or_default().push(Pid::from_raw(pid));
            }
        }
        Self(children)
    }

    fn children(&self, parent: Pid) -> Vec<Pid> {
        self.0.get(&parent.as_raw()).cloned().unwrap_or_default()
    }
}

/// A process, as opposed to a later one with the same PID. An older process sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Process {
    /// When the process started, in clock ticks since boot.
    start_ticks: u64,
    pid: i32,
}

impl Process {
    /// Identifies the process that has this PID now.
    #[must_use]
    pub fn of(pid: Pid) -> Option<Self> {
        /// The index of `starttime` among the fields that follow the program's name.
        const FIELD_INDEX: usize = 19;
        let stat = read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let field = stat.rsplit_once(") ")?.1.split(' ').nth(FIELD_INDEX)?;
        Some(Self {
            start_ticks: field.parse().ok()?,
            pid: pid.as_raw(),
        })
    }

    /// Returns the PID, unless the process has been reaped.
    #[must_use]
    pub fn pid(self) -> Option<Pid> {
        let pid = Pid::from_raw(self.pid);
        (Self::of(pid) == Some(self)).then_some(pid)
    }
}

/// A thread's scheduler state, simplified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ThreadState {
    /// Running or runnable.
    Running,
    /// In interruptible sleep.
    Sleeping,
    /// Stopped by a signal.
    Stopped,
    /// Waiting in the kernel for a device. Signals are delivered only afterwards.
    Uninterruptible,
    /// Dead or a zombie.
    Exited,
}

/// Returns the state of each thread of a process, or nothing if the process is gone.
pub(super) fn thread_states(pid: Pid) -> Vec<ThreadState> {
    let task = format!("/proc/{pid}/task");
    numeric_entries_in(&task)
        .filter_map(|thread| {
            let stat = read_to_string(format!("{task}/{thread}/stat")).ok()?;
            Some(Stat::parse(&stat)?.state)
        })
        .collect()
}

fn numeric_entries_in(directory: &str) -> impl Iterator<Item = i32> {
    let entries = read_dir(directory).into_iter().flatten();
    entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}

/// A line of /proc/PID/stat: `PID (NAME) STATE PARENT …`; the name may hold anything.
#[derive(PartialEq, Eq, Debug)]
struct Stat {
    state: ThreadState,
    parent: i32,
}

impl Stat {
    fn parse(line: &str) -> Option<Self> {
        let (_, after_name) = line.rsplit_once(") ")?;
        let mut fields = after_name.split(' ');
        let state = match fields.next()? {
            "R" => ThreadState::Running,
            "T" | "t" => ThreadState::Stopped,
            "D" => ThreadState::Uninterruptible,
            "Z" | "X" | "x" => ThreadState::Exited,
            _ => ThreadState::Sleeping,
        };
        let parent = fields.next()?.parse().ok()?;
        Some(Self { state, parent })
    }
}

#[cfg(test)]
mod tests {
    use super::{ChildrenByParent, Stat, ThreadState, children, descendants, thread_states};
    use nix::unistd::{Pid, getppid};
    use std::process::Command;

    #[test]
    fn a_process_name_cannot_lie_about_the_parent() {
        let parent = |line| Stat::parse(line).map(|stat| stat.parent);
        assert_eq!(parent("12 (sh) S 7 12 12 0"), Some(7));
        assert_eq!(parent("12 (a) S 99 (b) R 8 1"), Some(8));
        assert_eq!(parent("12 (sh"), None);
    }

    #[test]
    fn this_process_is_a_running_descendant_of_its_parent() {
        assert!(descendants(getppid()).contains(&Pid::this()));
        assert!(thread_states(Pid::this()).contains(&ThreadState::Running));
    }

    #[test]
    fn listing_descendants_does_not_read_unrelated_processes() {
        let start = |command: &str| {
            let child = Command::new("sh").args(["-c", command]).spawn();
            child.unwrap()
        };
        let mut others: Vec<_> = (0..50).map(|_| start("exec sleep 1000")).collect();
        others.push(start("sleep 1000 & wait"));
        let root = Pid::from_raw(others[50].id().cast_signed());
        while descendants(root).is_empty() {
            std::thread::yield_now();
        }
        let reads = || {
            let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap();
            let reads = counts.lines().find_map(|line| line.strip_prefix("syscr: "));
            reads.unwrap().parse::<u32>().unwrap()
        };
        let before = reads();
        let found = descendants(root);
        let took = reads() - before;
        for mut other in others {
            other.kill().unwrap();
            other.wait().unwrap();
        }
        for left in &found {
            let _gone = nix::sys::signal::kill(*left, nix::sys::signal::Signal::SIGKILL);
        }
        assert_eq!(found.len(), 1);
        assert!(took < 50, "{took} reads");
    }

    #[test]
    fn both_methods_find_a_child_spawned_by_another_thread() {
        let start = || Command::new("sleep").arg("1000").spawn().unwrap();
        let mut child = std::thread::spawn(start).join().unwrap();
        let pid = Pid::from_raw(child.id().cast_signed());
        let found = [
            children(Pid::this()),
            ChildrenByParent::scan_processes().children(Pid::this()),
        ];
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(found.iter().all(|found| found.contains(&pid)), "{found:?}");
    }
}
