//! Validates JSON documents against the schemas that they name.

use jsonschema::Validator;
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex};

/// Returns what `qctl schema NAME` prints.
pub(crate) fn published_schema(name: &str) -> Value {
    let mut qctl = Command::new(env!("CARGO_BIN_EXE_qctl"));
    let text = qctl.args(["schema", name]).output().unwrap().stdout;
    serde_json::from_slice(&text).unwrap_or_else(|error| panic!("schema {name}: {error}"))
}

/// Returns the compiled schema. It is cached, because tests validate the output of every command.
fn validator(name: &str) -> Arc<Validator> {
    static CACHE: Mutex<BTreeMap<String, Arc<Validator>>> = Mutex::new(BTreeMap::new());
    let cached = CACHE.lock().unwrap().get(name).cloned();
    cached.unwrap_or_else(|| {
        let compiled = Arc::new(jsonschema::validator_for(&published_schema(name)).unwrap());
        let mut cache = CACHE.lock().unwrap();
        Arc::clone(cache.entry(name.to_owned()).or_insert(compiled))
    })
}

/// Validates the document against the schema that it names. On a mismatch, panics with every error
/// and its location.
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
