//! What a node stores and announces about a change of the profile.

use crate::ids::NodeNumber;
use crate::times::Profile;
use crate::views::ProfileChange;
use minicbor::decode::Error;
use minicbor::{Decode, Decoder, Encode, Encoder};
use std::collections::BTreeSet;

/// A node's durable record of the last change that it knows of.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Note {
    /// The change.
    pub change: ProfileChange,
    /// How far this node has got in it.
    pub stage: Stage,
    /// The profile whose times the node's service uses from its next start.
    pub starts_with: Profile,
}

/// A node's stage in a change.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Stage {
    /// The node has agreed, and keeps its times.
    Agreed,
    /// The node uses the new times from its next start. Leases from other times may still run.
    Switched,
    /// The change has ended, and so have this node's leases from other times.
    Settled,
}

impl Stage {
    /// Returns the name in files and messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Agreed => "agreed",
            Self::Switched => "switched",
            Self::Settled => "settled",
        }
    }
}

impl Note {
    /// Returns the note of a node that takes the times of `change`.
    pub(super) const fn following(change: ProfileChange, stage: Stage) -> Self {
        Self {
            change,
            stage,
            starts_with: change.profile,
        }
    }

    /// Builds a note from the names of its parts. Returns `None` if one of them is unknown.
    #[must_use]
    pub fn from_names(number: u32, profile: &str, stage: &str, starts_with: &str) -> Option<Self> {
        let stages = [Stage::Agreed, Stage::Switched, Stage::Settled];
        let profile = Profile::from_name(profile)?;
        Some(Self {
            change: ProfileChange { number, profile },
            stage: stages.into_iter().find(|one| one.name() == stage)?,
            starts_with: Profile::from_name(starts_with)?,
        })
    }
}

impl<C> Encode<C> for Note {
    fn encode<W: minicbor::encode::Write>(
        &self,
        encoder: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        let ProfileChange { number, profile } = self.change;
        let (stage, starts_with) = (self.stage.name(), self.starts_with.name());
        (number, profile.name(), stage, starts_with).encode(encoder, context)
    }
}

impl<'b, C> Decode<'b, C> for Note {
    fn decode(decoder: &mut Decoder<'b>, context: &mut C) -> Result<Self, Error> {
        let (number, profile, stage, starts_with) = decoder.decode_with(context)?;
        Self::from_names(number, profile, stage, starts_with)
            .ok_or_else(|| Error::message("unknown profile or stage"))
    }
}

/// What a node sends to all others while a change is open.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub(super) struct Announcement {
    /// The sender's flushed note.
    #[n(0)]
    pub(super) note: Note,
    /// Whether the sender runs with the times of that change.
    #[n(1)]
    pub(super) has_times: bool,
    /// The nodes in the sender's replica that are not evicted.
    #[n(2)]
    pub(super) nodes: BTreeSet<NodeNumber>,
    /// Whether the sender has seen an eviction that the disk may not have written back.
    #[n(3)]
    pub(super) has_cached_eviction: bool,
    /// Whether the sender may still thaw groups, so that no node may switch.
    #[n(4)]
    #[cbor(default)]
    pub(super) may_thaw: bool,
    /// Whether such a sender knows that all nodes have agreed.
    #[n(5)]
    #[cbor(default)]
    pub(super) knows_of_all: bool,
}
