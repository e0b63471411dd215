//! Maps the outcome of an arbitration to an exit code, a message and advice.

use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::words::quoted;
use quorum_arbiter::keeper::DEADLINE_EXPIRED_ERRNO;
use quorum_protocol::arbitration::{Refused, Stopped};
use scsi::reservation::Reservation;
use std::collections::BTreeSet;

/// The facts that determine the exit code.
pub(super) struct FinalState<'a> {
    /// The disk, as the user named it.
    pub(super) disk: &'a str,
    /// Why the state machine stopped, or `None` if the arbiter itself failed.
    pub(super) stopped: Option<&'a Stopped>,
    /// Whether this node ever owned or held the disk.
    pub(super) held: bool,
    /// Whether there was a command to run.
    pub(super) had_command: bool,
    /// The command's exit status, if it has exited.
    pub(super) status: Option<u8>,
    /// Whether `--no-preempt` was given.
    pub(super) no_preempt: bool,
    /// Whether `--wait=DURATION` expired.
    pub(super) wait_expired: bool,
    /// The reservation holder when the wait for the disk expired, if the disk reports one.
    pub(super) holder: Option<&'a Reservation>,
    /// The other nodes of this cluster that had a key when this node first read the disk's state.
    pub(super) registered_peers: &'a BTreeSet<u8>,
    /// The error that has prevented access to the disk since this node last read the disk's state.
    pub(super) last_error: Option<&'a str>,
    /// Whether a second stop request made the process exit before the disk responded.
    pub(super) forced_exit: bool,
    /// Why the requested watchdog could not be used.
    pub(super) watchdog: Option<&'a str>,
    /// Why the quorum log or the file system could not be used.
    pub(super) log: Option<Failure>,
    /// Why the command could not be thawed, although this node held the disk again.
    pub(super) thaw_obstacle: Option<Failure>,
    /// The `errno` with which the command failed to start.
    pub(super) not_started: Option<i32>,
}

impl FinalState<'_> {
    /// Returns the exit code, or the failure with its message.
    pub(super) fn verdict(mut self) -> Result<Exit, Failure> {
        let log = self.log.take();
        let Some(stopped) = self.stopped else {
            return Err(if let Some(log) = log {
                log
            } else if self.forced_exit {
                self.forced_exit_error()
            } else {
                self.internal_error()
            });
        };
        match stopped {
            Stopped::NotTaken { holder } if self.held => Err(self.disk_lost_error(&format!(
                "another node took the disk while this node was reacquiring it{}",
                holder_suffix(holder.as_ref())
            ))),
            Stopped::Refused(refused) if self.held => {
                Err(self.disk_lost_error(&refused.to_string()))
            }
            Stopped::NotTaken { holder } => Err(self.not_taken_error(holder.as_ref())),
            Stopped::Refused(refused @ Refused::CannotRegister(_))
                if !self.registered_peers.is_empty() =>
            {
                Err(Failure {
                    next: self.former_number_hint(),
                    ..refusal_error(self.disk, refused)
                })
            }
            Stopped::Refused(refused) => Err(refusal_error(self.disk, refused)),
            Stopped::Deposed { holder } => Err(self.disk_lost_error(&format!(
                "another node took the disk{}",
                holder_suffix(holder.as_ref())
            ))),
            Stopped::SelfStop { .. } => Err(match self.thaw_obstacle {
                Some(obstacle) => Failure::new(
                    Exit::Lost,
                    format!("the command could not be thawed: {}", obstacle.message),
                    obstacle.next,
                ),
                None => self.disk_lost_error("ownership could not be confirmed in time"),
            }),
            Stopped::Withdrawn if self.wait_expired => Err(self.wait_expired_error()),
            Stopped::Withdrawn if self.had_command => Err(never_ran_error()),
            Stopped::Released { .. } | Stopped::Parked | Stopped::Withdrawn if log.is_some() => {
                Err(log.expect("checked by the match guard"))
            }
            Stopped::Withdrawn => Ok(Exit::Done),
            Stopped::Parked => self.verdict_after_release(true),
            Stopped::Released { confirmed } => self.verdict_after_release(*confirmed),
        }
    }

    fn verdict_after_release(&self, confirmed: bool) -> Result<Exit, Failure> {
        if let Some(why) = self.watchdog {
            return Err(Failure::new(
                Exit::CannotOpen,
                format!("gave up the disk because the watchdog is unusable: {why}"),
                "free the watchdog, choose a slower --profile, or omit --watchdog",
            ));
        }
        if let Some(errno) = self.not_started {
            if errno == DEADLINE_EXPIRED_ERRNO {
                return Err(Failure::new(
                    Exit::Command(126),
                    "the command was not started: the deadline for confirming disk ownership passed before the command's supervisor process was ready",
                    "find out why this host stalled, or choose a slower --profile",
                ));
            }
            let error = std::io::Error::from_raw_os_error(errno);
            let code = if errno == libc::ENOENT { 127 } else { 126 };
            return Err(Failure::new(
                Exit::Command(code),
                format!("the command could not be started: {error}"),
                "use the command's full path, and check that it is executable",
            ));
        }
        match self.status {
            Some(status) => Ok(Exit::Command(status)),
            // The node held the disk, but was asked to stop before it became the owner.
            None if confirmed && self.had_command => Err(never_ran_error()),
            None if confirmed => Ok(Exit::Done),
            None => Err(Failure::new(
                Exit::Unknown,
                "cannot confirm the release; this node may still have a key or reservation on the disk",
                self.show_disk_hint(),
            )
            .outcome(Outcome::Unknown)),
        }
    }

    fn not_taken_error(&self, holder: Option<&Reservation>) -> Failure {
        let or = if self.no_preempt {
            "omit --no-preempt: a node that has stopped may still be the holder"
        } else {
            "contend until it is free: --wait"
        };
        Failure::new(
            Exit::Conflict,
            format!("another node holds the disk{}", holder_suffix(holder)),
            format!("{}, or {or}", self.show_disk_hint()),
        )
    }

    /// Advises a host whose nexus has the key of another node number.
    fn former_number_hint(&self) -> String {
        let options = self
            .registered_peers
            .iter()
            .map(|node| format!("--node {node}"));
        format!(
            "start again with the number that this host had before: {}. To keep the new number, \
             let another host take the disk first, or free the disk as `qctl disk show {}` \
             explains. If two hosts share an initiator name, give each its own",
            Vec::from_iter(options).join(" or "),
            quoted(self.disk)
        )
    }

    fn wait_expired_error(&self) -> Failure {
        let Some(trouble) = self.last_error else {
            return self.not_taken_error(self.holder);
        };
        Failure::new(
            Exit::Transport,
            format!("timed out waiting for the disk, and its holder is unknown: {trouble}"),
            format!(
                "{}; see the events above for details",
                self.show_disk_hint()
            ),
        )
    }

    fn disk_lost_error(&self, why: &str) -> Failure {
        Failure::new(
            Exit::Lost,
            format!("lost ownership of the disk: {why}"),
            format!(
                "{}; see the events above for details",
                self.show_disk_hint()
            ),
        )
    }

    fn forced_exit_error(&self) -> Failure {
        Failure::new(
            Exit::Unknown,
            "exited while still waiting for the disk, the log or the state directory; the \
             --mount file system may still be mounted",
            self.show_disk_hint(),
        )
        .outcome(Outcome::Unknown)
    }

    fn internal_error(&self) -> Failure {
        let exit = if self.held { Exit::Lost } else { Exit::Unknown };
        Failure::new(
            exit,
            "the arbiter stopped on an internal error (see above); the disk was left as it was",
            format!("report this; {}", self.show_disk_hint()),
        )
        .outcome(Outcome::Unknown)
    }

    fn show_disk_hint(&self) -> String {
        show_disk_hint(self.disk)
    }
}

/// Returns the error for an arbiter that has refused to contend.
pub(super) fn refusal_error(disk: &str, refused: &Refused) -> Failure {
    let message = format!("refused: {refused}");
    let hint = show_disk_hint(disk);
    match refused {
        Refused::Foreign { .. } => Failure::new(
            Exit::Foreign,
            message,
            format!(
                "{hint}; use the same --cluster and --profile on every node. With --log, run or \
                 repeat `qctl log retime` to change the profile. Otherwise stop the disk's \
                 current user, and take the disk with --evict-foreign"
            ),
        ),
        Refused::DuplicateNode { .. } => Failure::new(
            Exit::Foreign,
            message,
            "give each node a unique number with --node, and run it only once",
        ),
        Refused::NoAptpl => Failure::new(
            Exit::Unsupported,
            message,
            "enable APTPL on the target, or pass --accept-no-aptpl; without APTPL, a power \
                 loss opens the disk to all hosts until the owner reserves it again",
        ),
        Refused::NoBarrier => Failure::new(
            Exit::Unsupported,
            message,
            "use another disk, or omit --no-abort if you have passed it; with \
             --accept-no-barrier, an old write can overwrite the new owner's data",
        ),
        Refused::Unsupported(_) => Failure::new(
            Exit::Unsupported,
            message,
            format!(
                "qctl disk check {}   (shows its capabilities); if the disk has only SCSI-2 \
                 reservations, --mode scsi2 uses them, at the risk of two owners and of lost data",
                quoted(disk)
            ),
        ),
        Refused::OtherProtocol => Failure::new(Exit::Conflict, message, hint),
        Refused::NoPath(_) => Failure::new(
            Exit::Transport,
            message,
            "`qctl disk list` shows the available paths",
        ),
        Refused::CannotRegister(_) => Failure::new(
            Exit::IllegalRequest,
            message,
            format!("{hint}; give each host its own initiator name, and keep its --node"),
        ),
    }
}

fn show_disk_hint(disk: &str) -> String {
    format!(
        "qctl disk show {}   (shows who holds the disk)",
        quoted(disk)
    )
}

fn never_ran_error() -> Failure {
    Failure::new(
        Exit::Conflict,
        "stopped before the command was started: it never ran",
        "no action needed; the stop was requested",
    )
}

fn holder_suffix(holder: Option<&Reservation>) -> String {
    match holder {
        Some(Reservation {
            key: Some(key),
            kind,
        }) => format!(": {key} ({kind})"),
        Some(Reservation { key: None, kind }) => format!(": a {kind} reservation"),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::FinalState;
    use crate::common::exit::Exit;
    use quorum_protocol::arbitration::{Refused, Stopped};
    use std::collections::BTreeSet;
    use std::time::Duration;

    static NO_PEERS: BTreeSet<u8> = BTreeSet::new();

    fn sample_final_state(stopped: Option<&Stopped>) -> FinalState<'_> {
        FinalState {
            disk: "d",
            stopped,
            held: true,
            had_command: false,
            status: None,
            no_preempt: false,
            wait_expired: false,
            holder: None,
            registered_peers: &NO_PEERS,
            last_error: None,
            thaw_obstacle: None,
            forced_exit: false,
            watchdog: None,
            not_started: None,
            log: None,
        }
    }

    fn exit_code_of(ending: FinalState<'_>) -> u8 {
        match ending.verdict() {
            Ok(exit) => exit.code(),
            Err(failure) => failure.exit.code(),
        }
    }

    #[test]
    fn every_outcome_has_its_documented_exit_code() {
        let age = Duration::from_secs(1);
        let foreign = Refused::Foreign {
            registrations: Vec::new(),
        };
        for (stopped, expected) in [
            (Stopped::Released { confirmed: true }, 0),
            (Stopped::Released { confirmed: false }, 112),
            (Stopped::Withdrawn, 0),
            (Stopped::Parked, 0),
            (Stopped::NotTaken { holder: None }, 24),
            (Stopped::Deposed { holder: None }, 106),
            (Stopped::SelfStop { age }, 106),
            (Stopped::Refused(foreign), 113),
            (Stopped::Refused(Refused::NoAptpl), 9),
            (Stopped::Refused(Refused::NoPath(String::new())), 35),
        ] {
            let ending = FinalState {
                held: false,
                ..sample_final_state(Some(&stopped))
            };
            assert_eq!(exit_code_of(ending), expected, "{stopped:?}");
        }
        assert_eq!(exit_code_of(sample_final_state(None)), Exit::Lost.code());
    }

    #[test]
    fn expired_wait_reports_the_last_error() {
        let stopped = Stopped::Withdrawn;
        let waited = |trouble| FinalState {
            held: false,
            wait_expired: true,
            last_error: trouble,
            ..sample_final_state(Some(&stopped))
        };
        assert_eq!(exit_code_of(waited(None)), 24);
        let failure = waited(Some("READ STATE: refused: sense 2/04/0c")).verdict();
        let failure = failure.unwrap_err();
        assert_eq!(failure.exit, Exit::Transport);
        assert!(failure.message.contains("2/04/0c"), "{}", failure.message);
    }

    #[test]
    fn failed_retake_counts_as_losing_the_disk() {
        for stopped in [
            Stopped::NotTaken { holder: None },
            Stopped::Refused(Refused::NoAptpl),
            Stopped::Refused(Refused::NoPath(String::new())),
        ] {
            assert_eq!(
                exit_code_of(sample_final_state(Some(&stopped))),
                106,
                "{stopped:?}"
            );
        }
    }

    #[test]
    fn command_status_is_used_unless_disk_was_lost_or_never_owned() {
        let with = |stopped: &Stopped, status| {
            exit_code_of(FinalState {
                had_command: true,
                status,
                ..sample_final_state(Some(stopped))
            })
        };
        assert_eq!(with(&Stopped::Released { confirmed: true }, Some(143)), 143);
        assert_eq!(with(&Stopped::Deposed { holder: None }, Some(143)), 106);
        assert_eq!(with(&Stopped::Withdrawn, None), 24);
        // The node held the disk but never became the owner.
        assert_eq!(with(&Stopped::Released { confirmed: true }, None), 24);
    }
}
