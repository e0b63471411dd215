//! The last output of failed commands and health checks, read from files on every node.

use crate::base::Context;
use crate::base::client::Ask;
use crate::base::journal::time_text;
use crate::base::peer_query::{PeerQueries, Purpose};
use crate::base::question::{Question, Replies};
use crate::groups::health_checks::OUTPUT_SUFFIXES;
use quorum_api::extensible::Fields;
use quorum_api::requests::{FailedOutput, GetOutput};
use quorum_arbiter::host::node_files::Places;
use quorum_core::database::{Effect, Key, Transaction, TransactionPayload};
use quorum_net::files;
use quorum_resources::monitor::{has_groups_systemd_unit, output};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// Timeout for the nodes' replies. It is short because `qctl status` waits for the replies, and
/// must stay fast when a node has just died.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

const LINES_MAX: usize = 10;
const LINE_CHARS_MAX: usize = 300;

/// A node reports the output of at most this many resources, the latest failures first.
const RESOURCES_MAX: usize = 256;

pub(crate) fn gather_output(
    cx: &mut Context,
    queries: &mut PeerQueries,
    ask: Ask,
    GetOutput { group }: GetOutput,
) {
    let members = cx.members();
    queries.query_peers(
        cx,
        ask,
        Purpose::Output,
        &members,
        &Question::Output { group },
        REPLY_TIMEOUT,
    );
}

/// Returns a closure that reads this node's saved command output. Run the closure on another
/// thread.
pub(crate) fn local_output_reader(
    cx: &Context,
    group: Option<String>,
) -> impl FnOnce() -> Vec<FailedOutput> + Send + use<> {
    let (places, node) = (cx.places.clone(), cx.name_of(cx.me));
    move || {
        let (dir, rest) = (
            output::directory(&places.monitor()),
            full_output_location(&places),
        );
        let mut found = Vec::new();
        for group in group.map_or_else(|| names_in(&dir), |group| vec![group]) {
            for resource in names_in(&dir.join(&group)) {
                let Some(file) = output::file(&dir, &group, &resource) else {
                    continue;
                };
                let checked = OUTPUT_SUFFIXES
                    .iter()
                    .find_map(|end| resource.strip_suffix(end));
                found.extend(read(&file).map(|(time, lines)| {
                    FailedOutput::from(Fields::<FailedOutput> {
                        group: group.clone(),
                        resource: checked.unwrap_or(&resource).to_owned(),
                        node: node.clone(),
                        time,
                        lines,
                        rest: checked.map_or_else(|| rest.clone(), |_| file.display().to_string()),
                        from_check: checked.is_some(),
                    })
                }));
            }
        }
        found.sort_by(|one, other| other.time.cmp(&one.time));
        found.truncate(RESOURCES_MAX);
        found
    }
}

/// Removes the saved output of deleted groups and resources, so that a new one with the same name
/// does not inherit it.
pub(crate) fn prune_deleted_output(places: &Places, transaction: &Transaction) {
    if let TransactionPayload::Change(effects) = &transaction.what {
        for effect in effects {
            if let Effect::Delete(key) = effect {
                delete_output(places, key);
            }
        }
    }
}

fn delete_output(places: &Places, key: &Key) {
    let names: Vec<&str> = key.names().collect();
    let file = |group, resource: &str| {
        output::file(&output::directory(&places.monitor()), group, resource)
    };
    // Ignore errors: most resources have never failed, and have no file to remove.
    match names[..] {
        ["groups", group] => {
            let any = file(group, "any");
            drop(
                any.as_deref()
                    .and_then(Path::parent)
                    .map(fs::remove_dir_all),
            );
        }
        ["groups", group, "resources", resource] => {
            for suffix in OUTPUT_SUFFIXES.into_iter().chain([""]) {
                drop(file(group, &format!("{resource}{suffix}")).map(fs::remove_file));
            }
        }
        _ => {}
    }
}

/// Returns each resource's latest failure on any node, unless that failure printed nothing.
pub(crate) fn latest_failures(replies: &Replies) -> Vec<FailedOutput> {
    let parse = |reply: &Vec<u8>| serde_json::from_slice::<Vec<FailedOutput>>(reply).ok();
    let mut all: Vec<FailedOutput> = replies
        .by_node
        .values()
        .filter_map(parse)
        .flatten()
        .collect();
    all.sort_by(|one, other| one.time.cmp(&other.time));
    let by_name = |one: FailedOutput| {
        (
            (one.group.clone(), one.resource.clone(), one.from_check),
            one,
        )
    };
    let newest: BTreeMap<_, _> = all.into_iter().map(by_name).collect();
    let newest = newest.into_values();
    newest.filter(|one| !one.lines.is_empty()).collect()
}

fn names_in(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.collect()
}

/// Returns when the command exited, and its last lines.
fn read(file: &Path) -> Option<(String, Vec<String>)> {
    let bytes = files::read(file, output::TAIL_BYTES as u64).ok()??;
    let ended = fs::metadata(file).ok()?.modified().ok()?;
    let ms = u64::try_from(ended.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()?;
    Some((time_text(ms), last_lines(&bytes)))
}

/// Returns the last non-empty lines, without terminal control sequences.
fn last_lines(bytes: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(bytes);
    let lines = text.split(['\n', '\r']).map(printable);
    let mut lines: Vec<String> = lines.filter(|line| !line.is_empty()).collect();
    lines.split_off(lines.len().saturating_sub(LINES_MAX))
}

fn printable(line: &str) -> String {
    let mut plain = String::new();
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        if c == '\x1b' && chars.next_if_eq(&'[').is_some() {
            // Skip the escape sequence for a colour or a cursor movement, which ends at the first
            // letter.
            chars.find(char::is_ascii_alphabetic);
        } else {
            plain.push(if c.is_control() { ' ' } else { c });
        }
    }
    plain.trim_end().chars().take(LINE_CHARS_MAX).collect()
}

/// Returns where to find the complete output. Monitors inherit this process's standard error.
fn full_output_location(places: &Places) -> String {
    match fs::read_link("/proc/self/fd/2") {
        Ok(file) if file.is_absolute() => file.display().to_string(),
        _ if *places == Places::of_host() && has_groups_systemd_unit() => {
            "journalctl -u qctl-groups".to_owned()
        }
        _ => "the standard error of qctl serve".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{LINE_CHARS_MAX, LINES_MAX, last_lines};

    #[test]
    fn output_is_bounded_plain_text() {
        let printed = b"\x1b[31merror\x1b[0m:\tno B\xfccher\r\n\n\x1b]0;title\x07done";
        let lines = ["error: no B\u{fffd}cher", " ]0;title done"];
        assert_eq!(last_lines(printed), lines);
        let many = format!("{}{}", "line\n".repeat(50), "x".repeat(1000));
        let lines = last_lines(many.as_bytes());
        assert_eq!(lines.len(), LINES_MAX);
        assert_eq!(lines[LINES_MAX - 1].len(), LINE_CHARS_MAX);
    }
}
