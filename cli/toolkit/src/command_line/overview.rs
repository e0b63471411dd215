//! The list of commands in `qctl --help`, grouped by task.

use super::root::Cli;
use crate::variant::Variant;
use clap::{Command, CommandFactory};

const CLUSTER_TASKS: [(&str, &[&str]); 3] = [
    (
        "Set up a cluster",
        &[
            "cluster", "node", "witness", "network", "access", "config", "serve",
        ],
    ),
    (
        "Run services",
        &["group", "resource", "secret", "app", "roll"],
    ),
    (
        "Monitor and troubleshoot",
        &[
            "status", "why", "plan", "events", "history", "alert", "console",
        ],
    ),
];

const TOOLKIT_TASKS: [(&str, &[&str]); 3] = [
    (
        "Work with quorum disks",
        &["disk", "log", "arbitrate", "elect", "pacemaker"],
    ),
    ("Try out and measure", &["demo", "target", "sim", "bench"]),
    ("Reference", &["version", "schema", "completions", "man"]),
];

/// Returns the names of the top-level commands that only the full program has.
pub(crate) fn cluster_commands() -> impl Iterator<Item = &'static str> {
    CLUSTER_TASKS
        .into_iter()
        .flat_map(|(_, names)| names)
        .copied()
}

/// Returns the command-line parser. Its help uses a custom template, because clap can list
/// subcommands under only one heading.
pub fn root_command<V: Variant>() -> Command {
    let root = Cli::<V>::command();
    let styles = root.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    template += V::HELP_NOTE;
    for (task, names) in CLUSTER_TASKS.into_iter().chain(TOOLKIT_TASKS) {
        let commands = names.iter().filter_map(|name| root.find_subcommand(name));
        let shown = Vec::from_iter(commands.filter(|command| !command.is_hide_set()));
        if shown.is_empty() {
            continue;
        }
        template += &format!("\n{header}{task}:{header:#}\n");
        for command in shown {
            let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
            template += &format!("  {literal}{name:11}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Global options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}
