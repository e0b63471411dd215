//! The result of one test of a disk.

/// The result of one test point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The disk meets this requirement for a quorum disk.
    Passed,
    /// The disk violates this requirement.
    Failed,
    /// The requirement was not tested, or could not be tested in this run.
    NotProven,
}

/// A requirement and its test result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Point {
    /// The point's short name.
    pub name: &'static str,
    /// A description of the requirement.
    pub claim: &'static str,
    /// The test result.
    pub answer: Answer,
    /// The reason for the result, if it is not obvious.
    pub why: Option<String>,
}

impl Point {
    /// Creates a test result that has no explanation.
    pub fn new(name: &'static str, claim: &'static str, answer: Answer) -> Self {
        Self {
            name,
            claim,
            answer,
            why: None,
        }
    }

    /// Adds the reason.
    #[must_use]
    pub fn because(mut self, why: impl Into<String>) -> Self {
        self.why = Some(why.into());
        self
    }
}
