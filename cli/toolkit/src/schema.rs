//! `qctl schema`: the JSON schemas of everything that `--json` prints.
//!
//! Each schema is generated from the Rust type that the command prints. That type's doc comments
//! become the descriptions that users read. A field is required unless it has
//! `skip_serializing_if`.

use crate::arbitrate::elect::protocol as elect;
use crate::common::Context;
use crate::common::exit::{Exit, Failure, FailureDocument};
use crate::common::schema::{
    document_schema, fallible_document_schema, finalize_schema, inlined_schema,
};
use crate::disk::{self, audit};
use crate::{arbitrate, bench, demo, log, sim, target, version};
use schemars::Schema;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Generates a schema, given its name.
pub type SchemaGenerator = fn(&str) -> Value;

/// What a variant of the program adds to the toolkit's schemas.
pub trait MoreSchemas {
    /// The schemas of its own documents, by name.
    const DOCUMENTS: &[(&str, SchemaGenerator)];
    /// Returns its definitions for the schema `common`.
    fn definitions() -> Vec<(&'static str, Schema)>;
    /// Returns the description of a node's HTTP interface.
    fn openapi() -> Result<Value, Failure>;
}

/// The toolkit's schemas, keyed by the name that appears in each document (`schema: "NAME/1"`).
const SCHEMAS: &[(&str, SchemaGenerator)] = &[
    ("arbitrate", document_schema::<arbitrate::record::Record>),
    ("bench", document_schema::<bench::events::Document<'_>>),
    ("demo", document_schema::<demo::events::DemoEvent>),
    ("elect-message", document_schema::<elect::Message>),
    ("elect-request", request_schema),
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
        "disk-status",
        fallible_document_schema::<disk::status::Document>,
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
        "disk-checks",
        fallible_document_schema::<disk::check::table::TableDocument<'_>>,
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
        "log-activate",
        fallible_document_schema::<log::activate::Document>,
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
        "log-history",
        document_schema::<log::history::report::Document>,
    ),
    (
        "log-move",
        fallible_document_schema::<log::moving::Document>,
    ),
    (
        "log-plan",
        fallible_document_schema::<log::destination::Document<'_>>,
    ),
    (
        "log-retime",
        fallible_document_schema::<arbitrate::retime::report::Document<'_>>,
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
        "sim-times",
        fallible_document_schema::<sim::times::Document>,
    ),
    (
        "target-serve",
        document_schema::<target::serve::ListeningDocument<'_>>,
    ),
    ("version", document_schema::<version::Version>),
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
    pub(crate) fn run<M: MoreSchemas>(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut schemas = BTreeMap::from_iter(SCHEMAS.iter().chain(M::DOCUMENTS).copied());
        schemas.insert("common", common_definitions::<M>);
        let Some(name) = self.name else {
            let names: String = schemas.keys().map(|name| format!("{name}\n")).collect();
            context.output.print_raw(names.as_bytes())?;
            return Ok(Exit::Done);
        };
        if name == "openapi" {
            let description = M::openapi()?;
            context
                .output
                .print_raw(format!("{description:#}\n").as_bytes())?;
            return Ok(Exit::Done);
        }
        let generate = schemas.get(name.as_str()).ok_or_else(|| {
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

/// Generates the schema of a request to `qctl elect`, which need not name its schema.
fn request_schema(name: &str) -> Value {
    finalize_schema(name, inlined_schema::<elect::Request>().to_value())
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
fn common_definitions<M: MoreSchemas>(name: &str) -> Value {
    let mut body = json!({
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
        },
    });
    for (key, definition) in M::definitions() {
        body["$defs"][key] = definition.into();
    }
    finalize_schema(name, body)
}
