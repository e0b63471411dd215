//! Agents for Pacemaker. Each is a link to `qctl`, so only one program is installed.
//!
//! * `/usr/sbin/fence_qctl` (`pacemaker fence`) fences a node from shared disks with persistent
//!   reservations.
//! * `/usr/lib/ocf/resource.d/qctl/QuorumDisk` (`pacemaker quorum-disk`) takes a disk for the node
//!   that runs the resource.
//! * `/etc/watchdog.d/fence_qctl_check` (`pacemaker check`) lets watchdog(8) reset a node that is
//!   fenced but still running.
//!
//! | file | purpose |
//! |---|---|
//! | [`parameters`] | the fence agent's parameters, from standard input or options |
//! | [`fence`] | the fence agent's actions on a disk, and their verification |
//! | [`note`] | records where this node was unfenced, so that it can detect being fenced |
//! | [`strangers`] | which nodes and keys are of this cluster |
//! | [`quorum_disk`] | the resource agent |
//! | [`metadata`] | the agents' XML metadata |

mod fence;
mod metadata;
mod note;
mod parameters;
mod quorum_disk;
mod strangers;

use crate::common::exit::{Exit, Failure};
use crate::common::{Context, Run};
use quorum_arbiter::host::confined_runtime_dir as runtime_dir;
use std::ffi::OsString;
use std::path::Path;

/// `qctl pacemaker`. `I` is the subcommand `import`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Pacemaker finds the agents under their own names, which are links to qctl:
  ln -s /usr/bin/qctl /usr/sbin/fence_qctl
  mkdir -p /usr/lib/ocf/resource.d/qctl
  ln -s /usr/bin/qctl /usr/lib/ocf/resource.d/qctl/QuorumDisk

Examples:
  pcs stonith create disks fence_qctl devices=/dev/disk/by-id/wwn-0x5000c5 \\
      nodes=a,b pcmk_host_list='a b' meta provides=unfencing
  fence_qctl --action status --plug b --devices /dev/disk/by-id/wwn-0x5000c5")]
pub(crate) struct Args<I: clap::Args> {
    #[command(subcommand)]
    verb: Verb<I>,
}

#[derive(clap::Subcommand, Debug)]
enum Verb<I: clap::Args> {
    /// Run the fence agent, with options or NAME=VALUE lines on standard input
    Fence(parameters::Args),
    /// Run the quorum disk resource agent, with parameters from the environment
    QuorumDisk(quorum_disk::Args),
    /// Check whether this node is fenced from a disk, as a watchdog(8) test
    Check(note::Args),
    /// Translate a CIB into a file for `qctl config apply`
    Import(I),
}

impl<I: clap::Args + Run> Args<I> {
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

/// Inserts the matching subcommand if the program was started through an agent's link.
pub fn expand_agent_link(mut arguments: Vec<OsString>) -> Vec<OsString> {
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

/// Returns the host name as uname(1) prints it, which is Pacemaker's default node name.
fn host_name() -> String {
    let name = nix::unistd::gethostname().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::expand_agent_link;
    use std::ffi::OsString;

    #[test]
    fn only_agent_links_expand_to_subcommands() {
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
            assert_eq!(expand_agent_link(words(link)), words(verb));
        }
    }
}
