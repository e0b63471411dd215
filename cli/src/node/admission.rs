//! Reads an invitation, and explains why a machine could not become a node or a witness.

use super::listen::format_addresses;
use super::local_seat::LEAVE_HINT;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::output::SlowNotice;
use quorum_core::database::RefusalKind;
use quorum_net::comms::JoinError;
use quorum_net::invite::Token;
use quorum_service::membership::founding::{FoundingError, present_key};
use schemars::JsonSchema;
use serde::Serialize;
use std::io::{self, IsTerminal, Read, Write};
use std::path::Path;

/// Maximum number of bytes read for a token.
const TOKEN_BYTES_MAX: u64 = 8192;

pub(crate) fn read_token(context: &mut Context) -> Result<Token, Failure> {
    if io::stdin().is_terminal() {
        let what = "paste the token from `qctl cluster invite`, then press Enter and Ctrl-D";
        context.output.message(what);
    }
    let mut text = String::new();
    let read = io::stdin().take(TOKEN_BYTES_MAX).read_to_string(&mut text);
    let wrong =
        |why: String| Failure::usage(why, "qctl cluster invite | ssh THIS qctl cluster join");
    read.map_err(|why| wrong(format!("no token on standard input: {why}")))?;
    if text.trim().is_empty() {
        return Err(wrong("there is no token on standard input".into()));
    }
    text.trim().parse().map_err(|why| wrong(format!("{why}")))
}

/// What a join has done to the machine's key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum KeyChange {
    /// The machine had no key.
    Created,
    /// A new key has replaced the old one.
    Replaced,
    /// The machine has kept its key.
    Kept,
}

impl KeyChange {
    /// Compares the key in the directory `config` with the fingerprint that it had `before`.
    pub(crate) fn since(before: Option<&str>, config: &Path) -> Self {
        match before {
            None => Self::Created,
            Some(_) if before == present_key(config).as_deref() => Self::Kept,
            Some(_) => Self::Replaced,
        }
    }

    /// Writes a line for a machine that had a key. `renewal` says how to get a new one.
    pub(crate) fn write(self, page: &mut dyn Write, renewal: &str) -> io::Result<()> {
        match self {
            Self::Created => Ok(()),
            Self::Replaced => writeln!(page, "key       is new; the cluster refuses the old one"),
            Self::Kept => writeln!(page, "key       is unchanged; for a new one, {renewal}"),
        }
    }
}

/// Names the inviting node's port if the admission is slow.
pub(crate) fn admission_notice(token: &Token) -> SlowNotice {
    SlowNotice::new(format!(
        "waiting to be admitted; check that UDP {} is open and that the cluster has an owner",
        format_addresses(token.addresses())
    ))
}

/// Converts an admission error to a `Failure`. A machine that was refused may retry with the same
/// token.
fn admission_failure(why: &JoinError) -> Failure {
    let message = why.to_string();
    let start_over =
        "correct that, or join with another --name or a new token: qctl cluster invite";
    match why {
        JoinError::Silence(_) => Failure::new(
            Exit::Transport,
            message,
            "qctl status   (on the node that issued the token)",
        ),
        JoinError::Unknown(_) => {
            Failure::new(Exit::Unknown, message, "try again").outcome(Outcome::Unknown)
        }
        JoinError::Crowded => Failure::new(Exit::NotReady, message, "try again"),
        JoinError::Refused(refusal) => {
            let next = match refusal.kind() {
                RefusalKind::LeaseNotExpired => {
                    "repeat this command with the same token once the old node's lease has expired"
                }
                RefusalKind::ProfileChanging => {
                    "wait for the end of the change, which qctl status on a node shows; then join again"
                }
                RefusalKind::DatabaseFull => "do that on a node of the cluster, then join again",
                RefusalKind::OtherWitness => {
                    "if that cluster no longer needs this witness: qctl witness leave --yes; then join again"
                }
                RefusalKind::OtherCluster | RefusalKind::NeedsConsent | RefusalKind::Other => {
                    start_over
                }
            };
            Failure::new(Exit::Unsafe, message, next)
        }
        JoinError::WrongNode(_) | JoinError::TooLong | JoinError::Host(_) => {
            Failure::new(Exit::Unsafe, message, start_over)
        }
    }
}

/// Returns whether a cluster has refused this machine for this reason.
pub(crate) fn is_refused_as(why: &FoundingError, kind: RefusalKind) -> bool {
    matches!(why, FoundingError::NotAdmitted(JoinError::Refused(refusal)) if refusal.kind() == kind)
}

/// Returns the exit code and the suggested next step for an error in creating, joining or
/// recovering a cluster.
pub(crate) fn founding_failure(why: &FoundingError) -> Failure {
    let (exit, next) = match why {
        FoundingError::NotAdmitted(why) => return admission_failure(why),
        FoundingError::Invalid(text) => return Failure::usage(text.clone(), "qctl cluster --help"),
        FoundingError::AlreadyNode(_) => (Exit::Unsafe, LEAVE_HINT),
        FoundingError::Identity(_) => (Exit::CannotOpen, "check the directory /etc/qctl"),
        FoundingError::BadAnswer(_) => (Exit::Transport, "qctl events"),
        FoundingError::NoCluster => (Exit::NoSuch, "run this on a node of the cluster"),
        FoundingError::ServiceRuns => (
            Exit::Unsafe,
            "qctl status; to recover anyway, first run on every node: systemctl stop qctl",
        ),
        FoundingError::UnusableCopy(_) => (
            Exit::CannotOpen,
            "use --from with a copy of the database from another node",
        ),
        FoundingError::NotInReplica => (
            Exit::Unsafe,
            "run the command on a node that is listed in that copy of the database",
        ),
        FoundingError::CopyTooLarge => (
            Exit::Unsafe,
            "recover onto an empty shared disk of 1 GiB or more: qctl cluster recover --disk DISK",
        ),
        FoundingError::State { .. } => (
            Exit::CannotOpen,
            "check its permissions and free space, then try again",
        ),
        FoundingError::NotExclusive(_) => (Exit::Unsupported, "qctl witness --help"),
        FoundingError::Random(_) | _ => (Exit::CannotOpen, "try again"),
    };
    Failure::new(exit, why.to_string(), next)
}

#[cfg(test)]
mod tests {
    use super::{JoinError, admission_failure};
    use quorum_core::database::{Refusal, RefusalKind};

    #[test]
    fn a_join_during_a_change_of_the_profile_is_advised_to_wait() {
        let refusal = Refusal::of_kind(RefusalKind::ProfileChanging, "");
        let next = admission_failure(&JoinError::Refused(refusal)).next;
        assert!(next.starts_with("wait for the end of the change"), "{next}");
    }
}
