//! An open disk that fails over between its paths.

use super::super::Trouble;
use scsi::disk::{Disk, OpenError, Options, Path};
use scsi::procedures::busy;
use scsi::reservation::{
    Answer, Capabilities, Key, NexusId, PersistentState, Refusal, Reply, Support, Uncertainty, Verb,
};
use scsi::wire::transport_id::TransportId;
use std::time::Duration;

/// An open disk and the path currently in use.
pub(super) struct OpenDisk {
    pub(super) disk: Disk,
    current_path: usize,
    timeout: Duration,
}

impl OpenDisk {
    /// Opens the disk `name`, or its parent if it is a partition. `timeout` applies to each
    /// command.
    pub(super) fn open(name: &str, timeout: Duration) -> Result<Self, Trouble> {
        Self::open_as(None, name, timeout)
    }

    /// Like [`Self::open`], with the initiator name that an `iscsi://` disk needs.
    pub(super) fn open_as(
        initiator: Option<&str>,
        name: &str,
        timeout: Duration,
    ) -> Result<Self, Trouble> {
        let options = Options {
            initiator,
            bound: timeout,
            ..Options::default()
        };
        let opened = match scsi::disk::open(name, &options) {
            Err(OpenError::Partition { disk, .. }) => scsi::disk::open(&disk, &options),
            opened => opened,
        };
        let disk = opened.map_err(|error| {
            if let OpenError::NotADisk { instead, .. } = &error
                && !instead.is_empty()
            {
                return Trouble(format!(
                    "{error}; specify the shared disk to fence with fence={}",
                    instead.join(" or fence=")
                ));
            }
            let is_unable = matches!(
                error,
                OpenError::NotADisk { .. } | OpenError::NoReservations { .. }
            );
            if is_unable {
                cannot_fence_error(&error)
            } else {
                Trouble(error.to_string())
            }
        })?;
        Ok(Self {
            disk,
            current_path: 0,
            timeout,
        })
    }

    /// Sends a command on the current path, and switches to another path if it fails. The next
    /// command then reads back the result on the new path.
    pub(super) fn send(&mut self, verb: &Verb) -> Answer {
        let count = self.disk.paths.len();
        let path = &mut self.disk.paths[self.current_path % count];
        let answer = busy::perform(
            &mut path.reservations,
            verb,
            self.timeout,
            count == 1,
            || true,
        )
        .answer;
        if !matches!(answer, Answer::Done(_) | Answer::Attention(_)) {
            self.current_path += 1;
        }
        answer
    }

    /// Returns all paths, starting with the one in use, so that a dead path is not tried again.
    pub(super) fn paths_from_current(&mut self) -> &mut [Path] {
        let current = std::mem::take(&mut self.current_path) % self.disk.paths.len();
        self.disk.paths.rotate_left(current);
        &mut self.disk.paths
    }

    /// Tries a query on each path until one responds.
    fn query(&mut self, verb: &Verb) -> Result<Reply, Trouble> {
        let (paths, timeout) = (self.disk.paths.len(), self.timeout);
        let is_done = |answer: &Answer| matches!(answer, Answer::Done(_));
        let answer = busy::on_any_path(paths, verb, timeout, || self.send(verb), is_done);
        let name = &self.disk.name;
        if let Answer::Done(reply) = answer {
            return Ok(reply);
        }
        if matches!(answer, Answer::Unsupported) {
            return Err(cannot_fence_error(&format!(
                "{name} does not support persistent reservations"
            )));
        }
        Err(Trouble(format!(
            "cannot read the reservation state of {name}: {}",
            describe_answer(&answer)
        )))
    }

    pub(super) fn state(&mut self) -> Result<PersistentState, Trouble> {
        match self.query(&Verb::ReadState)? {
            Reply::State(state) => Ok(state),
            Reply::Good | Reply::Capabilities(_) => Err(self.unexpected_reply_error()),
        }
    }

    pub(super) fn capabilities(&mut self) -> Result<Capabilities, Trouble> {
        let can = match self.query(&Verb::ReadCapabilities)? {
            Reply::Capabilities(can) => can,
            Reply::Good | Reply::State(_) => return Err(self.unexpected_reply_error()),
        };
        if can.persistent == Support::No {
            let why = format!(
                "{} does not support persistent reservations",
                self.disk.name
            );
            return Err(cannot_fence_error(&why));
        }
        Ok(can)
    }

    /// Returns whether the disk has persistent reservations. Fails if it does not respond.
    pub(super) fn has_reservations(&mut self) -> Result<bool, Trouble> {
        let answer = self.send(&Verb::ReadCapabilities);
        let says_no = matches!(&answer, Answer::Done(Reply::Capabilities(can)) if can.persistent == Support::No);
        if says_no || matches!(answer, Answer::Unsupported) {
            return Ok(false);
        }
        self.capabilities().map(|_| true)
    }

    fn unexpected_reply_error(&self) -> Trouble {
        Trouble(format!("unexpected response from {}", self.disk.name))
    }

    pub(super) fn unregister(&mut self, key: Key) {
        // Set APTPL, because the bit also applies to the other registrants. Omit it only if the
        // disk lacks support and would reject it.
        let lacks_aptpl = (self.capabilities()).is_ok_and(|can| can.aptpl_capable == Support::No);
        let verb = Verb::register(Some(key), None, !lacks_aptpl);
        for path in &mut self.disk.paths {
            // The next read shows what is left.
            let _ignored = path.reservations.perform(&verb, self.timeout);
        }
    }
}

/// Returns whether two nexuses may have the same initiator port. If a session ID is unknown, only
/// the path itself can tell.
pub(super) fn may_be_same_port(own: &NexusId, theirs: &NexusId) -> bool {
    match (own, theirs) {
        (
            NexusId::Scsi { initiator: own, .. },
            NexusId::Scsi {
                initiator: theirs, ..
            },
        ) => match (own, theirs) {
            (
                TransportId::Iscsi { name, isid },
                TransportId::Iscsi {
                    name: their_name,
                    isid: their_isid,
                },
            ) => {
                let sessions = isid.zip(*their_isid);
                name.eq_ignore_ascii_case(their_name)
                    && sessions.is_none_or(|(own, theirs)| own == theirs)
            }
            _ => own == theirs,
        },
        _ => own == theirs,
    }
}

/// Returns the error, with advice, for a disk that cannot be fenced.
pub(super) fn cannot_fence_error(why: &dyn std::fmt::Display) -> Trouble {
    Trouble(format!(
        "{why}, so a node that has lost the group could still write to the disk. Set \
         fence=none to accept this risk"
    ))
}

pub(super) fn describe_answer(answer: &Answer) -> String {
    match answer {
        Answer::Done(_) => "done".to_owned(),
        Answer::Conflict { .. } => "reservation conflict".to_owned(),
        Answer::Attention(attention) => {
            format!(
                "repeated unit attention {:02x}/{:02x}",
                attention.asc, attention.ascq
            )
        }
        Answer::Refused(Refusal::Sense(sense)) => format!("the disk rejected the command: {sense}"),
        Answer::Refused(Refusal::Status(status)) => format!("the disk returned status {status:#x}"),
        Answer::Refused(Refusal::Nvme(status)) => {
            format!("the disk returned NVMe status {status:#x}")
        }
        Answer::Refused(Refusal::Function(why) | Refusal::Malformed(why)) => why.clone(),
        Answer::Unsupported => "the disk does not support this command".to_owned(),
        Answer::OutcomeUnknown(Uncertainty::TimedOut) => "timed out".to_owned(),
        Answer::OutcomeUnknown(Uncertainty::Transport(why)) => why.clone(),
        Answer::NotSent(why) => why.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::may_be_same_port;
    use scsi::reservation::NexusId;
    use scsi::wire::transport_id::TransportId;

    #[test]
    fn registration_without_a_session_matches_by_initiator_name() {
        let nexus = |name: &str, session: Option<u8>, port| NexusId::Scsi {
            initiator: TransportId::Iscsi {
                name: name.to_owned(),
                isid: session.map(|number| [0, 2, 0x3d, 0, 0, number]),
            },
            relative_target_port: Some(port),
        };
        let own = nexus("iqn.a", Some(1), 1);
        for (theirs, is_ours) in [
            (nexus("iqn.a", Some(1), 2), true),
            (nexus("iqn.a", None, 1), true),
            (nexus("iqn.a", Some(2), 1), false),
            (nexus("iqn.b", None, 1), false),
        ] {
            assert_eq!(may_be_same_port(&own, &theirs), is_ours, "{theirs}");
        }
    }
}
