//! The parameters of the built-in resource types.

use test_support::docs::{assert_generated, table};

#[test]
fn every_parameter_is_listed() {
    let mut text = String::new();
    for kind in quorum_resources::kinds::kinds() {
        let rows = kind.parameters.iter().map(|one| {
            let required = if one.is_needed { " (required)" } else { "" };
            [format!("`{}`{required}", one.name), one.what.to_owned()]
        });
        let parameters = table(["parameter", "meaning"], rows);
        text += &format!(
            "\n## `{}`\n\nThis is {}.\n\n{parameters}",
            kind.name, kind.what
        );
    }
    assert_generated("parameters.md", "parameters", &text);
}
