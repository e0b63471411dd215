//! Completions for fish, for subcommands at any depth. clap's own generator stops at the second
//! level and ignores operands.

use clap::{Arg, Command};
use std::fmt::Write as _;

/// Fish functions that find the subcommands in a command line. They skip an option's value, unless
/// the value is also the name of a subcommand that could come next.
const FUNCTIONS: &str = "
function __qctl_verbs
    set -l verbs
    for word in (commandline -opc)[2..]
        set -l longer (string join ' ' -- $verbs $word)
        contains -- \"$longer\" $__qctl_known
        and set -a verbs $word
    end
    string join ' ' -- $verbs
end

function __qctl_at
    set -l verbs (__qctl_verbs)
    test \"$verbs\" = \"$argv\"
end

";

/// Generates the script. `root` must already be built.
pub(super) fn script(root: &Command) -> String {
    let (mut known, mut lines) = (Vec::new(), String::new());
    add_completions(root, "", &mut known, &mut lines);
    let known: Vec<String> = known.iter().map(|verbs| quoted(verbs)).collect();
    format!(
        "set -g __qctl_known {}\n{FUNCTIONS}{lines}",
        known.join(" ")
    )
}

/// Adds the completions for the subcommand path `verbs`, recursively.
fn add_completions(command: &Command, verbs: &str, known: &mut Vec<String>, lines: &mut String) {
    let here = format!(" -n '__qctl_at {verbs}'");
    let mut line = |place: &str, what: &str, about: Option<String>| {
        let about = about.map_or_else(String::new, |about| format!(" -d {}", quoted(&about)));
        // Writing to a `String` cannot fail.
        let _written = writeln!(lines, "complete -c qctl{place}{what}{about}");
    };
    if command.get_positionals().next().is_none() {
        line(&here, " -f", None);
    }
    // Global options are emitted only once, at the root.
    let own = |arg: &&Arg| verbs.is_empty() || !arg.is_global_set();
    for arg in command.get_arguments().filter(own) {
        let place = if arg.is_global_set() { "" } else { &here };
        let mut what = String::new();
        for short in arg.get_short_and_visible_aliases().unwrap_or_default() {
            let _written = write!(what, " -s {short}");
        }
        for long in arg.get_long_and_visible_aliases().unwrap_or_default() {
            let _written = write!(what, " -l {long}");
        }
        let values = value_completion_flags(arg);
        if !arg.is_positional() {
            let about = arg.get_help().map(one_line);
            line(place, &format!("{what}{values}"), about);
        } else if !values.is_empty() {
            line(place, &values, None);
        }
    }
    for sub in command.get_subcommands() {
        let name = sub.get_name();
        line(&here, &format!(" -a {name}"), sub.get_about().map(one_line));
    }
    // Skip `help`, which repeats every subcommand.
    for sub in command
        .get_subcommands()
        .filter(|sub| sub.get_name() != "help")
    {
        let longer = format!("{verbs} {}", sub.get_name())
            .trim_start()
            .to_owned();
        known.push(longer.clone());
        add_completions(sub, &longer, known, lines);
    }
}

/// Returns the `complete` flags for an option's value or an operand.
fn value_completion_flags(arg: &Arg) -> String {
    if !arg.get_num_args().is_some_and(|count| count.takes_values()) {
        return String::new();
    }
    let possible = arg.get_possible_values();
    let possible: Vec<String> = possible
        .iter()
        .filter(|value| !value.is_hide_set())
        .map(|value| {
            let help = value.get_help().map(one_line).unwrap_or_default();
            format!("{}\\t{}", value.get_name(), quoted(&help))
        })
        .collect();
    let requires = if arg.is_positional() { "" } else { " -r" };
    if possible.is_empty() {
        // Fall back to file names: most arguments take a file or a disk, and there is no better
        // choice for the rest.
        return requires.to_owned();
    }
    format!("{requires} -f -a {}", quoted(&possible.join(" ")))
}

fn one_line(text: &clap::builder::StyledStr) -> String {
    text.to_string().replace('\n', " ")
}

/// Quotes `text` as a fish string literal.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}
