//! The read-only tests, which evaluate the capabilities that the disk reports.

use crate::disk::session::Session;
use quorum_arbiter::disk::exclusion::{WITNESS_ADVICE, is_known_to_ignore_reserve};
use quorum_arbiter::setup::WWID_CURE;
use schemars::JsonSchema;
use scsi::procedures::admission::{Defect, arbitration_type, declared_defects};
use scsi::reservation::{Capabilities, ReservationType, Support};
use scsi::trial::{Answer, Point};
use serde::Serialize;

/// The disk's APTPL support, as far as it is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Aptpl {
    /// The disk cannot persist registrations.
    Absent,
    /// The disk does not report whether it supports APTPL.
    Unknown,
    /// The disk reports that it supports APTPL.
    Declared,
    /// A test registration has survived a power cycle.
    Proven,
}

impl Aptpl {
    /// Returns the APTPL support that the disk reports.
    pub(super) const fn from_capabilities(can: &Capabilities) -> Self {
        match can.aptpl_capable {
            Support::Yes => Self::Declared,
            Support::No => Self::Absent,
            Support::Unknown => Self::Unknown,
        }
    }

    /// Returns the name used in text.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Absent => "absent",
            Self::Unknown => "unknown",
            Self::Declared => "declared",
            Self::Proven => "proven",
        }
    }
}

/// Returns the results of the tests that depend only on what the disk reports.
pub(super) fn check_reported_support(session: &Session, can: &Capabilities) -> Vec<Point> {
    let mut points = vec![check_wwid(session), check_reservations(session, can)];
    if can.persistent == Support::Yes {
        let needed = arbitration_type(can, session.disk.paths.len());
        let defects = declared_defects(can, needed);
        points.push(check_reservation_type(can, needed, &defects));
        points.push(check_aptpl(can, &defects));
        if defects.contains(&Defect::NoBarrier) {
            let claim = "PREEMPT AND ABORT or a LUN reset can end a deposed owner's writes";
            points.push(Point::new("barrier", claim, Answer::Failed));
        }
    }
    points
}

fn check_wwid(session: &Session) -> Point {
    let claim = "the disk reports a world-wide name, which identifies it across hosts";
    if session.disk.identity.wwid.is_some() {
        return Point::new("wwid", claim, Answer::Passed);
    }
    Point::new("wwid", claim, Answer::NotProven).because(format!(
        "it has none, so a cluster can use it only as its single quorum disk; {WWID_CURE}"
    ))
}

fn check_reservations(session: &Session, can: &Capabilities) -> Point {
    let point = |answer| {
        Point::new(
            "reservations",
            "the disk supports persistent reservations",
            answer,
        )
    };
    match (can.persistent, can.spc2) {
        (Support::Yes, _) => point(Answer::Passed),
        _ if is_known_to_ignore_reserve(&session.disk.identity) => point(Answer::Failed).because(
            format!("this model also ignores SCSI-2 RESERVE; {WITNESS_ADVICE}"),
        ),
        (Support::No, Support::Yes) | (Support::Unknown, _) => point(Answer::NotProven),
        (Support::No, Support::Unknown) => point(Answer::Failed)
            .because("SCSI-2 reservations count only if they pass --destructive"),
        (Support::No, Support::No) => point(Answer::Failed),
    }
}

/// Rates a disk whose SCSI-2 reservations have passed their test like one that declares them.
pub(super) fn allow_for_proven_spc2(points: &mut [Point]) {
    let position = |name, answer| {
        points
            .iter()
            .position(|point| (point.name, point.answer) == (name, answer))
    };
    if position("spc2-excludes", Answer::Passed).is_some()
        && let Some(index) = position("reservations", Answer::Failed)
    {
        points[index].answer = Answer::NotProven;
        points[index].why = Some("it has only SCSI-2 reservations: use --mode scsi2".to_owned());
    }
}

fn check_reservation_type(
    can: &Capabilities,
    needed: ReservationType,
    defects: &[Defect],
) -> Point {
    let answer = match can.types {
        _ if defects.contains(&Defect::MissingType(needed)) => Answer::Failed,
        Some(_) => Answer::Passed,
        None => Answer::NotProven,
    };
    Point::new(
        "types",
        "the disk supports the reservation type used for arbitration",
        answer,
    )
    .because(format!("{} ({needed})", needed.full_name()))
}

fn check_aptpl(can: &Capabilities, defects: &[Defect]) -> Point {
    let claim = "registrations can survive a power loss of the target (APTPL)";
    let point = |answer| Point::new("aptpl-declared", claim, answer);
    if defects.contains(&Defect::NoAptpl) {
        point(Answer::Failed).because(
            "PTPL_C is 0: after a power loss the disk is open to all hosts; `arbitrate` and \
             clusters refuse it without --accept-no-aptpl",
        )
    } else if can.aptpl_capable == Support::Yes {
        point(Answer::Passed)
    } else {
        point(Answer::NotProven)
    }
}

/// Removes the points about APTPL that have not passed, and returns a remark if there were any.
pub(super) fn waive_aptpl(points: &mut Vec<Point>) -> Option<String> {
    let is_waived = |it: &mut Point| it.name.starts_with("aptpl-") && it.answer != Answer::Passed;
    (points.extract_if(.., is_waived).count() > 0).then(|| {
        "accepted without APTPL: after a power loss the disk is open to all hosts, and each host \
         needs --accept-no-aptpl"
            .to_owned()
    })
}

/// Returns the limitations that do not prevent the disk from serving as a quorum disk.
pub(super) fn quirks(can: &Capabilities) -> Vec<String> {
    let mut quirks = Vec::new();
    let mut quirk = |support: Support, text: &str| {
        if support == Support::No {
            quirks.push(text.to_owned());
        }
    };
    quirk(
        can.full_status,
        "no READ FULL STATUS: the disk does not report which nexus registered which key",
    );
    quirk(
        can.preempt_and_abort,
        "no PREEMPT AND ABORT: a LUN reset aborts the previous owner's queued I/O instead",
    );
    quirk(
        can.attentions,
        "no unit attentions: a lost reservation is detected only at the next state read",
    );
    quirk(can.resets.lun, "no LUN reset over this transport");
    quirk(can.spc2, "no SPC-2 reservations");
    quirks
}
