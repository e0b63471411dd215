//! Checks that the product and the simulator build their machines only from a complete `Setup`.
//!
//! The released constructors and setters must stay, and they have defaults. A driver or a simulated
//! world that used one would compile although it had not supplied a new option.

use crate::sources;
use std::io;

/// Everything that runs an arbitration machine, relative to this crate.
const CHECKED_PATHS: [&str; 7] = [
    "arbiter/src",
    "disk-sim/src",
    "core/src",
    "service/src",
    "sim/src",
    "../cli/src",
    "../cli/toolkit/src",
];

/// The ways to configure a machine or an arbiter without naming every option.
const SHORTCUTS: [&str; 6] = [
    "Arbitration::new",
    "Tenancy::new",
    "stand_in_line(",
    "ask_first(",
    "..ContendOptions::default()",
    "..Setup",
];

fn shortcuts(source: &str) -> Vec<&str> {
    let code = source
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    code.filter(|line| SHORTCUTS.iter().any(|one| line.contains(one)))
        .collect()
}

#[test]
fn machines_are_built_only_from_a_complete_setup() -> io::Result<()> {
    let found = sources::search(&CHECKED_PATHS, &[], shortcuts)?;
    assert_eq!(found, Vec::<String>::new());
    Ok(())
}

#[test]
fn a_shortcut_is_found_in_code_but_not_in_a_comment() {
    let source = "// Arbitration::new(config)\nlet machine = Arbitration::new(config);";
    assert_eq!(shortcuts(source).len(), 1);
}
