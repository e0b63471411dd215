//! What an owner's driver needs beside appending: reading back, repairing, moving and following a
//! log, and its history. This layer can change in any release.

pub use crate::log::begin::{claim_above, relabel};
pub use crate::log::erase::{begin_segment, erase_step, retains_records_upto};
pub use crate::log::followers::{confirm, term_of};
pub use crate::log::repair::repair;
pub use crate::log::test_write::test_write;
pub use crate::log::verify::{Damage, Part, Rival, Verdict, Verifier, is_mostly_records};
pub use crate::log::{record_end, record_successor, recreate};
pub use crate::moving::{MoveError, finish_move, move_log, retire_with_claim};
pub use crate::recover::follow::Follower;
pub use crate::recover::mark_watch::MarkWatch;
pub use crate::recover::peek_any;
pub use crate::recover::survey::{Replacement, Survey, SurveyedEnd, is_damage, survey};
pub use crate::state::admission::Admission;
pub use crate::state::checkpoint::{checked_snapshot, force_checkpoint};
pub use crate::state::reader::read_store;
pub use crate::state::replay::{StateReplay, catch_up, try_checkpoint, try_unconfirmed};
pub use crate::state::store::{format_store, open_store};
pub use crate::state::usage::usage_of;
pub use crate::terms::{
    Beginning, Claimant, Details, End, Ending, History, Observations, Pauses, Sighting, TERMS_MAX,
    Term, VALUE_BYTES_MAX, history, last_term, record_term,
};
