//! The SELinux labels of restored files. A label belongs to a host's policy, so it does not travel.
//!
//! A restored file keeps the label of the local file that it replaces. A new one inherits from its
//! directory, unless the policy has another label for its path.

use quorum_host::pinned::{Pinned, split};
use quorum_host::process::children::{self, TOOL_TIMEOUT};
use rustix::fs::{XattrFlags, getxattr, lsetxattr};
use std::io;
use std::path::Path;
use std::process::Command;

const ATTRIBUTE: &str = "security.selinux";
const LABEL_BYTES_MAX: usize = 4096;

/// Labels the file `new`, which will be at `destination`, in place of `local`.
pub(super) fn label(new: &Path, local: Option<&Pinned>, destination: &Path) -> io::Result<()> {
    let (private_directory, name) = split(new)?;
    let file = Pinned::open_through_any_link(private_directory)?.child(name)?;
    let wanted = local.and_then(label_of).or_else(|| {
        let own = policy_label(destination, kind_of(&file)?)?;
        (policy_label(destination.parent()?, "dir").as_ref() != Some(&own)).then_some(own)
    });
    // A file system that is mounted with `context=` refuses even the label that it has.
    match wanted.filter(|wanted| label_of(&file).as_ref() != Some(wanted)) {
        Some(wanted) => Ok(lsetxattr(new, ATTRIBUTE, &wanted, XattrFlags::empty())?),
        None => Ok(()),
    }
}

fn label_of(file: &Pinned) -> Option<Vec<u8>> {
    let mut label = vec![0; LABEL_BYTES_MAX];
    let length = getxattr(file.path(), ATTRIBUTE, &mut label[..]).ok()?;
    label.truncate(length);
    Some(label)
}

fn kind_of(file: &Pinned) -> Option<&'static str> {
    let found = file.metadata().ok()?;
    Some(match (found.is_dir(), found.is_symlink()) {
        (true, _) => "dir",
        (_, true) => "lnk_file",
        _ => "file",
    })
}

/// Only asks the policy. `restorecon` would change files by name, in a user's directory.
fn policy_label(path: &Path, kind: &str) -> Option<Vec<u8>> {
    Path::new("/sys/fs/selinux/enforce").metadata().ok()?;
    let mut command = Command::new("matchpathcon");
    command.args(["-n", "-N", "-m", kind, "--"]).arg(path);
    let printed = children::run(&mut command, TOOL_TIMEOUT).ok()?;
    let label = printed.trim_ascii();
    label.contains(&b':').then(|| [label, b"\0"].concat())
}
