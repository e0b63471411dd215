//! `qctl status --nagios`: one line and an exit code, as Nagios and Icinga expect of a plugin.

use super::health;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{Colour, Output};
use quorum_api::documents::{HealthState, Status};
use std::ffi::OsString;
use std::process::ExitCode;

/// Returns whether a command line that could not be parsed was meant to run the plugin.
pub(crate) fn is_requested(arguments: &[OsString]) -> bool {
    let own = arguments.iter().take_while(|word| *word != "--");
    own.skip_while(|word| *word != "status")
        .any(|word| word == "--nagios")
}

/// Reports a wrong command line as `UNKNOWN`. Its usual exit code would mean `WARNING`.
pub(crate) fn report_usage_error(error: &clap::Error) -> ExitCode {
    let text = error.render().to_string();
    let message = text
        .lines()
        .next()
        .unwrap_or_default()
        .trim_start_matches("error: ");
    let mut output = Output::new(false, Colour::Auto);
    let result = report(
        &mut output,
        Err(Failure::usage(message, "qctl status --help")),
    );
    output.end(result)
}

/// Prints the line. A status that could not be fetched is `UNKNOWN`.
pub(crate) fn report(
    output: &mut Output,
    fetched: Result<Status, Failure>,
) -> Result<Exit, Failure> {
    let (code, line) = match fetched {
        Ok(reply) => describe(reply),
        Err(why) => (3, format!("UNKNOWN - {}", plain(&why.message))),
    };
    output.print_raw(format!("QCTL {line}\n").as_bytes())?;
    Ok(Exit::Command(code))
}

fn describe(status: Status) -> (u8, String) {
    let (headline, health) = (status.headline, status.health);
    // A headline that is shortened would only repeat the beginning of a line.
    let headline = headline.filter(|line| health.summary.contains(line));
    let lines = Vec::from_iter(health::lines(headline.as_deref(), &health));
    let summary = plain(&lines.join("; "));
    let (code, word, text) = match health.state {
        HealthState::Healthy => (0, "OK", "healthy".to_owned()),
        HealthState::Degraded => (1, "WARNING", format!("degraded: {summary}")),
        HealthState::Down | _ => (2, "CRITICAL", format!("down: {summary}")),
    };
    let wanted = status.groups.iter().filter(|group| group.wanted);
    let line = format!(
        "{word} - {} is {text} | nodes_online={};;;0;{} groups_online={};;;0;{}",
        status.cluster,
        status
            .nodes
            .iter()
            .filter(|node| matches!(node.state.as_str(), "online" | "paused"))
            .count(),
        status.nodes.len(),
        wanted
            .clone()
            .filter(|group| group.state == "online")
            .count(),
        wanted.count(),
    );
    (code, line)
}

/// Replaces the characters that would end the line or start the performance data.
fn plain(text: &str) -> String {
    text.replace(|letter: char| letter == '|' || letter.is_control(), " ")
}
