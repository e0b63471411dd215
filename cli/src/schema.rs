//! The JSON schemas that the cluster commands add to `qctl schema`.

use crate::node::labels::NodeLabels;
use crate::node::show::NodeDetails;
use crate::status::copies::GroupCopies;
use crate::status::upgrade_notes::UnfinishedUpgrade;
use crate::{
    access, alert, app, client, cluster, config, console, demo, group, network, pacemaker,
    resource, sim, status, witness,
};
use qctl_toolkit::common::exit::Failure;
use qctl_toolkit::common::report::Merged;
use qctl_toolkit::common::schema::{document_schema, fallible_document_schema, inlined_schema};
use qctl_toolkit::schema::{MoreSchemas, SchemaGenerator};
use quorum_api::constraints::POSITION_PATTERN;
use quorum_api::{documents, requests};
use quorum_service::membership::witness::WitnessStatus;
use schemars::{Schema, json_schema};
use serde_json::Value;

const SCHEMAS: &[(&str, SchemaGenerator)] = &[
    ("cluster-access", document_schema::<requests::Access>),
    (
        "cluster-alert-test",
        document_schema::<alert::TestsDocument<'_>>,
    ),
    (
        "cluster-alerts",
        document_schema::<alert::AlertsDocument<'_>>,
    ),
    ("cluster-alone", document_schema::<cluster::recover::Alone>),
    ("cluster-app", document_schema::<app::AppDocument<'_>>),
    ("cluster-cancel", document_schema::<requests::Cancelled>),
    (
        "cluster-profile",
        document_schema::<requests::ProfileChange>,
    ),
    ("cluster-change", document_schema::<documents::Changed>),
    ("cluster-check", document_schema::<documents::Check>),
    (
        "cluster-config",
        document_schema::<config::ValuesDocument<'_>>,
    ),
    (
        "cluster-console",
        document_schema::<console::LinkDocument<'_>>,
    ),
    (
        "cluster-create",
        document_schema::<cluster::create::Created>,
    ),
    (
        "cluster-definition",
        document_schema::<group::definition::DefinitionDocument<'_>>,
    ),
    (
        "cluster-destroy",
        fallible_document_schema::<cluster::destroy::DestroyReport>,
    ),
    ("cluster-disk", document_schema::<cluster::disk::Moved>),
    (
        "cluster-disks",
        document_schema::<cluster::disk_set::SetDocument<'_>>,
    ),
    (
        "cluster-dry-run",
        fallible_document_schema::<client::dry_run::PlanDocument<'_>>,
    ),
    ("cluster-event", document_schema::<documents::Event>),
    ("cluster-export", document_schema::<requests::ConfigFile>),
    (
        "cluster-groups",
        document_schema::<Merged<status::GroupsDocument<'_>, GroupCopies>>,
    ),
    ("cluster-history", document_schema::<requests::History>),
    ("cluster-invite", document_schema::<requests::Invitation>),
    (
        "cluster-join",
        document_schema::<cluster::join::JoinDocument<'_>>,
    ),
    (
        "cluster-kinds",
        document_schema::<resource::types::TypesDocument<'_>>,
    ),
    (
        "cluster-networks",
        document_schema::<network::NetworksDocument<'_>>,
    ),
    (
        "cluster-node-start",
        document_schema::<crate::node::start::Started>,
    ),
    (
        "cluster-nodes",
        document_schema::<
            Merged<
                Merged<status::NodesDocument<'_>, Merged<NodeDetails, NodeLabels>>,
                UnfinishedUpgrade,
            >,
        >,
    ),
    ("cluster-plan", document_schema::<status::plan::Forecast>),
    (
        "cluster-recover",
        document_schema::<cluster::recover::Recovered>,
    ),
    ("cluster-roll", document_schema::<requests::RollStatus>),
    ("cluster-watchdogs", document_schema::<requests::Watchdogs>),
    (
        "cluster-fence-plan",
        fallible_document_schema::<crate::node::fence::FencePlan>,
    ),
    (
        "cluster-power",
        document_schema::<crate::node::power::PowerList>,
    ),
    ("cluster-reload", document_schema::<requests::Reloaded>),
    (
        "cluster-report",
        document_schema::<cluster::report::ReportDocument<'_>>,
    ),
    (
        "cluster-resources",
        document_schema::<resource::ResourcesDocument<'_>>,
    ),
    ("cluster-secrets", document_schema::<requests::SecretList>),
    (
        "cluster-shutdown",
        fallible_document_schema::<crate::node::shutdown::Shutdown>,
    ),
    (
        "cluster-status",
        document_schema::<Merged<status::StatusDocument<'_>, UnfinishedUpgrade>>,
    ),
    ("cluster-token", document_schema::<access::Granted>),
    (
        "cluster-upgrade",
        fallible_document_schema::<cluster::upgrade::PlanDocument<'_>>,
    ),
    ("cluster-watch", document_schema::<documents::Seen>),
    ("cluster-why", document_schema::<status::why::Reasons>),
    (
        "config-simulate",
        document_schema::<config::simulate::Simulation>,
    ),
    ("demo-cluster", document_schema::<demo::Line>),
    (
        "pacemaker-import",
        document_schema::<pacemaker::import::Imported>,
    ),
    (
        "sim-arbitration",
        fallible_document_schema::<sim::report::Document<'_>>,
    ),
    ("sim-cluster", document_schema::<sim::cluster::Document<'_>>),
    ("sim-growth", document_schema::<sim::growth::Document>),
    ("witness-join", document_schema::<witness::JoinDocument<'_>>),
    (
        "witness-leave",
        document_schema::<witness::leave::LeaveDocument>,
    ),
    ("witness-list", document_schema::<requests::HostedDisks>),
    ("witness-status", document_schema::<WitnessStatus>),
];

/// The schemas of the cluster commands.
pub(crate) enum ClusterSchemas {}

impl MoreSchemas for ClusterSchemas {
    const DOCUMENTS: &[(&str, SchemaGenerator)] = SCHEMAS;

    fn definitions() -> Vec<(&'static str, Schema)> {
        vec![
            ("cluster-versions", inlined_schema::<documents::Versions>()),
            (
                "cluster-output",
                inlined_schema::<Vec<requests::FailedOutput>>(),
            ),
            (
                "cluster-position",
                json_schema!({
                    "description": "A position in the cluster's log: an epoch, a dot and a number.",
                    "type": "string",
                    "pattern": POSITION_PATTERN,
                }),
            ),
            ("cluster-node", inlined_schema::<documents::Node>()),
            ("cluster-resource", inlined_schema::<documents::Resource>()),
            ("cluster-copy", inlined_schema::<requests::DataCopy>()),
            ("cluster-group", inlined_schema::<documents::Group>()),
        ]
    }

    fn openapi() -> Result<Value, Failure> {
        Ok(requests::openapi::description())
    }
}
