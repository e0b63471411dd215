//! Reports a disk that this node leaves reserved, and warns if a disk cannot stay reserved.

use super::Session;
use crate::arbitrate::record::What;
use crate::arbitrate::{Args, event_text};
use crate::common::words::quoted;
use quorum_protocol::arbitration::{KeyParts, Mode, Stopped};

/// Returns the warning for a file system whose disk may open to the writes of a lost node.
pub(super) fn warning_for_mount(args: &Args, mode: Mode) -> Option<String> {
    args.mount.as_ref()?;
    let when = if mode == Mode::Spc2 {
        "a SCSI-2 reservation ends with every reset, and when its owner stops"
    } else if args.consents.accept_no_aptpl {
        "a disk without APTPL forgets its reservation when it loses power"
    } else {
        return None;
    };
    Some(format!(
        "{when}, and the queued writes of a host that lost the disk can then damage the file \
         system; reboot such a host before its paths return"
    ))
}

impl Session<'_> {
    /// Returns whether this node has withdrawn while a key with its own number held the disk. After
    /// a reboot it first tests whether that key is a twin's, and leaves it in place meanwhile.
    fn has_withdrawn_as_holder(&self, why: &Stopped) -> bool {
        let holder = self
            .history
            .holder
            .and_then(|held| KeyParts::attribute(held.key?));
        matches!(why, Stopped::Withdrawn)
            && holder.is_some_and(|key| key.cluster == self.cluster && key.node.0 == self.node)
    }

    /// Builds the event for the arbiter's stop, and reports a remaining reservation to systemd.
    pub(super) fn stop_event(&self, why: &Stopped) -> What {
        let mut event = event_text::stop_event(&self.term.as_requested(why), self.cluster);
        if let (What::Stopped { words, .. }, Stopped::Parked, Some(_)) =
            (&mut event, why, self.successor)
        {
            "handed over".clone_into(words);
        }
        // The successor may have taken the disk from the mark, so that it was never released.
        if let (What::Stopped { words, .. }, Stopped::Released { confirmed: true }) =
            (&mut event, why)
            && self.history.has_left_mark
        {
            "this node has no key or reservation left on the disk".clone_into(words);
        }
        if let What::Stopped {
            words,
            kept_reserved,
            ..
        } = &mut event
            && (self.term.arbiter.has_kept_disk_closed() || self.has_withdrawn_as_holder(why))
        {
            self.manager.set_status("stopped; the disk stays reserved");
            *kept_reserved = true;
            if matches!(why, Stopped::Released { .. } | Stopped::Withdrawn) {
                let outlook = match (self.history.has_left_mark, self.successor) {
                    (true, None) => " under a stop mark; the next node takes it at once",
                    (true, Some(_)) | (false, _) => {
                        ", because an earlier owner may still have queued writes; the next node \
                         takes it as usual"
                    }
                };
                *words = format!(
                    "the disk stays reserved{outlook}, and `qctl disk show {}` explains how to \
                     free it",
                    quoted(&self.args.disk)
                );
            }
        }
        if let (What::Stopped { words, .. }, Stopped::SelfStop { .. }, Some(_)) =
            (&mut event, why, &self.history.thaw_obstacle)
        {
            "the command could not be thawed, because its log is unusable".clone_into(words);
        }
        event
    }
}
