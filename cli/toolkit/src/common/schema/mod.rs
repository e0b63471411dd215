//! Generates the JSON schema of a document from its Rust type.

mod names;
mod strict;

pub use names::{ModeName, ProfileName};

use super::exit::FailureDocument;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, json_schema};
use serde_json::{Value, json};

/// Generates the schema of a value of type `T`, without references.
pub fn inlined_schema<T: JsonSchema>() -> Schema {
    let mut settings = SchemaSettings::draft2020_12().for_serialize();
    settings.inline_subschemas = true;
    T::json_schema(&mut settings.into_generator())
}

/// Generates the schema of a document that has the fields of `T`.
pub fn document_schema<T: JsonSchema>(name: &str) -> Value {
    finalize_schema(name, with_schema_field::<T>(name))
}

/// Like [`document_schema`], for a result that may accompany a failure (see
/// [`super::exit::Failure::with_report`]).
pub fn fallible_document_schema<T: JsonSchema>(name: &str) -> Value {
    let mut body = with_schema_field::<T>(name);
    body["properties"]["error"] = inlined_schema::<FailureDocument>().into();
    finalize_schema(name, body)
}

fn with_schema_field<T: JsonSchema>(name: &str) -> Value {
    let mut body = inlined_schema::<T>().to_value();
    let mut required = vec![json!("schema")];
    required.extend(body["required"].as_array().into_iter().flatten().cloned());
    body["type"] = "object".into();
    body["required"] = required.into();
    body["properties"]["schema"] = json!({ "const": format!("{name}/1") });
    body
}

/// Adds `$schema`, `$id` and `title` to `body`, and makes the schema strict.
pub(crate) fn finalize_schema(name: &str, body: Value) -> Value {
    let mut schema = json_schema!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$id": format!("urn:qctl:schema:{name}"),
        "title": format!("{name}/1"),
    });
    if let Value::Object(keywords) = body {
        schema.ensure_object().extend(keywords);
    }
    strict::narrow(&mut schema);
    schema.into()
}
