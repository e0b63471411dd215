//! Decides whether a copy may be overwritten without an operator's consent.
//!
//! The record of current copies proves that the primary has all acknowledged writes of a stale
//! copy, but only if it continues the records under which those writes were acknowledged. Each node
//! therefore keeps a durable [`Provenance`] for its copy. The proof fails if:
//! * the log lacks the last record under which the copy took writes;
//! * an operator has chosen a primary since that record;
//! * the node has left the group since, or has never been in it;
//! * the data is no longer what the node last saw.
//!
//! A primary's provenance must be durable before an entry takes effect that lets it write without
//! another copy.

use super::{Content, Data, Inspection, Mark, ReplicationContext, Role};
use crate::database::Standing;
use crate::ids::Position;
use crate::views::Copies;
use std::fmt;
use std::str::FromStr;

/// What a node knows about the origin of its copy's data. The default proves nothing.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Provenance {
    /// The last record under which the copy took writes.
    record: Standing,
    tie: Tie,
    /// The last recorded mark that the copy was seen to contain.
    mark: Option<Mark>,
}

/// How a copy belongs to its group.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Tie {
    /// The log does not account for the copy's writes.
    #[default]
    Broken,
    /// The copy has not been current since it began to follow a primary.
    Following,
    /// The copy has been current.
    Current,
    /// The copy was current when the group was stopped, and has not run since.
    Stopped,
}

impl Tie {
    const NAMES: [(Self, &str); 4] = [
        (Self::Broken, "broken"),
        (Self::Following, "following"),
        (Self::Current, "current"),
        (Self::Stopped, "stopped"),
    ];
}

/// Why the primary may lack something that a copy has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Doubt {
    /// The copy's node is new in the group, or has been outside it.
    Outsider,
    /// The log lacks a record that the copy's node has seen.
    LostRecord,
    /// An operator has chosen a copy that need not have been current.
    OtherChosen,
    /// The data was replaced, perhaps with the only backup.
    Replaced,
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Outsider => "the group has no record of this copy",
            Self::LostRecord => "the cluster's log was rolled back or recovered",
            Self::OtherChosen => "an operator started the group with --from",
            Self::Replaced => "its data was replaced with a backup or a snapshot",
        })
    }
}

/// Returns the record and its place in the log, unless it predates a recovery.
fn trusted_record(duty: &ReplicationContext) -> Option<(&Copies, Standing)> {
    let record = duty.record.as_ref().filter(|_| !duty.is_doubted)?;
    Some((record, duty.epochs.standing_of(record.at)))
}

impl Provenance {
    /// Returns the provenance of a copy that is given up to the present primary.
    #[must_use]
    pub fn following(duty: &ReplicationContext) -> Self {
        trusted_record(duty).map_or_else(Self::default, |(_, record)| Self {
            record,
            tie: Tie::Following,
            mark: None,
        })
    }

    /// Returns the provenance after the node has learnt the present record.
    #[must_use]
    pub fn with_record(mut self, duty: &ReplicationContext) -> Self {
        let Some((record, standing)) = trusted_record(duty) else {
            return self;
        };
        match self.doubt_about_log(duty, record) {
            // The log forgets its old epochs. Until it has a later one, it may merely be behind.
            Some(Doubt::LostRecord) if duty.epochs.has_passed(self.record.position.epoch) => {
                self.tie = Tie::Broken;
            }
            None if record.is_current_on(&duty.me) => {
                self.record = standing;
                if duty.assignment.is_none() {
                    self.tie = Tie::Stopped;
                } else if self.tie == Tie::Following {
                    self.tie = Tie::Current;
                }
            }
            Some(_) | None => {}
        }
        self
    }

    /// Returns the provenance of a copy after an inspection.
    #[must_use]
    pub fn after(duty: &ReplicationContext, copy: &Inspection) -> Option<Self> {
        let known = copy.circumstances.provenance;
        let Some((record, standing)) = trusted_record(duty) else {
            return known;
        };
        let is_named = record.is_current_on(&duty.me);
        let first = || is_named.then(|| Self::following(duty));
        let mut own = known.or_else(first)?;
        let is_attached = duty.assignment.as_ref().is_some_and(|one| {
            let is_primary = one.node == duty.me && copy.is_open();
            is_primary || copy.look.role == Role::Follows(Some(one.at))
        });
        // A later record, in which the copy is current and in use, accounts for all its writes.
        let is_readmitted = is_attached && is_named && record.at > own.record.position;
        if is_readmitted && own.doubt_about_log(duty, record).is_some() {
            own = Self::following(duty);
        }
        if is_attached && own.tie == Tie::Stopped {
            own.tie = Tie::Current;
        }
        own = own.with_record(duty);
        if (is_attached || is_named) && own.doubt_about_log(duty, record).is_none() {
            own.record = standing;
            let is_contained = |mark: &&Mark| {
                let lineage = copy.lineage.as_ref();
                lineage.is_some_and(|one| one.lacks(mark).is_none())
            };
            let mark = record.marks.get(&copy.resource).filter(is_contained);
            own.mark = mark.copied().or(own.mark);
        }
        Some(own)
    }

    fn doubt_about_log(&self, duty: &ReplicationContext, record: &Copies) -> Option<Doubt> {
        if self.tie == Tie::Broken || !duty.epochs.includes(self.record, record.at) {
            Some(Doubt::LostRecord)
        } else if record.accepted > Some(self.record.position) {
            Some(Doubt::OtherChosen)
        } else {
            let has_left = self.tie != Tie::Following && !record.is_recorded(&duty.me);
            has_left.then_some(Doubt::Outsider)
        }
    }
}

impl Inspection {
    /// Returns whether the copy shows a sign that its data was replaced while it was not running.
    #[must_use]
    pub fn is_replaced(&self) -> bool {
        let is_idle = (self.look.role, self.look.data) == (Role::Apart, Data::Whole);
        let own = self.circumstances.provenance.filter(|_| is_idle);
        let Some(mark) = own.and_then(|own| own.mark) else {
            return false;
        };
        let mut lineage = self.lineage.iter();
        self.circumstances.is_backup || lineage.any(|one| one.lacks(&mark).is_some())
    }

    /// Returns whether the copy was replaced while the group was stopped, as for a restore.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        let mut own = self.circumstances.provenance.iter();
        self.is_replaced() && own.any(|own| own.tie == Tie::Stopped)
    }

    /// Returns why the copy must not follow the group's primary, or `None` if that loses nothing,
    /// or only what an operator has given up.
    #[must_use]
    pub fn doubt(&self, duty: &ReplicationContext) -> Option<Doubt> {
        let (record, primary) = duty.record.as_ref().zip(duty.assignment.as_ref())?;
        let comparison = self.circumstances.comparison.as_ref()?;
        let own = self.circumstances.provenance;
        // The plan of a restore lists exactly the copies that its record calls stale.
        let is_given_up = record.restored == record.accepted
            && record.restored > Some(own.map_or(Position::START, |own| own.record.position))
            && record.is_recorded(&duty.me);
        if is_given_up || comparison.own == Content::Unused {
            return None;
        }
        // The primary's history contains a backup's writes, but may have undone them since.
        if self.is_replaced() {
            return Some(Doubt::Replaced);
        }
        let doubt = own.map_or(Some(Doubt::Outsider), |own| {
            own.doubt_about_log(duty, record)
        });
        doubt.filter(|_| !comparison.is_contained_in(&primary.node))
    }
}

impl fmt::Display for Provenance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tie = Tie::NAMES.iter().find(|(tie, _)| *tie == self.tie);
        let (tie, Standing { position, mark }) = (tie.map_or("", |(_, name)| name), self.record);
        write!(f, "{tie} {position} {mark}")?;
        self.mark.iter().try_for_each(|mark| write!(f, " {mark}"))
    }
}

impl FromStr for Provenance {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let mut parse = || {
            let name = words.next()?;
            Some(Self {
                tie: Tie::NAMES.iter().find(|(_, one)| *one == name)?.0,
                record: Standing {
                    position: words.next()?.parse().ok()?,
                    mark: words.next()?.parse().ok()?,
                },
                mark: words.next().map(str::parse).transpose().ok()?,
            })
        };
        parse().ok_or_else(|| "is not the provenance of a copy".into())
    }
}

#[cfg(test)]
mod tests {
    use super::Provenance;

    #[test]
    fn stored_form_is_read_back_and_a_damaged_one_is_not() {
        for text in ["broken 0.0 0", "stopped 3.41 77 7/a/60", "following 1.2 3"] {
            assert_eq!(text.parse::<Provenance>().unwrap().to_string(), text);
        }
        for text in [
            "",
            "current",
            "current 3.41",
            "current 3.41 77 7/a",
            "x 1.2 3",
        ] {
            assert!(text.parse::<Provenance>().is_err(), "{text}");
        }
    }
}
