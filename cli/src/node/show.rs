//! The report of `qctl node show`.

use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::status::Nodes;
use qctl_toolkit::common::exit::Failure;
use qctl_toolkit::common::output::Report;
use qctl_toolkit::common::report::Merged;
use quorum_api::documents::MachineVersion;
use quorum_api::requests::GetVersions;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

pub(super) struct NodeReport(Nodes, NodeDetails);

/// The fields that `node show` adds to the list of nodes.
#[derive(Serialize, JsonSchema)]
pub(crate) struct NodeDetails {
    /// The program that the node runs. Only `node show` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    program: Option<MachineVersion>,
    /// False if the node has `disk=no`. Only `node show` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk: Option<bool>,
    /// How much longer a failover takes if the node wins the quorum disk, in seconds. Only
    /// `node show` has it, and only while the node is marked absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    absent_wait_s: Option<u64>,
}

impl NodeReport {
    /// Adds the details of node `name`. An old service reports no version.
    pub(super) fn new(node: Nodes, name: &str, host: &Host) -> Result<Self, Failure> {
        let versions = host.ask(&GetVersions::default(), QUERY_TIMEOUT);
        let mut machines = versions.into_iter().flat_map(|versions| versions.machines);
        let program = machines.find(|machine| machine.name == name && !machine.is_witness);
        let values = host.config(&format!("nodes/{name}"))?;
        let value = |field: &str| values.get(&format!("nodes/{name}/{field}"));
        let details = NodeDetails {
            program,
            disk: Some(value("disk").is_none_or(|flag| flag != "no")),
            absent_wait_s: value("absent_s").and_then(|seconds| seconds.parse().ok()),
        };
        Ok(Self(node, details))
    }
}

impl Report for NodeReport {
    fn schema(&self) -> &'static str {
        self.0.schema()
    }

    fn json(&self) -> Value {
        json!(Merged::new(self.0.json(), &self.1))
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.0.text(page)?;
        if self.1.disk == Some(false) {
            writeln!(page, "DISK      no: it never owns the quorum disk")?;
        } else if let Some(seconds) = self.1.absent_wait_s {
            writeln!(
                page,
                "MARKED    absent: as a new owner it starts groups {seconds} s later"
            )?;
        }
        let program = self.1.program.as_ref();
        program.map_or(Ok(()), |program| {
            writeln!(page, "VERSION   {}", program.label())
        })
    }
}
