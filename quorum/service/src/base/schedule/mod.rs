//! Decides which parts of the service run, and when the node's thread wakes.
//!
//! A [`Part`] runs only when it has work, for one of these reasons:
//!
//! | reason | how it is known |
//! |---|---|
//! | it was given an event or a request | it was borrowed mutably from its [`Scheduled`] |
//! | one of its threads has a result | [`Results`], or the waker of its [`Wait`] |
//! | something that it reads has changed | the [`Topics`] that it waits for |
//! | its deadline has come | the times that it has compared with [`Wait`] |
//!
//! Invariants:
//! * every part runs once at the start, and afterwards only for these reasons;
//! * a deadline that had passed when its part ran is dropped, so no part can spin on one.

mod results;
mod table;
mod topics;
mod wait;

pub(crate) use results::{ResultSender, Results};
pub(crate) use table::{Scheduled, TimerTable};
pub(crate) use topics::Topics;
pub(crate) use wait::Wait;

use super::Context;

/// A part of the service, which runs on the node's thread and must not block.
pub(crate) trait Part {
    /// The other parts that it needs.
    type Uses<'a>;

    /// Handles what has happened since its last run, and names in `wait` its next deadline and the
    /// changes that concern it. Whatever it named in earlier runs is forgotten.
    fn handle(&mut self, cx: &mut Context, uses: Self::Uses<'_>, wait: &mut Wait<'_>);
}
