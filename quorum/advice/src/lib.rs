//! Advice for operators: a sentence, and the commands that it names.
//!
//! ```text
//!   advice!("{name} is stopped. To start it: {}", Step::start_group(name))
//!     text    web is stopped. To start it: qctl group start web
//!     steps   [qctl group start web]
//! ```
//!
//! Code that decides chooses a [`Step`]. Only this crate knows how the step is typed.

mod argument;
mod steps;

pub use argument::{Argument, Several};
pub use steps::Step;

use std::fmt;

/// A message with the steps that it names, in their order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Advice {
    /// The whole message.
    pub text: String,
    /// The steps. They may be alternatives, which only the text says.
    pub steps: Vec<Step>,
}

/// Formats an [`Advice`] like `format!`, and collects the steps of the positional arguments.
#[macro_export]
macro_rules! advice {
    ($text:literal $(, $part:expr)+ $(,)?) => {{
        let mut steps = Vec::new();
        let text = format!($text $(, $crate::Part::note(&$part, &mut steps))+);
        $crate::Advice { text, steps }
    }};
    ($text:literal $(,)?) => {
        $crate::Advice::from(format!($text))
    };
}

/// A positional argument of [`advice!`].
pub trait Part: fmt::Display {
    /// Returns the steps that this part names.
    fn steps(&self) -> &[Step] {
        &[]
    }

    /// Appends this part's steps to `steps`.
    fn note(&self, steps: &mut Vec<Step>) -> &Self {
        steps.extend_from_slice(self.steps());
        self
    }
}

impl Part for String {}
impl Part for &str {}
impl Part for &String {}

impl Part for Step {
    fn steps(&self) -> &[Step] {
        std::slice::from_ref(self)
    }
}

impl Part for Advice {
    fn steps(&self) -> &[Step] {
        &self.steps
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<String> for Advice {
    fn from(text: String) -> Self {
        let steps = Vec::new();
        Self { text, steps }
    }
}

impl From<&String> for Advice {
    fn from(text: &String) -> Self {
        text.clone().into()
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Step> for Advice {
    fn from(step: Step) -> Self {
        advice!("{}", step)
    }
}
