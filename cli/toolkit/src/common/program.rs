//! Validates the command that will run once this node owns the disk. Validation happens before any
//! disk access, so that a typo cannot cause a reset or a failover.

use super::exit::{Exit, Failure};
use nix::unistd::{AccessFlags, access};
use quorum_host::delegation::Search;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

/// The shell's exit code for a missing program.
const NOT_FOUND: Exit = Exit::Command(127);

/// The shell's exit code for a program that cannot be executed.
const NOT_EXECUTABLE: Exit = Exit::Command(126);

/// The search path if `PATH` is unset (execvp(3)).
const DEFAULT_SEARCH_PATH: &str = "/bin:/usr/bin";

/// Rejects a trailing `--` without a command.
pub(crate) fn reject_empty_command(command: &[OsString]) -> Result<(), Failure> {
    let ends_with_separator = std::env::args_os()
        .next_back()
        .is_some_and(|last| last == "--");
    if command.is_empty() && ends_with_separator {
        return Err(Failure::usage(
            "missing command after --",
            "add a command after --, or omit --",
        ));
    }
    Ok(())
}

/// Refuses a command whose program cannot be started.
pub(crate) fn check_program_runnable(command: &[OsString]) -> Result<(), Failure> {
    reject_empty_command(command)?;
    let Some(program) = command.first() else {
        return Ok(());
    };
    let path = std::env::var_os("PATH").unwrap_or_else(|| DEFAULT_SEARCH_PATH.into());
    match find_program(program, &path) {
        Lookup::Found => Ok(()),
        Lookup::NotExecutable(file) => Err(Failure::new(
            NOT_EXECUTABLE,
            format!("not started: {} is not executable", file.display()),
            "check its permissions (chmod +x), or run it through its interpreter",
        )),
        Lookup::NotFound => Err(Failure::new(
            NOT_FOUND,
            format!("not started: program {} not found", program.display()),
            "use the full path; PATH here may differ from your shell's",
        )),
    }
}

/// Refuses a command whose work would run in a daemon, out of reach of a stop or a freeze.
pub(crate) fn reject_delegation(command: &[OsString]) -> Result<(), Failure> {
    let words = Vec::from_iter(command.iter().map(|word| word.display().to_string()));
    let directory = std::env::current_dir().unwrap_or_default();
    let mut search = Search::on_this_node(directory.to_str()).within_cgroup();
    let Some(delegation) = search.command(&words) else {
        return Ok(());
    };
    Err(Failure::new(
        Exit::Unsafe,
        format!(
            "not started: {} would run the command's work, and keep it running while another \
             host takes over",
            delegation.by
        ),
        "run the server itself in the foreground, or a container with `podman run --rm \
         --cgroups=disabled IMAGE`; if it may run on two hosts, pass --accept-unfenced-command",
    ))
}

#[derive(PartialEq, Eq, Debug)]
enum Lookup {
    Found,
    NotExecutable(PathBuf),
    NotFound,
}

/// Searches for `program` as execvp(3) does.
fn find_program(program: &OsStr, path: &OsStr) -> Lookup {
    let has_slash = program.as_encoded_bytes().contains(&b'/');
    let directories = if has_slash {
        vec![PathBuf::new()]
    } else {
        std::env::split_paths(path).collect()
    };
    let mut found = Lookup::NotFound;
    for file in directories.iter().map(|directory| directory.join(program)) {
        if !file.is_file() {
            continue;
        }
        if can_execute(&file) {
            return Lookup::Found;
        }
        if found == Lookup::NotFound {
            found = Lookup::NotExecutable(file);
        }
    }
    found
}

fn can_execute(file: &Path) -> bool {
    access(file, AccessFlags::X_OK).is_ok()
}

#[cfg(test)]
mod tests {
    use super::{Lookup, find_program};
    use std::ffi::OsStr;

    #[test]
    fn program_lookup_matches_execvp() {
        let find = |program: &str, path: &str| find_program(OsStr::new(program), OsStr::new(path));
        assert_eq!(find("sh", "/nowhere:/bin:/usr/bin"), Lookup::Found);
        assert_eq!(find("sh", "/nowhere"), Lookup::NotFound);
        assert_eq!(find("/bin/sh", "/nowhere"), Lookup::Found);
        assert_eq!(find("/bin/no-such-program", "/bin"), Lookup::NotFound);
        // A directory is not a program.
        assert_eq!(find("/bin", "/"), Lookup::NotFound);
        let text = "/etc/passwd";
        assert_eq!(find(text, "/bin"), Lookup::NotExecutable(text.into()));
    }
}
