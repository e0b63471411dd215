//! The runtime directory through which one resource receives its secrets.
//!
//! ```text
//!   SECRET           a secret that the resource reads as a file
//!   .env/VARIABLE    a secret for its environment
//! ```
//!
//! The service writes the directory before each start, so no value passes through a monitor. Root
//! owns the directories, so a resource's user cannot replace a file with a link.

use crate::kinds::{Outcome, Trouble};
use quorum_core::secret::SecretUse;
use scsi::host::files::{Readers, create_dirs, create_for};
use std::ffi::OsString;
use std::fs::{self, DirEntry};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::Path;

/// The environment variable with the directory's path.
pub const DIRECTORY_VAR: &str = "QCTL_SECRETS";

/// The subdirectory for variables. A secret's name cannot begin with a dot.
const VARIABLES: &str = ".env";

/// Creates `ROOT/GROUP/RESOURCE` with these secrets and their values.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn write(directory: &Path, secrets: &[(SecretUse<'_>, &str)]) -> io::Result<()> {
    let variables = directory.join(VARIABLES);
    create_dirs(&variables)?;
    fs::set_permissions(&variables, PermissionsExt::from_mode(0o700))?;
    for level in directory.ancestors().take(3) {
        fs::set_permissions(level, PermissionsExt::from_mode(0o711))?;
    }
    for (entry, value) in secrets {
        let path = match entry.variable {
            Some(variable) => variables.join(variable),
            None => directory.join(entry.secret),
        };
        create_for(Readers::Owner, &path)?.write_all(value.as_bytes())?;
    }
    Ok(())
}

/// Returns the resource's secret variables, and the variable with the directory's path.
pub(crate) fn environment(directory: &Path) -> Result<Vec<(OsString, OsString)>, Trouble> {
    let mut variables = vec![(DIRECTORY_VAR.into(), directory.into())];
    for_each_file(&directory.join(VARIABLES), |file| {
        variables.push((file.file_name(), fs::read_to_string(file.path())?.into()));
        Ok(())
    })?;
    Ok(variables)
}

/// Returns the values of the resource's secrets, as far as this process can read them.
pub(crate) fn values(directory: &Path) -> Vec<String> {
    let levels = [directory.to_owned(), directory.join(VARIABLES)];
    let files = levels.iter().flat_map(fs::read_dir).flatten().flatten();
    files
        .flat_map(|file| fs::read_to_string(file.path()))
        .collect()
}

/// Makes a user the owner of the secrets that the resource reads as files.
pub(crate) fn give_files_to(directory: &Path, uid: u32) -> Outcome {
    for_each_file(directory, |file| lchown(file.path(), Some(uid), None))
}

fn for_each_file(directory: &Path, mut visit: impl FnMut(&DirEntry) -> io::Result<()>) -> Outcome {
    let visited = fs::read_dir(directory).and_then(|entries| {
        for entry in entries {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                visit(&entry)?;
            }
        }
        Ok(())
    });
    visited.map_err(|why| {
        Trouble(format!(
            "cannot use the secrets in {}: {why}",
            directory.display()
        ))
    })
}
