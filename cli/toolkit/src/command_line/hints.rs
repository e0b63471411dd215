//! Suggests the right `qctl` command when a user types another cluster manager's command, or a
//! synonym of a `qctl` subcommand.
//!
//! A hint applies only if both the noun and the verb of the typed command match. For example,
//! `group remove` never gets a hint about nodes.

use super::sg_persist;
use super::tables::{OTHER_TOOLS, SYNONYMS};
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The program names of cluster tools. Users omit the name when they type such a tool's command
/// after `qctl`. PowerShell is not listed, because a cmdlet does not start with a program name.
const OMITTED_PROGRAM_NAMES: [&str; 4] = ["pcs", "crm", "ha-manager", "qctl"];

/// The upgrade step for an option that version 0.1.6 had.
const INSTEAD_OF_THEN: &str = "qctl arbitrate DISK -- CMD   (--then is gone, because its command was never stopped; keep CMD in the foreground)";

/// Returns the equivalent `qctl` command, filled in with the names that the user typed.
fn hint(typed: &[String]) -> Option<String> {
    let is_option = |word: &&String| word.starts_with('-');
    let words = typed.iter().filter(|word| !is_option(word));
    let words: Vec<&str> = words.map(String::as_str).collect();
    let lines = SYNONYMS.iter().chain(OTHER_TOOLS);
    let lines = lines.flat_map(|(there, here)| there.split(", ").map(move |one| (one, *here)));
    let fitting = lines.filter_map(|(there, here)| {
        let (count, here) = match_pattern(there, here, &words)?;
        let options = typed.iter().filter(is_option);
        let shared = options.filter(|option| there.split(' ').any(|word| word == option.as_str()));
        Some((count + shared.count(), here))
    });
    // Prefer the pattern that matches the most words. If several patterns tie, use the first.
    let mut best: Option<(usize, String)> = None;
    for (count, here) in fitting {
        if best.as_ref().is_none_or(|(most, _)| count > *most) {
            best = Some((count, here));
        }
    }
    best.map(|(_, here)| here)
        .or_else(|| search_by_noun_and_verb(&words))
}

/// Matches the typed words against a pattern, and returns `None` on a mismatch. Otherwise returns
/// the number of matching words, and the equivalent `qctl` command with the user's names filled in.
fn match_pattern(there: &str, here: &str, typed: &[&str]) -> Option<(usize, String)> {
    let mut line = there.split(' ').filter(|word| !word.starts_with('-'));
    let first = line.next()?;
    let line: Vec<&str> = if OMITTED_PROGRAM_NAMES.contains(&first) {
        line.collect()
    } else {
        [first].into_iter().chain(line).collect()
    };
    let (mut names, mut count) = (Vec::new(), 0);
    for (place, wanted) in line.iter().enumerate() {
        let typed = typed.get(place);
        if !is_placeholder(wanted) {
            if !typed?.eq_ignore_ascii_case(wanted) {
                return None;
            }
            count += 1;
        } else if let Some(typed) = typed.filter(|typed| !typed.contains('=')) {
            // A resource is GROUP.NAME, while a group name usually has no dot.
            let has_dot = typed.contains('.');
            if *wanted == "RESOURCE" && !has_dot || *wanted == "GROUP" && has_dot {
                return None;
            }
            names.push((*wanted, *typed));
        }
    }
    let named = |word: &str| {
        let found = names.iter().find(|(name, _)| *name == word);
        found.map_or_else(|| word.to_owned(), |(_, typed)| (*typed).to_owned())
    };
    // GROUP.NAME consists of two placeholders.
    let whole = |word: &str| word.split('.').map(named).collect::<Vec<_>>().join(".");
    let here: Vec<String> = here.split(' ').map(whole).collect();
    (count > 0).then(|| (count, here.join(" ")))
}

/// Returns whether `word` is in capitals, and so stands for a name that the user supplies.
fn is_placeholder(word: &str) -> bool {
    word.starts_with(|letter: char| letter.is_ascii_uppercase())
        && !word.contains(|letter: char| letter.is_ascii_lowercase())
}

/// Looks for other tools' commands that contain the typed noun and verb in any position.
fn search_by_noun_and_verb(typed: &[&str]) -> Option<String> {
    let [noun, verb, ..] = typed else {
        return None;
    };
    let is_in = |line: &str, word: &str| line.split([' ', ',']).any(|one| one == word);
    let lines = OTHER_TOOLS
        .iter()
        .filter(|(there, here)| is_in(there, verb) && (is_in(there, noun) || is_in(here, noun)));
    let lines: Vec<String> = lines
        .map(|(there, here)| format!("{here}   (equivalent of {there})"))
        .collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Returns the `qctl` equivalent of another tool's subcommand or option. Suggesting a similar
/// spelling instead could give the opposite meaning, such as `remove` for `move`.
pub(crate) fn for_error(error: &clap::Error) -> Option<String> {
    let is_option = error.kind() == ErrorKind::UnknownArgument;
    let context = if is_option {
        ContextKind::InvalidArg
    } else {
        ContextKind::InvalidSubcommand
    };
    let Some(ContextValue::String(word)) = error.get(context) else {
        return None;
    };
    let typed = std::env::args_os().skip(1);
    let typed = typed.map(|word| word.to_string_lossy().into_owned());
    let typed: Vec<String> = typed.collect();
    // The error names an option without a value that is attached to it.
    let is_refused = |one: &String| one == word || is_option && one.starts_with(word.as_str());
    let unknown = typed.iter().position(is_refused)?;
    let (before, rest) = typed.split_at(unknown);
    if word == "--then" && before.iter().any(|one| one == "arbitrate") {
        return Some(INSTEAD_OF_THEN.to_owned());
    }
    let equivalent = sg_persist::hint(before, rest);
    if is_option || equivalent.is_some() {
        return equivalent;
    }
    // Try each starting position, because the first words may be option values.
    let mut from = 0..=unknown;
    from.find_map(|from| hint(typed.get(from..)?))
}

#[cfg(test)]
mod tests {
    use super::hint;

    /// Commands from other tools that users may type after `qctl` out of habit, each with the
    /// expected hint.
    const FOREIGN_COMMAND_CASES: [(&str, &str); 57] = [
        // pcs
        (
            "cluster setup alpha a b",
            "qctl cluster create alpha --disk DISK",
        ),
        ("cluster status", "qctl status"),
        (
            "cluster node add c",
            "qctl cluster invite | ssh c qctl cluster join",
        ),
        ("cluster node remove c", "qctl node evict c"),
        ("node standby b", "qctl node pause b"),
        ("node unstandby b", "qctl node resume b"),
        (
            "resource create web.ip ocf:heartbeat:IPaddr2 ip=10.0.0.50",
            "qctl resource add web.ip ocf:heartbeat:IPaddr2 KEY=VALUE",
        ),
        (
            "resource create vip ocf:heartbeat:IPaddr2 ip=10.0.0.50",
            "qctl resource add GROUP.vip ocf:heartbeat:IPaddr2 KEY=VALUE",
        ),
        ("resource delete web.ip", "qctl resource remove web.ip"),
        ("resource move web b", "qctl group move web b"),
        ("resource restart web", "qctl group restart web"),
        ("resource disable web", "qctl group stop web"),
        ("resource enable web", "qctl group start web"),
        ("resource disable web.ip", "qctl resource stop web.ip"),
        ("resource unmanage web", "qctl group hold web"),
        ("resource manage web", "qctl group unhold web"),
        ("resource cleanup web.ip", "qctl resource clear web.ip"),
        ("resource status", "qctl group list"),
        ("resource agents", "qctl resource kinds"),
        (
            "resource describe ocf:heartbeat:nginx",
            "qctl resource kinds ocf:heartbeat:nginx",
        ),
        (
            "resource group add web ip",
            "qctl group create web -- COMMAND",
        ),
        (
            "constraint location web prefers b",
            "qctl group set web prefer=NODE",
        ),
        ("property", "qctl config list"),
        // crm
        ("configure show", "qctl config list"),
        (
            "configure primitive web ocf:heartbeat:nginx",
            "qctl resource add GROUP.web ocf:heartbeat:nginx KEY=VALUE",
        ),
        ("resource migrate web b", "qctl group move web b"),
        ("resource stop web", "qctl group stop web"),
        ("resource start web", "qctl group start web"),
        ("node online b", "qctl node resume b"),
        ("cluster health", "qctl cluster check"),
        // Windows' Failover Clusters
        ("Get-Cluster", "qctl status"),
        ("Get-ClusterNode", "qctl node list"),
        ("Get-ClusterGroup", "qctl group list"),
        ("Get-ClusterResource", "qctl resource list"),
        ("Get-ClusterLog", "qctl events"),
        (
            "New-Cluster -Name alpha",
            "qctl cluster create alpha --disk DISK",
        ),
        (
            "Add-ClusterNode c",
            "qctl cluster invite | ssh c qctl cluster join",
        ),
        ("Move-ClusterGroup web -Node b", "qctl group move web b"),
        ("Start-ClusterGroup web", "qctl group start web"),
        ("stop-clustergroup web", "qctl group stop web"),
        ("Remove-ClusterGroup web", "qctl group delete web"),
        ("Suspend-ClusterNode b -Drain", "qctl node pause b"),
        ("Resume-ClusterNode b", "qctl node resume b"),
        ("Test-Cluster", "qctl cluster check"),
        // Proxmox
        ("migrate web b", "qctl group move web b"),
        ("config", "qctl config list"),
        ("remove web", "qctl group delete web"),
        // Synonyms of our verbs
        ("group remove ip2", "qctl group delete ip2"),
        ("group add web", "qctl group create web -- COMMAND"),
        ("group status web", "qctl group show web"),
        ("node remove b", "qctl node evict b"),
        ("node drain b", "qctl node pause b"),
        (
            "cluster init alpha",
            "qctl cluster create alpha --disk DISK",
        ),
        ("cluster leave", "qctl node leave"),
        ("nodes", "qctl node list"),
        ("move web b", "qctl group move web b"),
        ("logs", "qctl events"),
    ];

    #[test]
    fn commands_of_other_tools_get_the_equivalent_as_a_hint() {
        for (typed, here) in FOREIGN_COMMAND_CASES {
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            assert_eq!(hint(&words).as_deref(), Some(here), "qctl {typed}");
        }
    }

    #[test]
    fn matching_verb_with_another_noun_gets_no_hint() {
        for typed in ["network move lan", "disk standby /dev/sdb", "teapot"] {
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            assert_eq!(hint(&words), None, "qctl {typed}");
        }
    }
}
