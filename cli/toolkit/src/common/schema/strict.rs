//! Tightens a derived JSON schema, so that it accepts only what qctl actually prints.
//!
//! A derived schema accepts unknown fields. It also accepts `null` for an optional field, even if
//! `None` is serialised by omitting the field.

use schemars::Schema;
use schemars::transform::transform_subschemas;
use serde_json::Value;

/// The keywords whose subschemas describe the same value as their parent.
const COMBINATORS: [&str; 3] = ["allOf", "anyOf", "oneOf"];

/// Tightens `schema` and all its subschemas. The caller must inline references first.
pub(super) fn narrow(schema: &mut Schema) {
    transform_subschemas(&mut narrow, schema);
    // Formats such as `uint64` are not standard, and strict validators reject them.
    schema.remove("format");
    schema.remove("default");
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    }
    let required = schema.get("required").and_then(Value::as_array);
    let required = required.cloned().unwrap_or_default();
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        for (name, field) in fields {
            if !required.iter().any(|one| one == name) {
                forbid_null(field);
            }
        }
        forbid_unknown_fields(schema);
    }
}

/// Removes the `null` that `Option` adds to a schema. An explicit `null` in a `oneOf` is kept.
fn forbid_null(field: &mut Value) {
    if let Some(Value::Array(values)) = field.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
    if let Some(Value::Array(branches)) = field.get_mut("anyOf") {
        branches.retain(|branch| branch["type"] != "null");
    }
    if let Some(Value::Array(types)) = field.get_mut("type") {
        types.retain(|name| name != "null");
        if let [only] = types.as_slice() {
            field["type"] = only.clone();
        }
    }
}

fn forbid_unknown_fields(object: &mut Schema) {
    // The variants of a flattened enum each list only some of the object's fields.
    let keyword = if COMBINATORS.iter().any(|key| object.get(*key).is_some()) {
        open_variants(object);
        "unevaluatedProperties"
    } else {
        "additionalProperties"
    };
    object
        .ensure_object()
        .entry(keyword)
        .or_insert(Value::Bool(false));
}

fn open_variants(object: &mut Schema) {
    for keyword in COMBINATORS {
        let variants = object.get_mut(keyword).and_then(Value::as_array_mut);
        for variant in variants
            .into_iter()
            .flatten()
            .flat_map(<&mut Schema>::try_from)
        {
            variant.remove("additionalProperties");
            variant.remove("unevaluatedProperties");
            open_variants(variant);
        }
    }
}
