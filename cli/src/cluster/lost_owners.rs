//! Names the nodes whose queued writes a shared quorum disk admits once the cluster releases it.
//!
//! Only an owner writes to a quorum disk. The database forgets an evicted node, but the disk's log
//! records its latest owners, and whether each has handed the disk over.

use super::disk_set::current_disk_set;
use crate::client::host::Host;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::log::history::read_terms;
use qlog::maintenance::{Beginning, Term};
use quorum_api::documents::Status;
use quorum_net::hosted::DiskName;
use schemars::JsonSchema;
use serde::Serialize;
use std::path::Path;

/// The operator's consent to releasing a disk that an owner has lost.
#[derive(clap::Args, Debug)]
pub(super) struct OldWrites {
    /// Release a quorum disk although an owner that lost it may still have writes queued
    #[arg(long)]
    accept_old_writes: bool,
}

/// A node that has lost the quorum disk to another, and is not online.
#[derive(PartialEq, Eq, Debug, Serialize, JsonSchema)]
struct LostOwner {
    /// The node's number.
    node: u32,
    /// The host name that the node had as the owner.
    host: String,
}

/// What the log shows about lost owners.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct LostOwners {
    /// The earlier owners that may still have writes queued for a shared quorum disk.
    lost_nodes: Vec<LostOwner>,
    /// Why the log could not be searched for them, or null if it was.
    lost_nodes_unknown: Option<String>,
}

impl LostOwners {
    /// Reads the log of a shared quorum disk that responds. A hosted disk has no queued writes.
    pub(super) fn find(context: &mut Context, host: &Host, status: &Status) -> Self {
        let mut shared = current_disk_set(status).list;
        shared.retain(|one| DiskName::parse(&one.disk).is_none());
        if shared.is_empty() {
            return Self::default();
        }
        host.use_iscsi_login(context);
        let mut why = "no shared quorum disk responds".to_owned();
        for disk in shared.iter().filter(|one| one.state == "current") {
            let is_local = disk.wwid == status.disk.wwid;
            let name = if is_local {
                &status.disk.name
            } else {
                &disk.disk
            };
            match read_terms(Path::new(name), context) {
                Ok(history) => {
                    let mut lost_nodes = lost_in(&history.terms);
                    lost_nodes.retain(|lost| !is_online(status, lost.node));
                    return Self {
                        lost_nodes,
                        lost_nodes_unknown: None,
                    };
                }
                Err(failure) => why = failure.message,
            }
        }
        Self {
            lost_nodes: Vec::new(),
            lost_nodes_unknown: Some(why),
        }
    }

    /// Returns what to check before the disk is released, if anything.
    pub(super) fn warning(&self) -> Option<String> {
        let name = |lost: &LostOwner| format!("node {} on {}", lost.node, lost.host);
        let names: Vec<String> = self.lost_nodes.iter().map(name).collect();
        let finding = match &self.lost_nodes_unknown {
            Some(why) => format!("cannot determine which nodes have lost the quorum disk ({why})"),
            None if names.is_empty() => return None,
            None => format!(
                "{} lost the quorum disk and did not return",
                names.join(" and ")
            ),
        };
        Some(format!(
            "{finding}. A released disk admits the queued writes of such a node, so make sure that \
             it is off or has rebooted before its paths return"
        ))
    }

    /// Refuses the release if an owner was or may have been lost, unless the operator accepts that.
    pub(super) fn allow_release(
        &self,
        context: &mut Context,
        consent: &OldWrites,
    ) -> Result<(), Failure> {
        let Some(warning) = self.warning() else {
            return Ok(());
        };
        if !consent.accept_old_writes {
            let next = if self.lost_nodes_unknown.is_some() {
                "run the command on the owner of the quorum disk; or switch off every former node, \
                 and add --accept-old-writes"
            } else {
                "bring that node back; or switch it off, and add --accept-old-writes"
            };
            let message = format!("nothing was changed: {warning}");
            return Err(Failure::new(Exit::Unsafe, message, next));
        }
        context.output.message(&format!("warning: {warning}"));
        Ok(())
    }
}

fn is_online(status: &Status, number: u32) -> bool {
    let mut nodes = status.nodes.iter();
    nodes.any(|one| u32::from(one.number) == number && matches!(&*one.state, "online" | "paused"))
}

/// Returns the nodes whose latest term has ended in a takeover.
fn lost_in(terms: &[Term]) -> Vec<LostOwner> {
    let mut lost = Vec::new();
    for (term, next) in terms.iter().zip(terms.iter().skip(1)) {
        if next.beginning == Beginning::Takeover {
            let (node, host) = (term.claimant.node, term.claimant.host.clone());
            lost.push(LostOwner { node, host });
        }
        lost.retain(|one| (one.node, &one.host) != (next.claimant.node, &next.claimant.host));
    }
    lost
}
