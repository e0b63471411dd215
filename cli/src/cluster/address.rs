//! `qctl cluster address`: a floating address for the cluster, which always reaches a live node.
//!
//! The cluster address is the only resource of an ordinary group. It therefore fails over like any
//! group, and `qctl group` and `qctl resource` can manage it.

use crate::client::change::Change;
use crate::resource::validate_parameters;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_api::requests::{CreateGroup, NewResource, SetResource, Settings};
use quorum_resources::kinds::address;

/// The name of the group that holds the address.
const GROUP: &str = quorum_api::requests::CLUSTER_ADDRESS_GROUP;

/// How many times the cluster address's group may move in six hours. This is the highest value
/// allowed, because the group should always be online.
const MOVES_MAX: &str = "60";

/// `qctl cluster address`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl cluster address 10.0.0.9/24
      ssh 10.0.0.9 qctl status works as long as one node is up, and after
      qctl access open so does the console at https://10.0.0.9:3345/
  qctl group delete cluster --yes
      removes the address")]
pub(super) struct Args {
    /// An IP address or host name; add /PREFIX outside the networks that the cluster knows
    address: String,
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Creates the group, or changes its address.
    pub(super) fn run(mut self, context: &mut Context) -> Result<Exit, Failure> {
        crate::network::resolve::complete_address(&self.change.host, &mut self.address)?;
        let parameters = [("address".to_owned(), self.address.clone())];
        validate_parameters("the cluster's address", address::TYPE, &parameters, || {
            Ok(None)
        })?;
        let status = self.change.host.status()?;
        let settings = Settings::from([("address".to_owned(), self.address)]);
        let mut groups = status.groups.iter();
        if let Some(group) = groups.find(|group| group.name == GROUP) {
            let is_address_group =
                group.resources.len() == 1 && group.resources.contains_key("address");
            if !is_address_group {
                let message =
                    format!("a group named {GROUP} already exists and is used for something else");
                let next = "qctl group create NAME --address IP/PREFIX   (any name will do)";
                return Err(Failure::new(Exit::Unsafe, message, next));
            }
            let set = SetResource {
                group: GROUP.to_owned(),
                resource: "address".to_owned(),
                settings,
            };
            return self.change.submit_and_print(context, &set);
        }
        let new = CreateGroup {
            group: GROUP.to_owned(),
            settings: Settings::from([("moves_max".to_owned(), MOVES_MAX.to_owned())]),
            resources: vec![NewResource {
                name: "address".to_owned(),
                kind: address::TYPE.to_owned(),
                settings,
            }],
        };
        self.change.submit_and_print(context, &new)
    }
}
