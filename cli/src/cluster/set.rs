//! `qctl cluster set`: changes a setting of the whole cluster.

use crate::client::change::Change;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum::service::requests::SetConfig;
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

Examples:
  qctl cluster set tolerate_s=10   ride out the stuns of virtual machines
  qctl cluster set promise_s=120
  qctl cluster set promise_s=0     never wait; such a pause freezes the groups")]
pub(super) struct Args {
    /// The settings to change
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = crate::client::settings::parse_name_value)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    change: Change,
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let fields = fields_of("cluster").iter();
        let settable = fields.filter(|field| field.by == FieldWriter::People);
        let valid = Vec::from_iter(settable.map(|field| field.name));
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
