//! Reports the admission test of `cluster create` as points of a check.

use super::point::{Answer, Point};
use crate::disk::session::Session;
use quorum_arbiter::lun::Lun;
use scsi::internal::admission::{Defect, PathFindings};
use scsi::internal::unopened_paths;
use std::io;

/// Returns whether all paths share their registrations. A sound single path has no such point.
pub(super) fn paths_point(session: &Session, found: &PathFindings) -> Option<Point> {
    let claim = "a key that is registered through any path is read back through every path";
    let point = |answer| Point::new("paths-agree", claim, answer);
    if let Some(defect) = found.defects.iter().find(|one| **one != Defect::NoAptpl) {
        return Some(point(Answer::Failed).because(format!("the disk {defect}")));
    }
    if let Some(path) = found.untested.first() {
        return Some(point(Answer::NotProven).because(path.to_string()));
    }
    if let Some(remark) = unopened_paths(&session.disk).next() {
        return Some(point(Answer::NotProven).because(remark));
    }
    (session.disk.paths.len() > 1).then(|| point(Answer::Passed))
}

/// Returns a point if the log's block layer cannot open the disk. The session cannot read blocks
/// afterwards.
pub(super) fn log_point(session: &mut Session) -> Option<Point> {
    let timeout = session.timeout();
    let why = Lun::on_disk(&mut session.disk, timeout).err()?;
    let answer = if why.kind() == io::ErrorKind::Unsupported {
        Answer::Failed
    } else {
        Answer::NotProven
    };
    let claim = "the disk can hold a quorum log";
    Some(Point::new("holds-log", claim, answer).because(why.to_string()))
}
