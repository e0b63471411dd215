//! Every document is validated against the schema that it names, and every schema is covered by a
//! test.

use super::world::World;
use crate::schema::published_schema;
use crate::shown::CliFixture as _;
use serde_json::{Value, json};

#[test]
fn every_printed_schema_is_self_contained() {
    let world = World::new();
    let names = String::from_utf8(world.output("schema").stdout).unwrap();
    assert!(names.lines().count() >= 15, "{names}");
    for name in names.lines() {
        let printed = world.output(&format!("schema {name}"));
        let printed: Value = serde_json::from_slice(&printed.stdout).unwrap();
        assert_eq!(printed["title"], format!("{name}/1"));
        assert_eq!(printed["properties"].is_null(), name == "common", "{name}");
        // The schema must compile without a registry or network access.
        jsonschema::validator_for(&printed).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(!printed.to_string().contains("schema:common#"), "{name}");
    }
}

#[test]
fn an_error_is_the_same_alone_and_inside_another_document() {
    assert_eq!(
        published_schema("error")["properties"]["error"],
        published_schema("common")["$defs"]["error"]
    );
}

#[test]
fn every_document_of_disk_meets_its_schema() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a --key 0xa --aptpl",
        "disk pr register emu:q?nexus=b --key 0xa701020302000004",
    ]);
    let documents = [
        ("disk list", "disk-list"),
        ("disk show emu:q?nexus=a", "disk-show"),
        ("disk check emu:q?nexus=a", "disk-check"),
        (
            "disk check emu:fresh?nexus=a --destructive --second emu:fresh?nexus=b",
            "disk-check",
        ),
        ("disk check emu:q?nexus=a --cleanup", "disk-check-cleanup"),
        ("disk pr keys emu:q?nexus=a", "disk-pr-keys"),
        ("disk pr holder emu:q?nexus=a", "disk-pr-holder"),
        ("disk pr status emu:q?nexus=a", "disk-pr-status"),
        ("disk pr capabilities emu:q?nexus=a", "disk-pr-capabilities"),
        ("disk pr audit emu:q?nexus=a", "disk-pr-audit"),
        ("disk pr reserve emu:q?nexus=a --type we", "disk-change"),
        ("disk pr holder emu:q?nexus=a", "disk-pr-holder"),
        ("disk pr reserve emu:q?nexus=b --type we", "disk-change"),
        (
            "disk pr preempt emu:q?nexus=b --victim 0xa --dry-run",
            "disk-plan",
        ),
        ("disk pr clear emu:q?nexus=b", "disk-plan"),
        ("disk reset --lun emu:q?nexus=b --yes", "disk-change"),
        ("disk scsi2 reserve emu:other?nexus=b", "disk-change"),
        ("disk show emu:other?nexus=c", "disk-show"),
        ("disk pr keys nothing", "error"),
        ("disk pr keys", "error"),
    ];
    for (arguments, schema) in documents {
        let (document, code) = world.document(arguments);
        assert_eq!(document["schema"], format!("{schema}/1"), "{arguments}");
        let error = document.get("error");
        assert_eq!(
            error.is_some() && error.unwrap()["code"] == code,
            code != 0 && code != 36,
            "{arguments}: {document:#}"
        );
    }
}

#[test]
#[cfg(feature = "cluster")]
fn a_schema_rejects_unknown_fields_and_distinguishes_null_from_absent() {
    let schema = published_schema("cluster-plan");
    let group = json!({ "group": "web", "from": "a", "to": null, "why": null, "after_ms": null });
    let accepts = |change: fn(&mut Value)| {
        let mut plan = json!({ "schema": "cluster-plan/1", "what": "a fails", "groups": [group] });
        change(&mut plan);
        jsonschema::is_valid(&schema, &plan)
    };
    assert!(accepts(|_| ()));
    assert!(accepts(|plan| plan["absorbed"] = json!(true)));
    assert!(!accepts(|plan| plan["absorbed"] = Value::Null));
    assert!(!accepts(|plan| plan["schema"] = json!("version/1")));
    assert!(!accepts(|plan| plan["unknown"] = json!(1)));
    assert!(!accepts(|plan| plan["groups"][0]["unknown"] = json!(1)));
    assert!(!accepts(|plan| {
        plan["groups"][0].as_object_mut().unwrap().remove("to");
    }));
}
