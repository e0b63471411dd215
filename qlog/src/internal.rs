//! Items for the other crates of this project. They may change in any release.

pub use crate::log::test_write::test_write;
pub use crate::recover::mark_watch::MarkWatch;
pub use crate::state::checkpoint::{apply_by_checkpoint, make_room};
pub use crate::state::replay::StateReplay;
pub use crate::state::store::{format_store, open_store};
