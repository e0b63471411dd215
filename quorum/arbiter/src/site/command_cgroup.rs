//! Creates the cgroup in which a command runs.

use super::Site;
use super::command_record::CommandRecordFile;
use crate::host::now;
use crate::keeper::Cgroup;
use nix::unistd::Pid;
use std::fs::{File, read_to_string};
use std::sync::LazyLock;

/// The name of the command's cgroup. It includes a time, because a cgroup can outlive its process,
/// and a later process with the same ID must not share what the old record names.
static CGROUP_NAME: LazyLock<String> = LazyLock::new(|| {
    let since_boot = now().elapsed_since_zero();
    format!("qctl-command-{}-{}", Pid::this(), since_boot.as_nanos())
});

/// A command's cgroup, if this host allows one, and the record by which the next start finds it.
/// Keep this value for as long as the command runs.
pub struct CommandCgroup {
    /// The cgroup in which to start the command.
    pub cgroup: Option<Cgroup>,
    _record: Option<CommandRecordFile>,
    /// Notes for the user about what has failed.
    pub remarks: Vec<String>,
}

impl CommandCgroup {
    /// Creates and records the cgroup.
    pub fn prepare(site: &Site) -> Self {
        let mut remarks = Vec::new();
        let root = Cgroup::root().unwrap_or_else(|why| {
            remarks.push(format!("the command gets no cgroup: cannot read {why}"));
            None
        });
        let own = root.as_ref().and_then(own_cgroup);
        let cgroup = own.and_then(|own| enterable_child(&own, &CGROUP_NAME));
        let record = cgroup
            .as_ref()
            .map(|it| CommandRecordFile::create(site, it));
        let record = record.transpose().unwrap_or_else(|error| {
            remarks.push(format!(
                "cannot record the command's cgroup, so the next start cannot end it: {error}"
            ));
            None
        });
        Self {
            cgroup,
            _record: record,
            remarks,
        }
    }
}

/// Returns this process's cgroup. Below it, the command stays within its unit's limits.
fn own_cgroup(root: &Cgroup) -> Option<Cgroup> {
    let path = quorum_host::proc::cgroup("self")?;
    let own = Cgroup::at(root.directory().join(path));
    // In a container, the mount may show another part of the hierarchy.
    own.own_processes().contains(&Pid::this()).then_some(own)
}

/// Creates the child `name` of `own`, unless a process of `own` could not move there.
fn enterable_child(own: &Cgroup, name: &str) -> Option<Cgroup> {
    let child = own.child(name).ok()?;
    if can_move(own, &child) {
        return Some(child);
    }
    let _best_effort = child.remove();
    None
}

/// A child of a threaded cgroup is `domain invalid`, and accepts no process. A move also needs
/// write access to `cgroup.procs` of the common ancestor, which is the parent.
fn can_move(parent: &Cgroup, child: &Cgroup) -> bool {
    let kind = read_to_string(child.directory().join("cgroup.type"));
    let procs = parent.directory().join("cgroup.procs");
    kind.is_ok_and(|kind| kind.trim() == "domain")
        && File::options().write(true).open(procs).is_ok()
}

#[cfg(test)]
mod tests {
    use super::{Cgroup, can_move};
    use crate::test_dir::TestDir;
    use std::fs::{create_dir_all, remove_file, write};

    #[test]
    fn command_moves_only_to_a_domain_below_a_writable_parent() {
        let directory = TestDir::new("can-move");
        let top = directory.path().to_owned();
        let (parent, child) = (Cgroup::at(top.clone()), Cgroup::at(top.join("child")));
        let (procs, kind) = (top.join("cgroup.procs"), top.join("child/cgroup.type"));
        create_dir_all(child.directory()).unwrap();
        write(&procs, "").unwrap();
        write(&kind, "domain invalid\n").unwrap();
        assert!(!can_move(&parent, &child));
        write(&kind, "domain\n").unwrap();
        assert!(can_move(&parent, &child));
        remove_file(&procs).unwrap();
        assert!(!can_move(&parent, &child));
    }
}
