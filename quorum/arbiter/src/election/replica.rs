//! A node's own copy of the state, which it keeps current with what was read from the log.

use super::candidate::Candidate;
use super::reading::{LeaderInfo, Reading};
use super::stopwatch::Timed;
use super::{Error, ErrorKind, State, log_format};
use crate::arbiter::now;
use qlog::Lsn;
use qlog::maintenance::{Follower as Log, catch_up, try_unconfirmed};
use quorum_protocol::Instant;

pub(super) struct Replica<S> {
    /// `None` before the first read, and after a replay has failed.
    current: Option<(Timed<S>, Progress)>,
    restores: u64,
    /// The last of the records that were unconfirmed after the previous read.
    unconfirmed: Option<Lsn>,
    /// Whether the state is known to accept those records.
    has_tried: bool,
}

/// What a complete replay has found, in addition to the state.
struct Progress {
    /// Its age is not kept up to date.
    reading: Reading<()>,
    /// When the read behind it began.
    read_at: Instant,
}

impl Progress {
    fn of<'a, S>(&self, state: &'a Timed<S>, position: Option<Lsn>) -> Reading<&'a S> {
        Reading {
            position: position.map_or(self.reading.position, |lsn| lsn.0),
            age: now().saturating_since(self.read_at),
            ..self.reading.with(&state.0)
        }
    }
}

impl<S: State> Replica<S> {
    pub(super) const fn new() -> Self {
        Self {
            current: None,
            restores: 0,
            unconfirmed: None,
            has_tried: false,
        }
    }

    /// Applies what a read that began at `read_at` has added to `log`, and calls `pause` between
    /// the records. Fails unless this node could replay all of them.
    pub(super) fn update(
        &mut self,
        candidate: &Candidate,
        log: &mut Log,
        read_at: Instant,
        pause: &mut dyn FnMut(Reading<&S>),
    ) -> Result<(), Error> {
        let (state, before) = self.current.take().unzip();
        if let Some(label) = log.cluster() {
            log_format::check_label(label, candidate.expected_log())?;
        }
        let mut pause = |state: &Timed<S>, position| {
            if let Some(before) = &before {
                pause(before.of(state, position));
            }
        };
        let replay = || {
            let mut state = state.unwrap_or_default();
            let is_restored = catch_up(log, &mut state, &mut pause)?;
            self.restores += u64::from(is_restored);
            // A leader that has died confirms nothing more, but its successor must replay the rest.
            let last = log.unconfirmed().last().map(|(lsn, _)| lsn);
            let has_stayed = std::mem::replace(&mut self.unconfirmed, last) == last;
            self.has_tried &= has_stayed && before.is_some();
            if last.is_some() && !self.has_tried && (has_stayed || before.is_none()) {
                try_unconfirmed(log, &state, &mut || pause(&state, Some(log.position())))?;
                self.has_tried = true;
            }
            Ok::<_, qlog::StoreError>(state)
        };
        let replayed = candidate.callbacks.run(ErrorKind::Host, replay)?;
        let state = replayed.map_err(|error| Error::new(ErrorKind::BadLog, error))?;
        let leader = log.owner().and_then(|(node, term, value)| {
            let (node, term) = (u8::try_from(node).ok()?, term.0);
            Some(LeaderInfo { node, term, value })
        });
        let reading = Reading {
            value: (),
            position: log.position().0,
            age: now().saturating_since(read_at),
            leader,
            restores: self.restores,
            settled_below: log.settled_below().0,
        };
        self.current = Some((state, Progress { reading, read_at }));
        Ok(())
    }

    pub(super) fn reading(&self) -> Option<Reading<&S>> {
        let (state, progress) = self.current.as_ref()?;
        Some(progress.of(state, None))
    }
}
