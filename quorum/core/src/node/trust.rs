//! When this node may start what an earlier epoch has named for it.
//!
//! A disk that loses its power may lose what it has acknowledged. Then the log names a node for a group that it has given away
//! since, and nobody remembers that but the node which runs the group. Nobody gives away the groups of a node whose lease has
//! gone on all the time, unless it has stopped them itself: its own copy says so, and gives the log back what it has lost.
//!
//! A node that has just started, or whose copy was set aside, or whose lease was over for a moment, does not know better. It goes
//! on with what runs here. When it meets a new epoch, it starts or thaws nothing by the word of an earlier one before every
//! lease of that time is over. That every other node has a copy of the new one would not be enough: the disk may have lost the
//! admission of a node, which nobody knows any more.

use super::{Node, Now, named};
use crate::Instant;
use crate::ids::Position;

/// What is known of that.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Trust {
    /// Every lease from before this node's epoch is over then.
    over_at: Instant,
    is_whole: bool,
    /// This node was without a lease since it last knew everything that its owner had written.
    was_away: bool,
}

impl Trust {
    pub(super) const fn from(over_at: Instant) -> Self {
        Self {
            over_at,
            is_whole: false,
            was_away: true,
        }
    }
}

impl Node {
    /// This node knows no more than what it is told from now on.
    pub(super) fn trust_anew(&mut self, now: Now) {
        self.trust = Trust::from(self.earlier_is_over(now.at));
    }

    /// When everything is surely over that was granted before an epoch which began then, or earlier.
    pub(super) fn earlier_is_over(&self, began: Instant) -> Instant {
        began + self.times.elsewhere(self.times.lease) + self.times.stop(true)
    }

    /// Something has come, and nothing has followed from it yet: does this node still have its lease?
    pub(super) fn look_at_lease(&mut self, now: Now) {
        if !self.lease.runs(now.at) {
            self.trust.was_away = true;
        } else if self.lease.acts(now.at) {
            self.trust.was_away = false;
        }
    }

    /// The copy has come to another epoch. The disk may have lost the end of the one before.
    pub(super) fn meets_epoch(&mut self, now: Now) {
        if self.trust.was_away || !self.trust.is_whole {
            self.trust_anew(now);
        }
    }

    /// Looks whether earlier epochs may be believed by now.
    pub(super) fn look_at_trust(&mut self, now: Now) {
        if self.trust.is_whole {
            return;
        }
        // An owner has a book of every lease.
        let is_settled = self.is_ordering() && self.settles_at(now.at).is_none();
        if is_settled || now.at >= self.trust.over_at {
            self.trust.is_whole = true;
            let views = &self.views.views;
            let own = views.own(self.me, &self.fingerprint);
            let named = named::named(views, own, self.views.position);
            self.runner.named(now.at, named);
        }
    }

    /// When that will be; none when it is so.
    pub(super) fn trust_ends(&self) -> Option<Instant> {
        (!self.trust.is_whole).then_some(self.trust.over_at)
    }

    /// Assignments from before this only go on.
    pub(super) fn starts_from(&self, present: Position) -> Position {
        if self.trust.is_whole {
            return Position::START;
        }
        Position {
            place: 0,
            ..present
        }
    }
}
