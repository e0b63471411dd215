//! `qctl schema`: the JSON schemas of everything that `--json` prints.
//!
//! Each schema is generated from the Rust type that the command prints. That type's doc comments
//! become the descriptions that users read. A field is required unless it has
//! `skip_serializing_if`.

use crate::common::Context;
use crate::common::exit::{Exit, Failure, FailureDocument};
use crate::common::report::Merged;
use crate::common::schema::{
    document_schema, fallible_document_schema, finalize_schema, inlined_schema,
};
use crate::disk::{self, audit};
use crate::node::labels::NodeLabels;
use crate::node::show::NodeDetails;
use crate::status::copies::GroupCopies;
use crate::status::upgrade_notes::UnfinishedUpgrade;
use crate::{
    access, alert, app, arbitrate, bench, client, cluster, config, console, demo, group, log,
    network, pacemaker, resource, sim, status, target, version, witness,
};
use quorum::service::hosted::witness::WitnessStatus;
use quorum_api::constraints::POSITION_PATTERN;
use quorum_api::{documents, requests};
use serde_json::{Value, json};

/// Generates a schema, given its name.
type SchemaGenerator = fn(&str) -> Value;

/// All schemas, keyed by the name that appears in each document (`schema: "NAME/1"`).
const SCHEMAS: &[(&str, SchemaGenerator)] = &[
    ("arbitrate", document_schema::<arbitrate::record::Record>),
    ("bench", document_schema::<bench::events::Document<'_>>),
    ("cluster-access", document_schema::<requests::AccessDetails>),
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
        fallible_document_schema::<requests::Destruction>,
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
    ("common", common_definitions),
    (
        "config-simulate",
        document_schema::<config::simulate::Simulation>,
    ),
    ("demo", document_schema::<demo::events::DemoEvent>),
    ("demo-cluster", document_schema::<demo::cluster::Line>),
    ("error", error_schema),
    (
        "disk-list",
        fallible_document_schema::<disk::list::Document<'_>>,
    ),
    (
        "disk-reservations",
        fallible_document_schema::<disk::list::reservations::Document>,
    ),
    (
        "disk-show",
        fallible_document_schema::<disk::show::Document<'_>>,
    ),
    (
        "disk-held",
        fallible_document_schema::<disk::held::Document<'_>>,
    ),
    (
        "disk-hand-over",
        fallible_document_schema::<disk::hand_over::HandedOver>,
    ),
    (
        "disk-check",
        fallible_document_schema::<disk::check::Document<'_>>,
    ),
    (
        "disk-check-cleanup",
        fallible_document_schema::<disk::check::CleanupDocument<'_>>,
    ),
    (
        "disk-watch",
        fallible_document_schema::<disk::watch::Document<'_>>,
    ),
    (
        "disk-change",
        fallible_document_schema::<disk::change::Document<'_>>,
    ),
    (
        "disk-plan",
        fallible_document_schema::<disk::plan::Document<'_>>,
    ),
    (
        "disk-pr-keys",
        fallible_document_schema::<disk::pr::read::KeysDocument>,
    ),
    (
        "disk-pr-holder",
        fallible_document_schema::<disk::pr::read::HolderDocument>,
    ),
    (
        "disk-pr-status",
        fallible_document_schema::<disk::pr::read::StatusDocument>,
    ),
    (
        "disk-pr-capabilities",
        fallible_document_schema::<disk::pr::read::CapabilitiesDocument>,
    ),
    (
        "disk-pr-audit",
        fallible_document_schema::<disk::pr::audit::Document<'_>>,
    ),
    (
        "disk-pr-results",
        fallible_document_schema::<disk::pr::results::Document<'_>>,
    ),
    (
        "log-checkpoint",
        fallible_document_schema::<log::checkpoint::Document<'_>>,
    ),
    (
        "log-create",
        fallible_document_schema::<log::create::Document<'_>>,
    ),
    ("log-dump", document_schema::<log::dump::Document>),
    (
        "log-plan",
        fallible_document_schema::<log::destination::Document<'_>>,
    ),
    (
        "log-salvage",
        fallible_document_schema::<log::salvage::Document<'_>>,
    ),
    ("log-show", fallible_document_schema::<log::show::Document>),
    (
        "log-verify",
        fallible_document_schema::<log::verify::Document<'_>>,
    ),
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
    (
        "sim-times",
        fallible_document_schema::<sim::times::Document>,
    ),
    (
        "target-serve",
        document_schema::<target::serve::ListeningDocument<'_>>,
    ),
    ("version", document_schema::<version::Version>),
    ("witness-join", document_schema::<witness::JoinDocument<'_>>),
    ("witness-list", document_schema::<requests::HostedDisks>),
    ("witness-status", document_schema::<WitnessStatus>),
];

/// `qctl schema`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl schema                 the names of all schemas
  qctl schema disk-show       the schema of what `qctl --json disk show` prints
  qctl schema openapi         the HTTP interface of a cluster node

Every document names its schema and its version in the field \"schema\"
(\"disk-show/1\").")]
pub(crate) struct Args {
    /// The schema to print; if omitted, all names are listed
    name: Option<String>,
}

impl Args {
    /// Prints one schema, or the names of all.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let Some(name) = self.name else {
            let names: String = SCHEMAS
                .iter()
                .map(|(name, _)| format!("{name}\n"))
                .collect();
            context.output.print_raw(names.as_bytes())?;
            return Ok(Exit::Done);
        };
        if name == "openapi" {
            let description = quorum::service::requests::openapi::description();
            context
                .output
                .print_raw(format!("{description:#}\n").as_bytes())?;
            return Ok(Exit::Done);
        }
        let (_, generate) = SCHEMAS
            .iter()
            .find(|(known, _)| *known == name)
            .ok_or_else(|| {
                Failure::new(
                    Exit::NoSuch,
                    format!("unknown schema {name}"),
                    "qctl schema   (lists the names)",
                )
            })?;
        context
            .output
            .print_raw(format!("{:#}\n", generate(&name)).as_bytes())?;
        Ok(Exit::Done)
    }
}

/// Generates the schema of a failure that has no result.
fn error_schema(name: &str) -> Value {
    let body = json!({
        "description": "What any command prints with --json when it fails and has nothing else to report.",
        "type": "object",
        "required": ["schema", "error"],
        "properties": {
            "schema": { "const": format!("{name}/1") },
            "error": inlined_schema::<FailureDocument>(),
        },
    });
    finalize_schema(name, body)
}

/// Generates the definitions of the values that several documents contain.
fn common_definitions(name: &str) -> Value {
    let body = json!({
        "description": "What the other schemas share.",
        "$defs": {
            "error": inlined_schema::<FailureDocument>(),
            "key": inlined_schema::<disk::json::Key>(),
            "type": inlined_schema::<disk::json::Type>(),
            "disk": inlined_schema::<disk::json::Disk>(),
            "reservation": inlined_schema::<disk::json::Reservation>(),
            "entry": inlined_schema::<disk::json::Entry>(),
            "registration": inlined_schema::<disk::json::Registration>(),
            "state": inlined_schema::<disk::json::State>(),
            "attention": inlined_schema::<disk::json::Attention>(),
            "attentions": inlined_schema::<Vec<disk::json::Attention>>(),
            "audit": inlined_schema::<audit::Summary>(),
            "capabilities": inlined_schema::<disk::capabilities::Supported>(),
            "uses": inlined_schema::<Vec<disk::json::Use>>(),
            "lsn": inlined_schema::<log::json::Lsn>(),
            "times": inlined_schema::<Option<disk::times::Timings>>(),
            "log-verdict": inlined_schema::<log::view::Verdict>(),
            "log-number": inlined_schema::<disk::superblock::Number>(),
            "log-place": inlined_schema::<log::json::Place>(),
            "log-device": inlined_schema::<Option<log::json::Device>>(),
            "log-format": inlined_schema::<log::json::Format>(),
            "log-owner": inlined_schema::<disk::superblock::Owner>(),
            "log-health": inlined_schema::<log::json::Health>(),
            "log-refusal": inlined_schema::<Option<log::json::Refusal>>(),
            "log-content": inlined_schema::<log::json::Content>(),
            "log-chunks": inlined_schema::<log::json::Chunks>(),
            "cluster-versions": inlined_schema::<documents::Versions>(),
            "cluster-output": inlined_schema::<Vec<requests::FailedOutput>>(),
            "cluster-position": {
                "description": "A position in the cluster's log: an epoch, a dot and a number.",
                "type": "string",
                "pattern": POSITION_PATTERN,
            },
            "cluster-node": inlined_schema::<documents::Node>(),
            "cluster-resource": inlined_schema::<documents::Resource>(),
            "cluster-copy": inlined_schema::<requests::DataCopy>(),
            "cluster-group": inlined_schema::<documents::Group>(),
        },
    });
    finalize_schema(name, body)
}
