//! Validates the command that will run once the disk is owned. This happens before the disk is
//! touched, so that a typo cannot cause a reset or a failover.

use crate::exit::{Exit, Failure};
use nix::unistd::{AccessFlags, access};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

/// The shell's exit code for a missing program.
const NOT_FOUND: Exit = Exit::Command(127);

/// The shell's exit code for a program that cannot be executed.
const NOT_EXECUTABLE: Exit = Exit::Command(126);

/// The search path if `PATH` is unset (execvp(3)).
const PATH: &str = "/bin:/usr/bin";

/// Rejects a trailing `--` without a command.
pub(crate) fn refuse_none(command: &[OsString]) -> Result<(), Failure> {
    let ends_there = std::env::args_os()
        .next_back()
        .is_some_and(|last| last == "--");
    if command.is_empty() && ends_there {
        return Err(Failure::usage(
            "there is no command behind --",
            "name the command behind it, or leave -- out",
        ));
    }
    Ok(())
}

/// Refuses a command whose program cannot be started.
pub(crate) fn refuse_unknown(command: &[OsString]) -> Result<(), Failure> {
    refuse_none(command)?;
    let Some(program) = command.first() else {
        return Ok(());
    };
    let path = std::env::var_os("PATH").unwrap_or_else(|| PATH.into());
    match look(program, &path) {
        Lookup::Yes => Ok(()),
        Lookup::NotExecutable(file) => Err(Failure::new(
            NOT_EXECUTABLE,
            format!("not started: {} cannot be executed", file.display()),
            "see its permissions (chmod +x), or name the program that reads it",
        )),
        Lookup::No => Err(Failure::new(
            NOT_FOUND,
            format!("not started: there is no program {}", program.display()),
            "name it by its full path; PATH may be another one here than in your shell",
        )),
    }
}

#[derive(PartialEq, Eq, Debug)]
enum Lookup {
    Yes,
    NotExecutable(PathBuf),
    No,
}

/// Searches for `program` as execvp(3) does.
fn look(program: &OsStr, path: &OsStr) -> Lookup {
    let by_its_path = program.as_encoded_bytes().contains(&b'/');
    let folders = if by_its_path {
        vec![PathBuf::new()]
    } else {
        std::env::split_paths(path).collect()
    };
    let mut found = Lookup::No;
    for file in folders.iter().map(|folder| folder.join(program)) {
        if !file.is_file() {
            continue;
        }
        if can_execute(&file) {
            return Lookup::Yes;
        }
        if found == Lookup::No {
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
    use super::{Lookup, look};
    use std::ffi::OsStr;

    #[test]
    fn a_program_is_found_as_the_kernel_will_find_it() {
        let look = |program: &str, path: &str| look(OsStr::new(program), OsStr::new(path));
        assert_eq!(look("sh", "/nowhere:/bin:/usr/bin"), Lookup::Yes);
        assert_eq!(look("sh", "/nowhere"), Lookup::No);
        assert_eq!(look("/bin/sh", "/nowhere"), Lookup::Yes);
        assert_eq!(look("/bin/no-such-program", "/bin"), Lookup::No);
        // A directory is not a program.
        assert_eq!(look("/bin", "/"), Lookup::No);
        let text = "/etc/passwd";
        assert_eq!(look(text, "/bin"), Lookup::NotExecutable(text.into()));
    }
}
