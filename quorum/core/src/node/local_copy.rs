//! This node's copy of the database, in whatever it is used for at present.

use crate::Instant;
use crate::database::Key;
use crate::ids::NodeNumber;
use crate::update::{
    Aside, Book, Claimed, Copy, Ended, Opened, Opening, Ordering, Output, Parcel, Received,
};

/// Where the copy is.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum LocalCopy {
    /// It follows an owner's records.
    Follower(Copy),
    /// This node has the disk, and its log is being read.
    Reading(Copy),
    /// The log was read; members may have more than it has.
    Claimed {
        claimed: Claimed,
        /// Then it begins, whatever has not come.
        until: Instant,
    },
    /// The epoch is on its way to the log.
    Opening(Opening),
    /// This node gives orders.
    Ordering(Ordering),
}

impl LocalCopy {
    pub(super) fn copy(&self) -> &Copy {
        match self {
            Self::Follower(copy) | Self::Reading(copy) => copy,
            Self::Claimed { claimed, .. } => claimed.copy(),
            Self::Opening(opening) => opening.copy(),
            Self::Ordering(ordering) => ordering.copy(),
        }
    }

    pub(super) fn ordering(&mut self) -> Option<&mut Ordering> {
        if let Self::Ordering(ordering) = self {
            Some(ordering)
        } else {
            None
        }
    }

    /// Lets its memory go wrong, for tests.
    pub(super) fn go_wrong(&mut self, key: &Key, noticed: bool) {
        match self {
            Self::Follower(copy) | Self::Reading(copy) => copy.go_wrong(key, noticed),
            Self::Ordering(ordering) => ordering.go_wrong(key, noticed),
            Self::Claimed { .. } | Self::Opening(_) => {}
        }
    }

    /// Takes the copy out, with whatever was to be done with it; an empty one stays for as long as the caller needs.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::Follower(Copy::default()))
    }

    /// The term is over: what is left is the copy. One that went wrong is given back, and begun anew.
    pub(super) fn end_term(&mut self) -> Option<Aside> {
        let (copy, aside) = match self.take() {
            Self::Follower(copy) | Self::Reading(copy) => (copy, None),
            Self::Claimed { claimed, .. } => (claimed.end(), None),
            Self::Opening(opening) => (opening.end(), None),
            Self::Ordering(ordering) => {
                let Ended { copy, aside, .. } = ordering.end();
                (copy, aside)
            }
        };
        *self = Self::Follower(copy);
        aside
    }

    pub(super) fn poll_output(&mut self) -> Option<Output> {
        match self {
            Self::Follower(_) | Self::Reading(_) => None,
            Self::Claimed { claimed, .. } => claimed.poll_output(),
            Self::Opening(opening) => opening.poll_output(),
            Self::Ordering(ordering) => ordering.poll_output(),
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self {
            Self::Follower(_) | Self::Reading(_) | Self::Opening(_) => None,
            Self::Claimed { until, .. } => Some(*until),
            Self::Ordering(ordering) => ordering.next_deadline(),
        }
    }

    /// A parcel has come. What a copy has to say to it is for whoever follows.
    pub(super) fn receive(
        &mut self,
        now: Instant,
        from: NodeNumber,
        parcel: Parcel,
    ) -> Result<Received, String> {
        match self {
            Self::Follower(copy) => copy.receive(parcel).map_err(|why| why.to_string()),
            // Nobody else owns the disk, so only what members tell their owner means anything; it comes again.
            Self::Reading(_) => Ok(Received::default()),
            Self::Claimed { claimed, .. } => {
                claimed.receive(from, &parcel);
                Ok(Received::default())
            }
            Self::Opening(opening) => {
                opening.receive(from, &parcel);
                Ok(Received::default())
            }
            Self::Ordering(ordering) => {
                ordering.receive(now, from, &parcel);
                Ok(Received::default())
            }
        }
    }

    /// The connection to this node has ended.
    pub(super) fn gone(&mut self, node: NodeNumber) {
        match self {
            Self::Follower(_) | Self::Reading(_) => {}
            Self::Claimed { claimed, .. } => claimed.gone(node),
            Self::Opening(opening) => opening.gone(node),
            Self::Ordering(ordering) => ordering.gone(node),
        }
    }

    /// The log has acknowledged everything up to here. True when the epoch begins with that.
    pub(super) fn durable(
        &mut self,
        now: Instant,
        upto: crate::ids::Position,
        book: &Book,
    ) -> bool {
        match self.take() {
            Self::Opening(opening) => match opening.durable(now, upto, book) {
                Opened::NotYet(opening) => *self = Self::Opening(opening),
                Opened::Ordering(ordering) => {
                    *self = Self::Ordering(ordering);
                    return true;
                }
            },
            Self::Ordering(mut ordering) => {
                ordering.durable(now, upto, book);
                *self = Self::Ordering(ordering);
            }
            // A handle that has ended still tells how far it came.
            other @ (Self::Follower(_) | Self::Reading(_) | Self::Claimed { .. }) => *self = other,
        }
        false
    }
}
