//! `qctl cluster set`: changes a setting of the whole cluster.

use crate::client::change::Change;
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use quorum::service::requests::SetConfig;

/// `qctl cluster set`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
promise_s is how many seconds groups keep running if the quorum disk pauses
while a node is off: 0 to 600, by default 60. If that node later takes the disk
without the others, it waits that much longer before it starts any group.

Examples:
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
        if let Some((name, _)) = self.settings.iter().find(|(name, _)| name != "promise_s") {
            let message = format!("invalid cluster setting {name:?}; the only one is promise_s");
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
