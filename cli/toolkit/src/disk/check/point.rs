//! The points of a disk check in JSON, and their overall verdict.

use schemars::JsonSchema;
use scsi::trial::{Answer, Point};
use serde::Serialize;

/// The result of one test point.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "Answer", rename_all = "kebab-case")]
enum AnswerDocument {
    /// The disk meets this requirement for a quorum disk.
    Passed,
    /// The disk violates this requirement.
    Failed,
    /// The requirement was not tested, or could not be tested in this run.
    NotProven,
}

/// A requirement and its test result.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Point")]
pub(super) struct PointDocument<'a> {
    /// The point's short name.
    name: &'static str,
    /// A description of the requirement.
    claim: &'static str,
    /// The test result.
    #[serde(with = "AnswerDocument")]
    answer: Answer,
    /// The reason for the result, if it is not obvious.
    why: Option<&'a str>,
}

impl<'a> From<&'a Point> for PointDocument<'a> {
    fn from(point: &'a Point) -> Self {
        Self {
            name: point.name,
            claim: point.claim,
            answer: point.answer,
            why: point.why.as_deref(),
        }
    }
}

/// The overall result of a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Verdict {
    /// Every point was tested and passed.
    Fit,
    /// At least one point failed.
    Unfit,
    /// No point failed, but some were not tested.
    NotProven,
}

impl Verdict {
    /// Returns the verdict for `points`. An empty list gives `NotProven`.
    pub(super) fn from_points(points: &[Point]) -> Self {
        let any = |answer| points.iter().any(|point| point.answer == answer);
        if any(Answer::Failed) {
            Self::Unfit
        } else if points.is_empty() || any(Answer::NotProven) {
            Self::NotProven
        } else {
            Self::Fit
        }
    }
}

/// Counts the points with the given result.
pub(super) fn count(points: &[Point], answer: Answer) -> usize {
    points.iter().filter(|point| point.answer == answer).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failure_is_unfit_and_one_gap_is_not_proven() {
        let point = |answer| Point::new("p", "c", answer);
        let (passed, failed, open) = (
            point(Answer::Passed),
            point(Answer::Failed),
            point(Answer::NotProven),
        );
        assert_eq!(Verdict::from_points(&[]), Verdict::NotProven);
        assert_eq!(
            Verdict::from_points(std::slice::from_ref(&passed)),
            Verdict::Fit
        );
        assert_eq!(
            Verdict::from_points(&[passed.clone(), open.clone()]),
            Verdict::NotProven
        );
        assert_eq!(
            Verdict::from_points(&[passed, open, failed]),
            Verdict::Unfit
        );
    }
}
