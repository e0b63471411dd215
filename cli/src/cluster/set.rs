//! `qctl cluster set`: changes a setting of the whole cluster.

use crate::client::change::Change;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_api::requests::SetConfig;
use quorum_core::views::{FieldWriter, fields_of};

/// `qctl cluster set`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
tolerate_s is how many seconds the groups of a silent node wait for its return
before they fail over: 0 to 300, by default 0. They are frozen meanwhile.

retry=no keeps a group that has failed everywhere from being tried again.

A group can have its own tolerate_s and retry: see qctl group set.

promise_s is how many seconds groups keep running if the quorum disk pauses
while a node is off: 0 to 600, by default 60. If that node later takes the disk
without the others, it waits that much longer before it starts any group.

accept_no_barrier=yes accepts quorum disks with neither a LUN reset nor PREEMPT
AND ABORT, on which a lost node's queued write can damage the log.

profile is the set of times: fast, default, medium or classic. A slower one
tolerates a slower disk, and fails over later. The change needs every node, but
no owner. Groups keep running, but for a minute or two none can start or move.
They freeze if the disk is too slow for the new profile. This setting takes no
--if or --reason.

Examples:
  qctl cluster set profile=medium   for a disk that needs up to 300 ms
  qctl cluster set tolerate_s=10    ride out the stuns of virtual machines
  qctl cluster set promise_s=120
  qctl cluster set promise_s=0      never wait; such a pause freezes the groups")]
pub(super) struct Args {
    /// The settings to change
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = crate::client::settings::parse_name_value)]
    settings: Vec<(String, String)>,
    /// Accept the risks that the plan for another profile lists
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let is_profile = |(name, _): &&(String, String)| name == "profile";
        if let Some((_, profile)) = self.settings.iter().find(is_profile) {
            if self.settings.len() > 1 {
                let next = format!("qctl cluster set profile={profile}, and then the others");
                return Err(Failure::usage(
                    "profile cannot be set together with other settings",
                    next,
                ));
            }
            return super::set_profile::run(context, self.change, profile, self.yes);
        }
        let fields = fields_of("cluster").iter();
        let settable = fields.filter(|field| field.by == FieldWriter::People);
        let valid = Vec::from_iter(settable.map(|field| field.name).chain(["profile"]));
        let mut names = self.settings.iter().map(|(name, _)| name.as_str());
        if let Some(name) = names.find(|name| !valid.contains(name)) {
            let valid = valid.join(", ");
            let message = format!("invalid cluster setting {name:?}; valid settings: {valid}");
            return Err(Failure::usage(message, "qctl cluster set --help"));
        }
        let entries = self
            .settings
            .into_iter()
            .map(|(name, value)| (format!("cluster/{name}"), value))
            .collect();
        self.change
            .submit_and_print(context, &SetConfig { entries })
    }
}
