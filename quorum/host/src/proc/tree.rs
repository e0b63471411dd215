//! Reads the tree of processes.

use super::{Stat, pids, read, threads};
use nix::unistd::Pid;
use std::collections::{BTreeMap, BTreeSet};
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
pub fn walk(root: Pid, mut visit: impl FnMut(Pid)) {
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
    // Read the oldest thread last, because it inherits the children of any thread that exits.
    let threads = threads(parent).into_iter().rev();
    let lists = threads.map(|thread| read(thread, "children"));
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
        for pid in pids() {
            if let Some(Stat { parent, .. }) = Stat::of(pid) {
                children
                    .entry(parent)
                    .or_default()
                    .push(Pid::from_raw(pid.cast_signed()));
            }
        }
        Self(children)
    }

    fn children(&self, parent: Pid) -> Vec<Pid> {
        self.0.get(&parent.as_raw()).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::{ChildrenByParent, children, descendants};
    use nix::unistd::{Pid, getppid};
    use std::process::Command;

    #[test]
    fn this_process_is_a_descendant_of_its_parent() {
        assert!(descendants(getppid()).contains(&Pid::this()));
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
