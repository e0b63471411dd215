//! Agents for Pacemaker: `qctl` under another name, so that one program is installed and the agents are links to it.
//!
//! | link | verb | what it is |
//! |---|---|---|
//! | `/usr/sbin/fence_qctl` | `pacemaker fence` | cuts a node off from shared disks, by persistent reservations |
//! | `/usr/lib/ocf/resource.d/qctl/QuorumDisk` | `pacemaker quorum-disk` | takes a disk where a resource is to run |
//! | `/etc/watchdog.d/fence_qctl_check` | `pacemaker check` | lets watchdog(8) reset a node that is cut off and alive |
//!
//! | file | what it is |
//! |---|---|
//! | [`parameters`] | what Pacemaker says, by standard input or as options |
//! | [`fence`] | what the fence agent does to one disk, and reads back |
//! | [`note`] | which disks this node was let onto: how one that is cut off knows it |
//! | [`quorum_disk`] | the resource agent |
//! | [`import`] | a CIB as a configuration file |
//! | [`metadata`] | what the agents say about themselves |

mod fence;
mod import;
mod metadata;
mod note;
mod parameters;
mod quorum_disk;

use crate::Context;
use crate::exit::{Exit, Failure};
use quorum::host::confined_runtime_dir as runtime_dir;
use std::ffi::OsString;
use std::path::Path;

/// `qctl pacemaker`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Pacemaker finds the agents under their own names, which are links to qctl:
  ln -s /usr/bin/qctl /usr/sbin/fence_qctl
  mkdir -p /usr/lib/ocf/resource.d/qctl
  ln -s /usr/bin/qctl /usr/lib/ocf/resource.d/qctl/QuorumDisk

Examples:
  pcs stonith create disks fence_qctl devices=/dev/disk/by-id/wwn-0x5000c5 \\
      pcmk_host_list='a b' meta provides=unfencing
  fence_qctl --action status --plug b --devices /dev/disk/by-id/wwn-0x5000c5")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Be the fence agent: options, or lines of NAME=VALUE on standard input
    Fence(parameters::Args),
    /// Be the resource agent of a quorum disk; its parameters are in the environment
    QuorumDisk(quorum_disk::Args),
    /// Be a test of watchdog(8): is this node cut off from a disk?
    Check(note::Args),
    /// Translate a CIB into a file for `qctl config apply`
    Import(import::Args),
}

impl Args {
    /// Runs the agent.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Fence(args) => fence::run(args, context),
            Verb::QuorumDisk(args) => args.run(context),
            Verb::Check(args) => args.run(context),
            Verb::Import(args) => args.run(context),
        }
    }
}

/// The verb that a link to this program stands for, in front of what it was given.
pub(crate) fn of_link(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let name = arguments.first().map(Path::new).and_then(Path::file_name);
    let verb = match name.and_then(|name| name.to_str()) {
        Some("fence_qctl") => "fence",
        Some("QuorumDisk") => "quorum-disk",
        Some("fence_qctl_check") => "check",
        Some(_) | None => return arguments,
    };
    arguments.splice(1..1, ["pacemaker".into(), verb.into()]);
    arguments
}

/// This node's name, as uname(1) prints it: what Pacemaker calls it unless it was told otherwise.
fn host_name() -> String {
    let name = nix::unistd::gethostname().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::of_link;
    use std::ffi::OsString;

    #[test]
    fn a_link_stands_for_its_verb_and_qctl_for_itself() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        for (link, verb) in [
            (
                "/usr/sbin/fence_qctl -o on",
                "/usr/sbin/fence_qctl pacemaker fence -o on",
            ),
            (
                "/x/QuorumDisk start",
                "/x/QuorumDisk pacemaker quorum-disk start",
            ),
            ("qctl disk list", "qctl disk list"),
        ] {
            assert_eq!(of_link(words(link)), words(verb));
        }
    }
}
