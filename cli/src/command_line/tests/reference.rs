//! Generates the tables of `docs/reference/commands.md`, and the saved help texts.

use qctl_toolkit::command_line::tables::OTHER_TOOLS;
use qctl_toolkit::common::exit::Exit;
use test_support::docs::{assert_generated, assert_saved, table};

#[test]
fn every_exit_code_is_listed() {
    let rows = Exit::ALL.map(|exit| [exit.code().to_string(), exit.description().to_owned()]);
    assert_generated(
        "commands.md",
        "exit codes",
        &table(["code", "meaning"], rows),
    );
}

#[test]
fn every_equivalent_of_another_tool_is_listed() {
    let rows = OTHER_TOOLS.iter().map(|(there, here)| {
        [
            format!("`{}`", there.replace(", ", "`, `")),
            format!("`{here}`"),
        ]
    });
    assert_generated(
        "commands.md",
        "other tools",
        &table(["other tool", "`qctl`"], rows),
    );
}

#[test]
fn the_help_texts_are_the_saved_ones() {
    let mut commands = super::commands();
    commands.sort_by(|one, other| one.0.cmp(&other.0));
    let pages = commands.into_iter().map(|(name, command)| {
        let command = command.term_width(100);
        let help = command
            .mut_args(|argument| argument.hide_env_values(true))
            .render_long_help();
        format!("==== {name}\n{help}\n")
    });
    assert_saved("help.txt", &String::from_iter(pages));
}
