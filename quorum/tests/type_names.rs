//! Checks that product code asks for a resource type's properties instead of comparing its name.
//! The resource types' own code is exempt.
//!
//! This test searches the source text line by line. It finds the usual ways of comparing a resource
//! type's name, but not all of them.

use crate::sources;
use quorum_core::kinds::ALL;
use std::io;

/// The product code that handles resources, relative to this crate.
const CHECKED_PATHS: [&str; 12] = [
    "api/src",
    "core/src",
    "net/src",
    "resources/src/kinds/faults.rs",
    "resources/src/kinds/rehearsal.rs",
    "resources/src/kinds/standby",
    "resources/src/kinds/table.rs",
    "resources/src/kinds/updates.rs",
    "resources/src/monitor",
    "service/src",
    "../cli/src",
    "../cli/toolkit/src",
];

/// The files that are not checked: the table that describes the resource types.
const SKIPPED_PATHS: [&str; 1] = ["core/src/kinds.rs"];

/// The constants that hold a resource type's name. They are meant for code that creates a resource.
const TYPE_NAME_CONSTANTS: [&str; 3] = ["COMMAND", "GUEST", "TYPE"];

const COMPARISONS: [&str; 7] = [
    "==",
    "!=",
    "matches!(",
    ".contains(",
    ".eq(",
    ".starts_with(",
    ".strip_prefix(",
];

fn names_a_type(code: &str) -> bool {
    let mut literals = code.split('"').skip(1).step_by(2);
    let mut words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
    literals.any(|text| {
        ALL.iter()
            .any(|facts| text.split(':').next() == Some(facts.name))
    }) || words.any(|word| TYPE_NAME_CONSTANTS.contains(&word))
}

/// Returns the lines that compare or match a resource's kind against the name of a resource type.
fn find_type_comparisons(source: &str) -> Vec<&str> {
    let lines = source
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with("//"));
    let mut matches_on_kind = false;
    let mut found = Vec::new();
    for line in lines {
        // A name such as `address` can also be a parameter's name, so count only lines that are
        // about a resource type.
        let is_about_kind = line.contains("kind") || line.contains("about.name");
        if line.contains("match ") {
            matches_on_kind = is_about_kind;
        }
        let compares = is_about_kind && COMPARISONS.iter().any(|one| line.contains(one));
        let arm = line.split_once("=>").filter(|_| matches_on_kind);
        if compares && names_a_type(line) || arm.is_some_and(|(pattern, _)| names_a_type(pattern)) {
            found.push(line);
        }
    }
    found
}

#[test]
fn product_code_compares_no_type_name() -> io::Result<()> {
    let found = sources::search(&CHECKED_PATHS, &SKIPPED_PATHS, find_type_comparisons)?;
    assert!(found.is_empty(), "ask TypeFacts or HostFacts: {found:#?}");
    Ok(())
}

#[test]
fn the_usual_comparisons_are_found() {
    for source in [
        r#"one.kind == "mirror""#,
        "one.kind != migration::GUEST",
        r#"kind.starts_with("ocf:")"#,
        r#"["address", "filesystem"].contains(&kind)"#,
        "match kind {\nSome(vm::TYPE) => 2,",
    ] {
        assert_eq!(find_type_comparisons(source).len(), 1, "{source}");
    }
    assert!(find_type_comparisons("kind: COMMAND.to_owned(),").is_empty());
}
