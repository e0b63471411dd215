//! The results of the individual tests in a disk check, and the overall verdict.

use schemars::JsonSchema;
use serde::Serialize;

/// The result of one test point.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Answer {
    /// The disk meets this requirement for a quorum disk.
    Passed,
    /// The disk violates this requirement.
    Failed,
    /// The requirement was not tested, or could not be tested in this run.
    NotProven,
}

/// A requirement and its test result.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub(super) struct Point {
    /// The point's short name.
    pub(super) name: &'static str,
    /// A description of the requirement.
    pub(super) claim: &'static str,
    /// The test result.
    pub(super) answer: Answer,
    /// The reason for the result, if it is not obvious.
    pub(super) why: Option<String>,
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

impl Point {
    /// Creates a test result that has no explanation.
    pub(super) fn new(name: &'static str, claim: &'static str, answer: Answer) -> Self {
        Self {
            name,
            claim,
            answer,
            why: None,
        }
    }

    /// Adds the reason.
    #[must_use]
    pub(super) fn because(mut self, why: impl Into<String>) -> Self {
        self.why = Some(why.into());
        self
    }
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
