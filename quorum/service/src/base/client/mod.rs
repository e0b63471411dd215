//! A client's request and its reply, whichever server has received it.

pub(crate) mod incoming;
pub(crate) mod reply;

pub use incoming::{Ask, RequesterIdentity, Verb};
pub use reply::{Envelope, Gone, LineWriter, Reply};

use quorum_api::admin::Problem;
use quorum_api::requests::CheckStep;
use quorum_core::change::code;

pub(crate) const JSON: &str = "application/json";

/// The query parameter that marks a dry run once the prefix has been stripped from its path.
pub(crate) const DRY_RUN_PARAMETER: &str = "dry-run";

/// Returns whether this request must never be sent to the owner.
pub(crate) fn is_validation_only(ask: &Ask) -> bool {
    ask.query.contains_key(DRY_RUN_PARAMETER) || ask.is::<CheckStep>()
}

pub(crate) fn not_found_error(what: &str, name: &str) -> Problem {
    Problem::new(
        code::NO_SUCH,
        format!("{what} {name} does not exist"),
        format!("qctl {what} list"),
    )
}
