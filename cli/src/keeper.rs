//! `qctl` in the hidden roles of its helper processes.

use crate::common::exit::{Exit, Failure};
pub(crate) use quorum_service::roles::Role;

/// Runs this process in `role`.
pub(crate) fn run(role: Role) -> Result<Exit, Failure> {
    role.run()
        .map_err(|why| Failure::new(why.exit, why.message, why.next))
}
