//! Reads a damaged log past its damage, for an owner that has the lost records from elsewhere. See
//! `FORMAT.md`, "Verification and repair".
//!
//! Recovery steps over damage that a checkpoint covers. A survey pretends that one covers each gap,
//! so it finds the end of the log by the same rules as [`open`](crate::open).

use super::chain::{self, Chain};
use super::{LogContext, Note, Recovered, Replay, heads, roots, state};
use crate::buffer::Aligned;
use crate::catalogue::Catalogue;
use crate::error::OpenError;
use crate::guards::{Guard, Guards};
use crate::ids::{Epoch, Lsn};
use crate::segment::Head;
use crate::storage::{CheckedReads, Storage};
use crate::superblock::Superblock;

/// Maximum number of gaps in the records. Each costs another walk through the log.
const GAPS_MAX: usize = 16;

/// The contents that take the place of a damaged log.
#[derive(Debug)]
pub struct Replacement {
    /// The state after all records.
    pub checkpoint: Vec<u8>,
    /// The objects to store again. Others are kept if the catalogue is readable.
    pub objects: Vec<(String, Vec<u8>)>,
}

/// The end of a damaged log.
#[derive(Clone, Copy, Debug)]
pub struct SurveyedEnd {
    /// The last record that may have been acknowledged, whether or not it is readable.
    pub last: Lsn,
    /// The epoch that wrote that record, if the log still has its segment.
    pub written_in: Option<Epoch>,
    /// The last epoch that was claimed.
    pub claimed: Epoch,
    /// If the newest checkpoint is unreadable, the last record that it may cover.
    pub lost_checkpoint: Option<Lsn>,
}

/// A damaged log, which can only be replaced.
#[derive(Debug)]
pub struct Survey<S> {
    log: Recovered<S>,
    end: Option<SurveyedEnd>,
    has_lost_objects: bool,
}

/// Returns whether `error` shows damage, as opposed to a failing path or another kind of disk.
#[must_use]
pub fn is_damage(error: &OpenError) -> bool {
    match error {
        OpenError::Corrupt(_) | OpenError::NoSuperblock { .. } => true,
        OpenError::Read { source, .. } => crate::storage::may_be_medium_error(source),
        OpenError::NotALog
        | OpenError::NewerFormat { .. }
        | OpenError::Inactive(_)
        | OpenError::TwoOwners { .. }
        | OpenError::Region(_) => false,
    }
}

/// Passes the newest intact checkpoint and the readable records to `replay`. Their LSNs may have
/// gaps. Writes nothing.
///
/// # Errors
/// Fails if no superblock is usable, or if a read is inconclusive.
pub fn survey<S: Storage>(storage: S, replay: &mut dyn Replay) -> Result<Survey<S>, OpenError> {
    let found = CheckedReads::run_checked_pass(&storage, |storage| read(storage, replay))?;
    Ok(Survey {
        log: found.log.with_storage(storage),
        end: found.end,
        has_lost_objects: found.has_lost_objects,
    })
}

impl<S: Storage> Survey<S> {
    /// Returns the end of the log, or `None` if the damage may hide it.
    pub const fn end(&self) -> Option<SurveyedEnd> {
        self.end
    }

    /// Reads a named object, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the object, or the catalogue that may have listed it, is damaged or unreadable.
    pub fn object(&self, name: &str) -> Result<Option<Vec<u8>>, OpenError> {
        if self.has_lost_objects {
            let offset = self.log.layout().catalogue(0);
            return Err(state::damage_error("the catalogue of objects", offset, 0));
        }
        self.log.object(name)
    }

    /// Returns a log whose claim atomically replaces all records with `replacement`.
    pub fn replace_with(mut self, replacement: Replacement) -> Recovered<S> {
        // With one LSN skipped, no older checkpoint can stand in for the replacement.
        self.log.next = self.log.next.next();
        self.log.catalogue.kept_from = self.log.next;
        self.log.replacement = Some(replacement);
        self.log
    }
}

fn read(storage: &CheckedReads<'_>, replay: &mut dyn Replay) -> Result<Survey<()>, OpenError> {
    let mut superblock =
        roots::read_superblock_to_follow(storage, Guards::ALL_ON, &mut Vec::new())?;
    superblock.check_active()?;
    let shared = LogContext::of(&superblock, Guards::ALL_ON);
    let checkpoint = state::newest_intact_checkpoint(storage, &shared, &superblock);
    if let Some((upto, bytes)) = &checkpoint {
        replay.checkpoint(*upto, bytes);
    }
    let covered = checkpoint.map_or(Lsn(0), |(upto, _)| upto);
    let [newest, older] = superblock.catalogues.map(|reference| match reference {
        Some(reference) => state::read_catalogue(storage, &shared, reference).ok(),
        None => Some(Catalogue::default()),
    });
    let lost_checkpoint = match &newest {
        Some(newest) => (newest.state.as_ref())
            .filter(|it| state::read_object(storage, &shared, it, "a checkpoint").is_err())
            .map(|it| it.lsn),
        None => Some(Lsn(superblock.durable.0.saturating_sub(1))),
    };
    let used_newest_catalogue = newest.is_some();
    let mut catalogue = newest.or(older).unwrap_or_default();
    let has_lost_objects = !used_newest_catalogue && catalogue.number < superblock.objects;
    if has_lost_objects {
        catalogue.objects.clear();
    }
    catalogue.number = superblock.catalogues[0].map_or(0, |newest| newest.number);

    let heads = heads::read_heads(storage, &shared);
    let walked = walk_past_gaps(storage, shared, &superblock, &heads, covered, replay);
    let end = walked.as_ref().map(|chain| SurveyedEnd {
        last: Lsn(chain.next.0 - 1),
        written_in: if chain.next > superblock.start_lsn {
            Some(superblock.epoch)
        } else {
            superblock.sealed.last().map(|extent| extent.epoch)
        },
        claimed: superblock.epoch,
        lost_checkpoint,
    });
    let (mut highest, mut next) = (superblock.start, superblock.durable.max(covered.next()));
    for head in heads.iter().flatten() {
        // The replacement must also outrank an epoch whose superblocks are lost.
        superblock.epoch = superblock.epoch.max(head.epoch);
        (highest, next) = (highest.max(head.generation), next.max(head.first_lsn));
    }
    let (extents, last, next) = match walked {
        Some(chain) => (chain.extents, chain.last, chain.next),
        None => (superblock.sealed.clone(), highest, next),
    };
    let log = Recovered {
        storage: (),
        shared,
        superblock,
        checkpoint: catalogue.state.as_ref().map_or(Lsn(0), |it| it.lsn),
        catalogue,
        used_newest_catalogue,
        extents,
        last,
        highest: highest.max(last),
        next,
        is_last_unproved: true,
        notes: Vec::new(),
        replacement: None,
        is_relabelled: false,
    };
    Ok(Survey {
        log,
        end,
        has_lost_objects,
    })
}

/// Walks the log, and again after each gap whose end is known. Returns `None` at any other damage.
fn walk_past_gaps(
    storage: &CheckedReads<'_>,
    mut shared: LogContext,
    superblock: &Superblock,
    heads: &[Option<Head>],
    mut covered: Lsn,
    replay: &mut dyn Replay,
) -> Option<Chain> {
    // The note that shows that all blocks within one write of the end are readable.
    let mut required_note = None;
    for _ in 0..=GAPS_MAX {
        let (mut notes, heads, spare) = (Vec::new(), heads.to_vec(), Aligned::default());
        let walked = chain::walk(
            storage, &shared, superblock, covered, replay, &mut notes, heads, spare,
        );
        let damage = match walked {
            Ok(mut chain) => {
                chain.next = chain.next.max(covered.next());
                let is_sure = required_note.is_none_or(|note| notes.contains(&note));
                return is_sure.then_some(chain);
            }
            Err(OpenError::Corrupt(damage)) => damage,
            Err(_) => return None,
        };
        let mut named = superblock.sealed.iter().chain(&superblock.clean);
        let named = named.find(|extent| extent.end_lsn > damage.first_lost.max(covered.next()));
        let resumes = match damage.later.or(named.map(|extent| extent.end_lsn)) {
            Some(resumes) if resumes > covered.next() => resumes,
            None if required_note.is_none() => {
                let offset = damage.range.end.saturating_sub(shared.layout.block());
                required_note = Some(Note::UnreadableTail { offset });
                shared.guards = Guards::without(Guard::UnreadableIsDamage);
                damage.first_lost.max(covered.next())
            }
            Some(_) | None => return None,
        };
        covered = Lsn(resumes.0 - 1);
    }
    None
}
