//! `qctl` in the hidden roles of the keeper and the guard of the command of `qctl arbitrate`.

use crate::common::exit::{Exit, Failure};
use clap::Parser;
use quorum_arbiter::keeper::{ROLE, guard};
use quorum_arbiter::process::roles::{KeeperRole, RoleError, run_guard};
use quorum_host::address::marker;
use std::ffi::OsString;

/// The role in which the toolkit starts itself.
#[derive(Parser)]
pub(crate) enum Role {
    /// The keeper that supervises a command for qctl
    #[command(name = ROLE, hide = true)]
    Keeper(KeeperRole),
    /// The guard that acts if qctl and its keeper fail together
    #[command(name = guard::ROLE, hide = true)]
    Guard,
}

impl Role {
    /// Parses a role's arguments without the full parser, which would dominate its time and memory.
    pub(crate) fn from_arguments(arguments: &[OsString]) -> Option<Self> {
        arguments
            .get(1)
            .filter(|first| *first == ROLE || *first == guard::ROLE)?;
        Self::try_parse_from(arguments).ok()
    }

    pub(crate) fn run(self) -> Result<Exit, Failure> {
        match self {
            Self::Keeper(keeper) => Ok(keeper.run()?),
            Self::Guard => Ok(run_guard(|file| marker::silence(file).unwrap_or(true))?),
        }
    }
}

impl From<RoleError> for Failure {
    fn from(why: RoleError) -> Self {
        Self::new(why.exit, why.message, why.next)
    }
}
