//! The list of commands in `qctl --help`, grouped by task.

use super::root::Cli;
use clap::{Command, CommandFactory};

const COMMANDS_BY_TASK: [(&str, &[&str]); 6] = [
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
    (
        "Work with quorum disks",
        &["disk", "log", "arbitrate", "pacemaker"],
    ),
    ("Try out and measure", &["demo", "target", "sim", "bench"]),
    ("Reference", &["version", "schema", "completions", "man"]),
];

/// Returns the command-line parser. Its help uses a custom template, because clap can list
/// subcommands under only one heading.
pub(crate) fn root_command() -> Command {
    let root = Cli::command();
    let styles = root.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (task, names) in COMMANDS_BY_TASK {
        template += &format!("\n{header}{task}:{header:#}\n");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
            template += &format!("  {literal}{name:11}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Global options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    #[test]
    fn help_lists_every_visible_command_once() {
        let root = super::root_command();
        let help = root.clone().render_help().to_string();
        for command in root.get_subcommands() {
            let line = format!("\n  {} ", command.get_name());
            let expected = usize::from(!command.is_hide_set());
            assert_eq!(help.matches(&line).count(), expected, "{line}");
        }
    }
}
