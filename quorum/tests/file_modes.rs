//! Checks that the daemons leave no file's mode to the umask.

use crate::sources;
use std::io;

const CHECKED_PATHS: [&str; 7] = [
    "arbiter/src",
    "net/src",
    "resources/src",
    "service/src",
    "../cli/src/node",
    "../cli/toolkit/src/arbitrate",
    "../cli/toolkit/src/pacemaker",
];

const SKIPPED_PATHS: [&str; 4] = [
    "test_dir.rs",
    // This writes the kernel's settings.
    "address/foreign.rs",
    // These act as PostgreSQL's user, inside its private directory.
    "postgresql/archive.rs",
    "postgresql/refill.rs",
];

/// Ignores longer names, such as `DiskFile::create`.
fn calls_function(line: &str, call: &str) -> bool {
    let before = line.split_once(call).map(|(before, _)| before);
    before.is_some_and(|before| !before.ends_with(char::is_alphanumeric))
}

fn find_default_modes(source: &str) -> Vec<&str> {
    let calls = [
        "File::create",
        "fs::write(",
        "create_dir_all",
        "create(true).open(",
    ];
    let lines = source.lines().filter(|line| !line.contains("\"/proc/"));
    lines
        .filter(|line| calls.iter().any(|call| calls_function(line, call)))
        .collect()
}

#[test]
fn daemons_create_files_only_with_a_chosen_mode() -> io::Result<()> {
    assert_eq!(find_default_modes("File::create(lock)?").len(), 1);
    let found = sources::search(&CHECKED_PATHS, &SKIPPED_PATHS, find_default_modes)?;
    assert!(found.is_empty(), "use scsi::host::files: {found:#?}");
    Ok(())
}
