//! Saves every schema, and the description of the HTTP interface.

use crate::schema::published_schema;
use serde_json::Value;
use std::process::Command;
use test_support::docs::assert_saved;

#[test]
fn the_schemas_are_the_saved_ones() {
    let mut qctl = Command::new(env!("CARGO_BIN_EXE_qctl"));
    let names = String::from_utf8(qctl.arg("schema").output().unwrap().stdout).unwrap();
    let schemas = names.lines().map(|name| (name, published_schema(name)));
    assert_saved(
        "schemas.json",
        &format!("{:#}\n", Value::from_iter(schemas)),
    );
    assert_saved(
        "openapi.json",
        &format!("{:#}\n", published_schema("openapi")),
    );
}
