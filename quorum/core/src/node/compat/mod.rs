//! Recovers facts from the messages of version 0.1.6, whose nodes and workers send them as text.
//!
//! No other code decides anything from the wording of this program's own messages.

mod refusals;

pub use refusals::typed_refusal;
