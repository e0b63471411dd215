//! `qctl` in the hidden role of the keeper that supervises the command of `qctl arbitrate`.

use crate::common::exit::{Exit, Failure};
use clap::Parser;
use quorum_arbiter::internal::roles::{KeeperRole, RoleError};
use quorum_arbiter::keeper::ROLE;
use std::ffi::OsString;

/// The role in which the toolkit starts itself.
#[derive(Parser)]
pub(crate) enum Role {
    /// The keeper that supervises a command for qctl
    #[command(name = ROLE, hide = true)]
    Keeper(KeeperRole),
}

impl Role {
    /// Parses a role's arguments without the full parser, which would dominate its time and memory.
    pub(crate) fn from_arguments(arguments: &[OsString]) -> Option<Self> {
        arguments.get(1).filter(|first| *first == ROLE)?;
        Self::try_parse_from(arguments).ok()
    }

    pub(crate) fn run(self) -> Result<Exit, Failure> {
        let Self::Keeper(keeper) = self;
        Ok(keeper.run()?)
    }
}

impl From<RoleError> for Failure {
    fn from(why: RoleError) -> Self {
        Self::new(why.exit, why.message, why.next)
    }
}
