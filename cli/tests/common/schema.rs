//! Validates JSON documents against the schemas that they name.

use jsonschema::{Registry, Validator};
use serde_json::Value;
use std::path::Path;

/// Loads a schema file from the repository.
pub(crate) fn file(name: &str) -> Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("schemas/{name}.json"));
    serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap()
}

/// Builds a validator for the named schema.
pub(crate) fn validator(name: &str) -> Validator {
    let registry = Registry::new()
        .add("urn:qctl:schema:common", file("common"))
        .unwrap()
        .prepare()
        .unwrap();
    jsonschema::options()
        .with_registry(&registry)
        .build(&file(name))
        .unwrap()
}

/// Panics with each error and its location unless the document matches the schema that it names.
pub(crate) fn assert_schema_valid(document: &Value) {
    let name = document["schema"].as_str().unwrap();
    let (name, version) = name.split_once('/').unwrap();
    assert_eq!(version, "1", "{name}");
    let errors: Vec<String> = validator(name)
        .iter_errors(document)
        .map(|error| format!("{}: {error}", error.instance_path()))
        .collect();
    assert!(errors.is_empty(), "{errors:#?}\n{document:#}");
}
