//! Detects common mistakes in a group's command.
//!
//! A command's program may be installed only on other nodes. This module therefore rejects only
//! commands that no node could start.

use quorum_host::tools::locate;
use quorum_resources::kinds::{Outcome, Trouble, argv};
use std::collections::BTreeMap;
use std::env;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The kernel reads at most this many bytes of a script's first line.
const FIRST_LINE_MAX: u64 = 256;

/// Checks that the command could start.
pub(super) fn check(parameters: &BTreeMap<String, String>) -> Outcome {
    let directory = parameters.get("directory").map(PathBuf::from);
    let here = directory.unwrap_or_else(|| env::current_dir().unwrap_or_default());
    let home = env::home_dir().unwrap_or_default();
    let mistake = find_mistake(&argv(parameters)?, &here, &home);
    mistake.map_or(Ok(()), |why| Err(Trouble(why)))
}

/// Describes the mistake in `argv`, if any, for a user whose working directory is `here`.
fn find_mistake(argv: &[String], here: &Path, home: &Path) -> Option<String> {
    let program = argv.first()?;
    if let Some(path) = locate(program) {
        let path = path.display();
        return has_crlf_shebang(program).then(|| {
            format!("the first line of {path} has a Windows line ending. To fix it: sed -i 's/\\r$//' {path}")
        });
    }
    let variable = program.split_once('=').map(|(name, _)| name);
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    if variable.is_some_and(is_name) {
        return Some(format!(
            "{program} is not a program. To set a variable, use env: -- env {program} …"
        ));
    }
    if let Some(rest) = program.strip_prefix("~/") {
        let whole = home.join(rest);
        return Some(format!(
            "{program} needs a shell to expand it. Use {}",
            whole.display()
        ));
    }
    if let Some((first, _)) = program.split_once(char::is_whitespace) {
        locate(first)?;
        return Some(format!(
            "program {program:?} not found. To run a program with arguments, remove the \
             quotes: -- {program}"
        ));
    }
    if program.contains('/') && !program.starts_with('/') {
        let whole = here.join(program.strip_prefix("./").unwrap_or(program));
        return Some(format!(
            "{program} is a relative path. Use the absolute path: {}",
            whole.display()
        ));
    }
    None
}

/// Returns whether the script's `#!` line ends in CRLF. The kernel would treat the carriage return
/// as part of the interpreter's name.
fn has_crlf_shebang(program: &str) -> bool {
    let mut start = Vec::new();
    let script = locate(program).and_then(|path| File::open(path).ok());
    let read = script.map(|script| script.take(FIRST_LINE_MAX).read_to_end(&mut start));
    let first = start
        .split(|byte| *byte == b'\n')
        .next()
        .unwrap_or_default();
    matches!(read, Some(Ok(_))) && first.starts_with(b"#!") && first.ends_with(b"\r")
}

#[cfg(test)]
mod tests {
    use super::find_mistake;
    use std::path::Path;
    use test_support::Scratch;

    fn message_for(argv: &[&str]) -> String {
        let argv: Vec<String> = argv.iter().map(|&word| word.to_owned()).collect();
        find_mistake(&argv, Path::new("/srv/web"), Path::new("/root")).unwrap_or_default()
    }

    #[test]
    fn unstartable_command_is_refused_with_a_hint() {
        assert!(message_for(&["/bin/sleep infinity"]).ends_with("-- /bin/sleep infinity"));
        assert!(message_for(&["./run", "fast"]).ends_with("/srv/web/run"));
        assert!(message_for(&["bin/run"]).ends_with("/srv/web/bin/run"));
        assert!(message_for(&["~/run"]).ends_with("/root/run"));
        assert!(message_for(&["PORT=80", "sleep", "1"]).contains("-- env PORT=80"));
        let script = Scratch::vacant();
        std::fs::write(&script, "#!/bin/sh\r\nsleep 1\r\n").unwrap();
        let of_windows = message_for(&[script.to_str().unwrap()]);
        std::fs::write(&script, "#!/bin/sh\nprintf '\r\n'\n").unwrap();
        let good = message_for(&[script.to_str().unwrap()]);
        assert!(of_windows.contains("Windows line ending"), "{of_windows}");
        assert_eq!(good, "");
    }

    #[test]
    fn program_that_may_exist_on_another_node_is_accepted() {
        for argv in [
            ["sleep", "1"],
            ["/opt/elsewhere/run", "a=b"],
            ["only-there", "~/x"],
        ] {
            assert_eq!(message_for(&argv), "");
        }
    }
}
