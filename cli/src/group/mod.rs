//! `qctl group`: manages the groups that the cluster keeps running.

pub(crate) mod definition;
pub(crate) mod guest;
mod mirrors;
mod parts;
mod reload;
mod scripts;
mod set;

use crate::client::change::{Change, Outcome};
use crate::client::host::Host;
use crate::client::settings::normalize;
use crate::status;
use crate::status::copies::{self, GroupCopies, WithCopies};
use parts::Parts;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use quorum_api::requests::{
    AdoptGuest, CreateGroup, DeleteGroup, ForgetDisk, HoldGroup, MoveDisplacing, MoveGroup,
    RefillCopy, ReleaseGroup, RenameGroup, RestartGroup, RestoreGroup, Settings, StartGroup,
    StartGroupFrom, StopGroup, StopWithDependents, UnholdGroup,
};
use quorum_core::fencing::FencingMethod;
use quorum_core::views::{FieldWriter, configured_name, fields_of};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, Write};

/// `qctl group`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl group create web -- /usr/local/bin/web --port 80
  qctl group create web --address 10.0.0.50/24 --disk quorum:/srv/web \\
      --format ext4 --service nginx
  qctl group create shop --service shop --check http://localhost:8080/health
  qctl group create db --prefer a,b --failback 22:00-05:00 -- /usr/local/bin/db
  qctl group create job --user app --env-file /etc/job.env -- /usr/local/bin/job
  qctl group create mail --vm mail.xml --prefer a,b
      a virtual machine, which moves while it runs
  qctl group create proxy --instances all --service haproxy
      one instance on every node: proxy@a, proxy@b
  qctl group move web b
      moves it once; no placement rule remains
  qctl group stop web
      it stays stopped across failovers and power cuts")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Create a group and start it
    #[command(after_help = "\
Examples:
  qctl group create job -- /usr/local/bin/job --port 80
      runs a command on one node, and on another if that node fails
  qctl group create web --address 10.0.0.50/24 --disk /dev/vg/web:/srv/web \\
      --service nginx
      an address, a file system and a systemd unit that move together
  qctl group create shop --service shop --check http://localhost:8080/health
  qctl group create db --prefer a,b --service mariadb --dry-run
      prints what would happen, and changes nothing")]
    Create(Box<Create>),
    /// List all groups
    #[command(after_help = "\
Examples:
  qctl group list
  qctl group list --json")]
    List(Host),
    /// Show one group with its resources and settings
    #[command(after_help = "\
Examples:
  qctl group show web")]
    Show(One),
    /// Start a group and clear its failures
    #[command(after_help = "\
Examples:
  qctl group start web
      also tries a failed group again
  qctl group start web --wait 5m")]
    Start(Start),
    /// Stop a group until it is started again
    #[command(after_help = "\
Examples:
  qctl group stop web --reason 'new certificate'
  qctl group stop db --all
      first stops the groups that need db")]
    Stop(Stop),
    /// Stop a group and start it on the same node; instances restart one at a time
    #[command(after_help = "\
Examples:
  qctl group restart web")]
    Restart(Named),
    /// Make a group's services reread their configuration, without a restart
    Reload(reload::Reload),
    /// Move a group to another node, once
    #[command(after_help = "\
Examples:
  qctl group move web b
  qctl group move web
      the cluster chooses the node
  qctl group move web b --dry-run
      prints which groups would stop and start")]
    Move(Move),
    /// Start a stopped replicated group from a backup that you have restored over one copy
    Restore(OnCopy),
    /// Discard a standby of a replicated group, and rebuild it from the primary
    Refill(OnCopy),
    /// Let a group start without a data disk that is gone for good or was replaced
    ForgetDisk(LostDisk),
    /// Change a group's settings
    Set(set::Set),
    /// Rename a stopped group, and update the groups and tokens that refer to it
    Rename(Rename),
    /// Replace the definition of a group's virtual machine, and restart it
    Define(definition::Define),
    /// Print the definition of a group's virtual machine
    Definition(One),
    /// Stop managing a group: it is not checked, restarted or moved
    #[command(after_help = "\
Examples:
  qctl group hold db --reason 'schema change'
  qctl group unhold db")]
    Hold(Named),
    /// Manage a held group again
    #[command(after_help = "\
Examples:
  qctl group unhold db")]
    Unhold(Named),
    /// Stop a group and delete it; its systemd units stay stopped and disabled
    #[command(after_help = "\
Examples:
  qctl group delete web --yes")]
    Delete(Delete),
    /// Confirm that an unreachable node no longer runs any part of a group
    Release(Release),
    /// Take over a guest that was started or migrated by hand, where it runs
    Adopt(Adopt),
}

#[derive(clap::Args, Debug)]
struct Create {
    /// The group's name
    group: String,
    /// What the group is for, in one line
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Run on several nodes at once: all, or a number
    #[arg(long, value_name = "COUNT")]
    instances: Option<String>,
    /// With --instances all: whether a paused node stops its instance (default: stop)
    #[arg(long, value_name = "WHAT", value_parser = ["stop", "keep"], requires = "instances")]
    drain: Option<String>,
    /// The preferred nodes or labels, best first
    #[arg(long, value_name = "NODES")]
    prefer: Option<String>,
    /// The only nodes that may run the group, by name or by a label such as rack:r1
    #[arg(long, value_name = "NODES")]
    only: Option<String>,
    /// Keep instances and --apart-from groups on nodes that differ in this label, such as rack
    #[arg(long, value_name = "KEY")]
    spread: Option<String>,
    /// Leave a node that loses the references of these networks, if another node reaches them
    #[arg(long, value_name = "NETWORKS")]
    reaches: Option<String>,
    /// When the group returns to its preferred node: never, always, or hours such as 22:00-05:00 or
    /// "Sat 22-5"
    #[arg(long, value_name = "WHEN")]
    failback: Option<String>,
    /// Groups that start before this group
    #[arg(long, value_name = "GROUPS")]
    after: Option<String>,
    /// Groups that must be online, on any node, before this group starts
    #[arg(long, value_name = "GROUPS")]
    needs: Option<String>,
    /// Groups with --instances all that must be online on this group's node
    #[arg(long, value_name = "GROUPS")]
    needs_here: Option<String>,
    /// Like --needs, and restart this group after one of them has moved or restarted
    #[arg(long, value_name = "GROUPS")]
    restart_with: Option<String>,
    /// From -1000 to 1000; if no node has room, groups with a lower priority stop (default: 0)
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    priority: Option<String>,
    /// Groups to avoid sharing a node with
    #[arg(long, value_name = "GROUPS")]
    apart_from: Option<String>,
    /// Run on the same node as GROUP, and follow it when it moves
    #[arg(long, value_name = "GROUP")]
    with: Option<String>,
    /// Run on a node with a current standby of this replicated group, for example as an address for
    /// readers
    #[arg(long, value_name = "GROUP")]
    standby_of: Option<String>,
    /// What must prove that a lost node no longer writes the group's data (default: auto)
    #[arg(long, value_name = "METHOD", value_parser = FencingMethod::SETTING_VALUES.to_vec())]
    proof: Option<String>,
    /// Data that no reservation protects, such as an NFS mount: paths, or the addresses or networks
    /// of its servers
    #[arg(long, value_name = "PLACES")]
    unfenced_storage: Option<String>,
    /// Use data disks that forget their reservation in a power loss, after which a lost node can
    /// write to them
    #[arg(long)]
    accept_no_aptpl: bool,
    /// Use an agent with standbys, whose failover loses the writes that they have not yet received
    #[arg(long)]
    accept_async_loss: bool,
    /// The memory that the group needs on a node, such as 4GiB (default: that of its virtual
    /// machine)
    #[arg(long, value_name = "SIZE")]
    memory: Option<String>,
    /// The number of processors that the group needs on a node
    #[arg(long, value_name = "N")]
    processors: Option<String>,
    #[command(flatten)]
    parts: Parts,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct One {
    /// The group
    group: String,
    #[command(flatten)]
    host: Host,
}

#[derive(clap::Args, Debug)]
struct Named {
    /// The group
    group: String,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Start {
    /// The group
    group: String,
    /// For a replicated group: continue from this node's copy, without the data that only other
    /// copies have
    #[arg(long, value_name = "NODE")]
    from: Option<String>,
    /// Accept the data loss of --from
    #[arg(long, requires = "from")]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Stop {
    /// The group
    group: String,
    /// First stop the groups that need it
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct OnCopy {
    /// The group
    group: String,
    /// The node with the copy
    #[arg(long, value_name = "NODE")]
    on: String,
    /// Confirm; without this, the command only shows what would be overwritten
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Move {
    /// The group
    group: String,
    /// The target node (default: the best other node)
    node: Option<String>,
    /// If the node lacks room, stop groups with a lower priority there
    #[arg(long)]
    displace: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Rename {
    /// The group
    group: String,
    /// Its new name
    name: String,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Delete {
    /// The group
    group: String,
    /// Confirm the deletion
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Adopt {
    /// The group
    group: String,
    /// Accept images that differ from those in the stored definition
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Release {
    /// The group
    group: String,
    /// The node that no longer runs any part of the group
    #[arg(long)]
    node: String,
    /// Confirm that you have checked the node
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct LostDisk {
    /// The group
    group: String,
    /// The world-wide name of each disk, as `qctl status` prints it
    #[arg(required = true)]
    wwid: Vec<String>,
    /// Accept the loss of any data that only this disk has
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Create(args) => args.run(context),
            Verb::Reload(args) => args.run(context),
            Verb::Define(args) => args.run(context),
            Verb::Definition(One { group, host }) => definition::print(context, &group, &host),
            Verb::List(host) => {
                host.warn_if_stale(context);
                let reply = status::health::fetch(&host)?;
                let groups = status::Groups::new(reply.groups).with_parents(reply.parents);
                context.output.report(&groups)?;
                Ok(Exit::Done)
            }
            Verb::Show(One { group, host }) => show(context, &group, &host),
            Verb::Start(Start {
                group,
                from,
                yes,
                change,
            }) => match from {
                Some(node) => {
                    change.submit_and_print(context, &StartGroupFrom { group, node, yes })
                }
                None => change.submit_and_print(context, &StartGroup { group }),
            },
            Verb::Restore(OnCopy {
                group,
                on,
                yes,
                change,
            }) => change.submit_and_print(context, &RestoreGroup::new(group, on, yes)),
            Verb::ForgetDisk(LostDisk {
                group,
                wwid,
                yes,
                change,
            }) => {
                let request = |wwid: &String| ForgetDisk::new(group.clone(), wwid.clone(), yes);
                let (last, others) = wwid.split_last().expect("a disk is required");
                for wwid in others {
                    change.submit(context, &request(wwid))?;
                }
                change.submit_and_print(context, &request(last))
            }
            Verb::Refill(OnCopy {
                group,
                on,
                yes,
                change,
            }) => change.submit_and_print(context, &RefillCopy::new(group, on, yes)),
            Verb::Stop(Stop {
                group,
                all: true,
                change,
            }) => change.submit_and_print(context, &StopWithDependents::new(group)),
            Verb::Stop(Stop { group, change, .. }) => {
                change.submit_and_print(context, &StopGroup { group })
            }
            Verb::Restart(Named { group, change }) => {
                change.submit_and_print(context, &RestartGroup { group })
            }
            Verb::Hold(Named { group, change }) => {
                change.submit_and_print(context, &HoldGroup { group })
            }
            Verb::Unhold(Named { group, change }) => {
                change.submit_and_print(context, &UnholdGroup { group })
            }
            Verb::Move(Move {
                group,
                node,
                displace: true,
                change,
            }) => change.submit_and_print(context, &MoveDisplacing::new(group, node)),
            Verb::Move(Move {
                group,
                node: to,
                change,
                ..
            }) => change.submit_and_print(context, &MoveGroup { group, to }),
            Verb::Set(args) => args.run(context),
            Verb::Rename(Rename {
                group,
                name,
                change,
            }) => change.submit_and_print(context, &RenameGroup::new(group, name)),
            Verb::Delete(Delete { group, yes, change }) => {
                change.submit_and_print(context, &DeleteGroup { group, yes })
            }
            Verb::Adopt(Adopt { group, yes, change }) => {
                change.submit_and_print(context, &AdoptGuest::new(group, yes))
            }
            Verb::Release(Release {
                group,
                node,
                yes,
                change,
            }) => change.submit_and_print(context, &ReleaseGroup { group, node, yes }),
        }
    }
}

impl Create {
    fn run(mut self, context: &mut Context) -> Result<Exit, Failure> {
        let mut settings = Settings::new();
        let named = [
            ("description", &self.description),
            ("instances", &self.instances),
            ("drain", &self.drain),
            ("prefer", &self.prefer),
            ("only", &self.only),
            ("spread", &self.spread),
            ("reaches", &self.reaches),
            ("failback", &self.failback),
            ("after", &self.after),
            ("needs", &self.needs),
            ("needs_here", &self.needs_here),
            ("restart_with", &self.restart_with),
            ("priority", &self.priority),
            ("apart", &self.apart_from),
            ("with", &self.with),
            ("standby_of", &self.standby_of),
            ("proof", &self.proof),
            ("unfenced_storage", &self.unfenced_storage),
            ("memory", &self.memory),
            ("processors", &self.processors),
        ];
        for (name, value) in named {
            if let Some(value) = value {
                settings.insert(name.to_owned(), value.clone());
            }
        }
        let consents = [
            ("accept_no_aptpl", self.accept_no_aptpl),
            ("accept_async_loss", self.accept_async_loss),
        ];
        for (name, _) in consents.into_iter().filter(|(_, is_given)| *is_given) {
            settings.insert(name.to_owned(), "yes".to_owned());
        }
        normalize("groups", &mut settings)?;
        self.parts
            .plan_mirrors(&self.change.host, &self.group, &mut settings)?;
        for address in &mut self.parts.addresses {
            crate::network::resolve::complete_address(&self.change.host, address)?;
        }
        self.parts.fencing_method = self.proof.as_deref().and_then(FencingMethod::named);
        self.parts.read_guest(&self.change.host)?;
        let new = CreateGroup {
            resources: self.parts.resources()?,
            group: self.group.clone(),
            settings,
        };
        match self
            .parts
            .guest
            .as_ref()
            .filter(|_| !self.change.is_dry_run())
        {
            Some(guest) => guest.create(|| self.create(context, &new)),
            None => self.create(context, &new),
        }
    }

    fn create(&self, context: &mut Context, new: &CreateGroup) -> Result<Exit, Failure> {
        if !self.parts.is_replicated() || self.change.is_dry_run() || !self.change.should_wait() {
            return self.change.submit_and_print(context, new);
        }
        let mut changed = self.change.submit(context, new)?;
        let (host, within) = (&self.change.host, self.change.timeout());
        changed.remarks.extend(copies::watch_initial_sync(
            context, host, &new.group, within,
        ));
        context.output.report(&Outcome(changed))?;
        Ok(Exit::Done)
    }
}

fn show(context: &mut Context, name: &str, host: &Host) -> Result<Exit, Failure> {
    host.warn_if_stale(context);
    let reply = status::health::fetch(host)?;
    let (mut groups, mut parents) = (reply.groups, reply.parents);
    groups.retain(|group| status::instances::belongs_to(&group.name, name));
    parents.retain(|parent, _| parent == name);
    if groups.is_empty() && parents.is_empty() {
        let message = format!("group {name} does not exist");
        return Err(Failure::new(Exit::NoSuch, message, "qctl group list"));
    }
    let name = configured_name(name);
    let prefix = format!(
        "groups/{}",
        crate::client::settings::validate_key_segment(name)?
    );
    let settings = host.config(&prefix)?;
    let copies = GroupCopies::fetch(host, &groups);
    let group = status::Groups::detailed(groups)
        .with_parents(parents)
        .with_longest_starts(|name| reply.group_facts.get(name)?.longest_start_s)
        .with_checks(&prefix, &settings);
    context.output.report(&WithCopies(
        GroupDetails {
            group,
            settings,
            prefix,
        },
        copies,
    ))?;
    Ok(Exit::Done)
}

/// One group with all its operator-defined settings.
struct GroupDetails {
    group: status::Groups,
    /// The database entries below the group's key.
    settings: BTreeMap<String, String>,
    prefix: String,
}

impl Report for GroupDetails {
    fn schema(&self) -> &'static str {
        self.group.schema()
    }

    fn json(&self) -> Value {
        self.group.json()
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.group.text(page)?;
        for field in fields_of("groups")
            .iter()
            .filter(|one| one.by == FieldWriter::People)
        {
            let key = format!("{}/{}", self.prefix, field.name);
            if let Some(value) = self.settings.get(&key) {
                writeln!(page, "            {}={value}", field.name)?;
            }
        }
        Ok(())
    }
}
