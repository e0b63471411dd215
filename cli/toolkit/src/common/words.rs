//! Human-readable descriptions of SCSI codes and commands.

use quorum_protocol::arbitration::{KeyParts, StopMark};
use scsi::reservation::{Key, RegisterOptions, Verb};
use std::borrow::Cow;
use std::fmt::Display;

/// Quotes a name so that it can be pasted into a shell. For example, `emu:q?nexus=a` contains a
/// metacharacter.
pub fn quoted(name: impl Display) -> String {
    let name = name.to_string();
    // Quoting fails only on a NUL byte, and such a name cannot be opened anyway.
    shlex::try_quote(&name).map_or_else(|_| name.clone(), Cow::into_owned)
}

/// Describes the key's owner, if the key has the format that arbiters register.
pub(crate) fn key_owner(key: Key) -> Option<String> {
    if let Some(mark) = StopMark::decode(key) {
        return Some(mark.to_string());
    }
    KeyParts::decode(key).map(|parts| {
        format!(
            "node {} of cluster {}, serial {}",
            parts.node.0, parts.cluster, parts.serial
        )
    })
}

/// Formats a command with all its parameters, for plans and reports.
pub(crate) fn describe_verb(verb: &Verb) -> String {
    let key = |key: &Option<Key>| key.map_or_else(|| "0".to_owned(), |key| key.to_string());
    let parameters = match verb {
        Verb::TestUnitReady
        | Verb::ReadState
        | Verb::ReadCapabilities
        | Verb::Spc2Reserve
        | Verb::Spc2Release
        | Verb::ClearTaskSet => String::new(),
        Verb::Register {
            existing,
            new,
            options,
        } => format!(
            " key {} new {}{}",
            key(existing),
            key(new),
            describe_register_options(options)
        ),
        Verb::RegisterIgnoringExisting { new, options } => {
            format!(" new {}{}", key(new), describe_register_options(options))
        }
        Verb::Reserve { key, kind } | Verb::Release { key, kind } => {
            format!(" key {key} type {kind}")
        }
        Verb::Clear { key } => format!(" key {key}"),
        Verb::Preempt {
            key: own,
            victim,
            kind,
            abort: _,
        } => format!(" key {own} victim {} type {kind}", key(victim)),
        Verb::Move {
            key,
            new,
            unregister,
            aptpl,
            to,
            relative_target_port,
        } => {
            let unregister = if *unregister { " UNREG" } else { "" };
            let aptpl = if *aptpl { " APTPL" } else { "" };
            format!(" key {key} new {new} to {to}>{relative_target_port}{unregister}{aptpl}")
        }
        Verb::ReplaceLost { new, kind } => format!(" new {new} type {kind}"),
        Verb::Reset { escalate, .. } => {
            if *escalate {
                " (the host may escalate)".to_owned()
            } else {
                " (no escalation)".to_owned()
            }
        }
    };
    format!("{}{parameters}", verb.name())
}

fn describe_register_options(options: &RegisterOptions) -> String {
    let mut text = String::new();
    if options.aptpl {
        text.push_str(" APTPL");
    }
    if options.all_target_ports {
        text.push_str(" ALL_TG_PT");
    }
    for initiator in &options.also {
        text.push_str(&format!(" SPEC_I_PT {initiator}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn name_is_quoted_only_if_it_has_shell_metacharacters() {
        assert_eq!(
            quoted("/dev/disk/by-id/wwn-0x5000"),
            "/dev/disk/by-id/wwn-0x5000"
        );
        assert_eq!(quoted("emu:q?nexus=a&size=8M"), "'emu:q?nexus=a&size=8M'");
    }
}
