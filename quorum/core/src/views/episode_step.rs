//! The steps of an episode of conditions, whose events an alert can choose.

/// A step of an episode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The first conditions with this cause have lasted.
    Began,
    /// Conditions have joined the episode or become worse, or some of them are over.
    Changed,
    /// All its conditions are over.
    Ended,
}

impl Step {
    /// All steps.
    pub const ALL: [Self; 3] = [Self::Began, Self::Changed, Self::Ended];

    /// Returns the kind of the event that reports this step.
    #[must_use]
    pub const fn event(self) -> &'static str {
        match self {
            Self::Began => "condition-began",
            Self::Changed => "condition-changed",
            Self::Ended => "condition-ended",
        }
    }

    /// Returns the step that an event reports, if any.
    #[must_use]
    pub fn of_event(kind: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|step| step.event() == kind)
    }
}
