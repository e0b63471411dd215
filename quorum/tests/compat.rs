//! Checks the spellings in which version 0.1.3 sends facts, and that only `compat` knows them.

use crate::sources;
use quorum_core::guest::Notice;
use quorum_core::migration::{group_of_side, source_side};
use quorum_resources::kinds::internal::{GuestRemark, describe_exit, is_process_exit};
use std::io;
use std::time::Duration;

/// The beginnings of string literals that encode a fact.
const SPELLINGS: [&str; 16] = [
    "(changes)",
    "(disk)",
    "(expired)",
    "(fencing)",
    "(https)",
    "(mount)",
    "(node)",
    "(off)",
    "(power)",
    "(reference)",
    "(state)",
    "+fault",
    "+foreign",
    "+in",
    "+out",
    "+warning",
];

fn find_spellings(source: &str) -> Vec<&str> {
    let is_encoded = |text: &str| SPELLINGS.iter().any(|start| text.starts_with(start));
    let lines = source.lines();
    lines
        .filter(|line| line.split('"').skip(1).step_by(2).any(is_encoded))
        .collect()
}

#[test]
fn only_compat_spells_the_disguised_keys() -> io::Result<()> {
    let roots = [
        "api/src",
        "core/src",
        "resources/src",
        "service/src",
        "sim/src",
    ];
    let found = sources::search(&roots, &["compat"], find_spellings)?;
    assert!(found.is_empty(), "use the typed value: {found:#?}");
    assert!(!sources::search(&["core/src/compat"], &[], find_spellings)?.is_empty());
    Ok(())
}

#[test]
fn pseudo_groups_keep_their_names() {
    assert_eq!(Notice::Foreign.key("web"), "web+foreign");
    assert_eq!(source_side("web"), "web+out");
    assert_eq!(group_of_side("web+in"), Some("web"));
}

#[test]
fn the_texts_of_an_old_worker_are_understood() {
    let copying = GuestRemark::Progress(Duration::from_secs(12));
    for (text, remark) in [
        ("", GuestRemark::Cleared),
        ("12 s, libvirt is preparing the copy", copying),
        ("runs: after 12 s, it was aborted", GuestRemark::Finished),
        (
            "moved here live, with a downtime of about 9 ms",
            GuestRemark::MovedLive,
        ),
        ("paused for 12 s, by its disk", GuestRemark::Other),
    ] {
        assert_eq!(GuestRemark::of(text), remark, "{text}");
    }
    assert_eq!(describe_exit(137), "it was killed by signal 9");
    assert!(is_process_exit(&describe_exit(1)));
    assert!(!is_process_exit("it was not fully cleaned up"));
}
