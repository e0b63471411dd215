//! Finds out from another process which resources a host's monitors have, and which are silent.

use super::places::{Note, read_group_files};
use super::protocol::instant;
use super::{Client, ClientError, State, Status};
use quorum_core::Instant;
use quorum_core::watchdog::AssignmentId;
use std::cell::OnceCell;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The monitors' files at one moment. Each monitor is asked at most once, and only if necessary.
pub(crate) struct Census(Vec<MonitorView>);

struct MonitorView {
    socket: PathBuf,
    notes: Vec<(String, Note)>,
    list: OnceCell<Result<Vec<Status>, ClientError>>,
}

impl MonitorView {
    fn list(&self) -> &Result<Vec<Status>, ClientError> {
        self.list
            .get_or_init(|| Client::connect(&self.socket, drop)?.list())
    }

    /// Returns the assignment's resources. One whose file is incomplete may belong to any.
    fn resources_of(&self, (group, assignment): &AssignmentId) -> impl Iterator<Item = &String> {
        let notes = self.notes.iter().filter(move |(_, note)| {
            let place = note.place.as_ref();
            place.is_none_or(|place| {
                place.group == *group && place.assignment.parse() == Ok(*assignment)
            })
        });
        notes.map(|(name, _)| name)
    }
}

impl Census {
    /// Reads the files of the monitors whose sockets are in `run_dir`.
    pub(crate) fn take(run_dir: &Path) -> io::Result<Self> {
        let mut monitors = Vec::new();
        for entry in std::fs::read_dir(run_dir)? {
            let path = entry?.path();
            if path
                .extension()
                .is_some_and(|extension| extension == "groups")
                && path.is_dir()
            {
                monitors.push(MonitorView {
                    socket: path.with_extension(""),
                    notes: read_group_files(&path)?,
                    list: OnceCell::new(),
                });
            }
        }
        Ok(Self(monitors))
    }

    /// Returns whether no resource of the assignment can run or be reached after `lease_end`, which
    /// must have passed. `is_frozen` names resources for which that is known without the monitor.
    pub(crate) fn is_silent(
        &self,
        id: &AssignmentId,
        lease_end: Instant,
        is_frozen: impl Fn(&str) -> bool,
    ) -> bool {
        let is_silent = |one: &Status| {
            let may_thaw = one.state == State::Frozen && instant(one.until_ns) > lease_end;
            one.is_silent == Some(true) && !may_thaw
        };
        self.0.iter().all(|monitor| {
            monitor.resources_of(id).all(|name| {
                is_frozen(name)
                    || monitor.list().as_ref().is_ok_and(|list| {
                        list.iter().filter(|one| one.group == *name).all(is_silent)
                    })
            })
        })
    }

    /// Returns whether the assignment has no resource, and no monitor was in the middle of starting
    /// one when the census was taken.
    pub(crate) fn is_gone(&self, id: &AssignmentId) -> bool {
        let is_noted = |monitor: &MonitorView, one: &Status| {
            monitor.notes.iter().any(|(name, note)| {
                *name == one.group && one.assignment.as_ref() == Some(&note.assignment)
            })
        };
        self.0
            .iter()
            .all(|monitor| monitor.resources_of(id).next().is_none())
            && self.0.iter().all(|monitor| match monitor.list() {
                Ok(list) => list
                    .iter()
                    .all(|one| !one.state.is_there() || is_noted(monitor, one)),
                Err(ClientError::Unreachable(why)) => {
                    matches!(
                        why.kind(),
                        ErrorKind::ConnectionRefused | ErrorKind::NotFound
                    )
                }
                Err(_) => false,
            })
    }
}

/// Returns whether a monitor whose socket is in `run_dir` has any resource.
///
/// # Errors
/// When the monitors' files cannot be read.
pub fn has_resources(run_dir: &Path) -> io::Result<bool> {
    let Census(monitors) = Census::take(run_dir)?;
    Ok(monitors.iter().any(|monitor| !monitor.notes.is_empty()))
}
