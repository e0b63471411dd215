//! Explains to a contender that its log has other times, and how to change either side.

use super::quorum_log::LogLocation;
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use qlog::Cluster;
use quorum_arbiter::log::{ExpectedCluster, LogError};
use quorum_protocol::arbitration::{Config, Mode};
use quorum_protocol::times::{Choice, describe_label, from_label};
use std::path::Path;

/// Returns the option that selects these times.
pub(super) fn option_for(choice: Choice) -> String {
    match choice {
        Choice::Profile(profile) => format!("--profile {}", profile.name()),
        Choice::Takeover(limit) if limit.subsec_nanos() == 0 => {
            format!("--takeover {}s", limit.as_secs())
        }
        Choice::Takeover(limit) => format!("--takeover {}ms", limit.as_millis()),
    }
}

/// A contender with a log.
pub(super) struct Contender<'a> {
    pub(super) disk: &'a str,
    pub(super) log: &'a LogLocation,
    pub(super) cluster: &'a str,
    pub(super) config: &'a Config,
}

impl Contender<'_> {
    /// Reads the log, and replaces a refusal by a more exact one if the log has other times. A
    /// contender that was waiting or paused during a change meets the new key before the new label.
    pub(super) fn explain(&self, failure: Failure, context: &Context) -> Failure {
        if failure.exit != Exit::Foreign {
            return failure;
        }
        let path = match self.log {
            LogLocation::Disk => Path::new(self.disk),
            LogLocation::Path(path) => path,
        };
        let root = crate::log::location::open(path, context)
            .ok()
            .and_then(|(_, storage)| qlog::peek(&storage).ok());
        root.and_then(|root| self.refusal(&root.cluster))
            .unwrap_or(failure)
    }

    /// Returns the refusal if `label` differs from this contender's only in its times.
    pub(super) fn refusal(&self, label: &Cluster) -> Option<Failure> {
        let Config { mode, times, .. } = self.config;
        let expected = ExpectedCluster {
            name: self.cluster,
            times: Some(times),
        };
        if !matches!(expected.check(label), Err(LogError::OtherTimes)) {
            return None;
        }
        let (place, command) = match self.log {
            LogLocation::Disk => (self.disk.to_owned(), quoted(self.disk)),
            LogLocation::Path(path) => {
                let place = path.display().to_string();
                let command = format!("{} --disk {}", quoted(&place), quoted(self.disk));
                (place, command)
            }
        };
        let message = format!(
            "the quorum log on {place} has {}, but this node has {}",
            describe_label(&label.times, *mode),
            describe_label(&times.to_bytes(), *mode)
        );
        let choice_in = |mode| Choice::of(&from_label(&label.times)?, mode);
        let mut modes = Mode::ALL.into_iter();
        if choice_in(*mode).is_none()
            && let Some((other, choice)) = modes.find_map(|it| Some((it, choice_in(it)?)))
        {
            let next = format!(
                "use --mode {} {}, or create a new log for --mode {}; a log's mode cannot be changed",
                other.name(),
                option_for(choice),
                mode.name()
            );
            return Some(Failure::new(Exit::Foreign, message, next));
        }
        let logs =
            choice_in(*mode).map_or_else(|| "the log's mode and times".to_owned(), option_for);
        let own = Choice::of(times, *mode).map_or_else(String::new, option_for);
        let next = format!(
            "use {logs}; or stop all contenders and change the log: qctl log retime {command} \
             {own} --mode {} --node {}",
            mode.name(),
            self.config.node.0
        );
        Some(Failure::new(Exit::Foreign, message, next))
    }
}
