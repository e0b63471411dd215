//! Refuses a disk's URL with a password before anything else sees it, so that no message, report or
//! stored name can repeat the password.

use clap::error::ErrorKind;
use clap::{Arg, Command};
use scsi::passwords::{REFUSAL, is_in_url};
use std::ffi::OsString;

/// Checks all arguments except those of a command that `qctl` is to run.
pub(super) fn refuse_in_urls(root: &Command, arguments: &[OsString]) -> Result<(), clap::Error> {
    let mut command = root;
    for word in arguments.iter().map(|word| word.to_string_lossy()) {
        if word == "--" && command.get_arguments().any(Arg::is_last_set) {
            break;
        }
        let option = word.split_once('=').filter(|_| word.starts_with("--"));
        if is_in_url(option.map_or(&word, |(_, value)| value)) {
            let text = format!(
                "{REFUSAL}\n\nwrite `initiator USER PASSWORD` into a file with mode 600, and \
                 specify the disk as iscsi://USER@HOST/TARGET/LUN\n"
            );
            return Err(clap::Error::raw(ErrorKind::ValueValidation, text));
        }
        command = command.find_subcommand(&*word).unwrap_or(command);
    }
    Ok(())
}
