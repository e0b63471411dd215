//! A node that hears no owner: it looks for news of the cluster wherever there may be some.
//!
//! A node listens to those whom its copy names. When the present owner was admitted after that copy was written, neither of
//! the two knows the other's key, and they would never hear each other. But the log on the quorum disk names everybody, and
//! anybody may read it; and whoever this node does know may have a later copy. Both hold nothing but what was written, so
//! the node goes on from there, as if the owner had sent it.

use super::local_copy::LocalCopy;
use super::message::Message;
use super::{LogOrder, Node, Now, Output};
use crate::Instant;
use crate::database::Database;
use crate::ids::{NodeNumber, Position};
use crate::membership::Role;
use crate::update::Parcel;
use std::time::Duration;

/// A node that finds nothing looks ever more seldom, but at least so often.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// When a node looks next, and how long it has waited for that.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Looks {
    pub(super) at: Instant,
    pause: Duration,
}

impl Node {
    pub(super) fn look_for_news(&mut self, now: Now) {
        let follows_nobody = matches!(self.local_copy, LocalCopy::Follower(_)) && !self.left;
        if !follows_nobody || self.membership.role(now.at) != Role::Seeking {
            self.looks = None;
            return;
        }
        // Whoever can be heard was heard by then, and a disk that nobody holds was taken: a copy from the log has no single records
        // for those who watch. A node without a copy does not even know whether it may contend.
        let is_blank = self.copy().position() == Position::START;
        let pause = self.times.discovery * if is_blank { 1 } else { 5 };
        let first = Looks {
            at: now.at + pause,
            pause,
        };
        let looks = self.looks.get_or_insert(first);
        if now.at < looks.at {
            return;
        }
        looks.pause = (looks.pause * 2).min(PAUSE_MAX.max(pause));
        looks.at = now.at + looks.pause;
        self.push(Output::Log(LogOrder::Look));
        let members = self.membership.others().filter(|other| other.member);
        let members = members.map(|other| other.node);
        let members: Vec<NodeNumber> = members.filter(|one| self.links.contains(one)).collect();
        if !members.is_empty() {
            let wants = Parcel::Want(self.copy().database().standing());
            self.push(Output::Message(members, Message::Parcel(wants)));
        }
    }

    /// This is what the log on the quorum disk says, whoever writes it at present.
    pub fn log_seen(&mut self, now: Now, log: Database) {
        let seeks = self.membership.role(now.at) == Role::Seeking;
        let is_ours = log.cluster() == Some(self.cluster);
        match &mut self.local_copy {
            LocalCopy::Follower(copy) if seeks && is_ours => {
                if let Some(aside) = copy.catch_up(log) {
                    self.set_aside(now, aside);
                }
            }
            // Its copies differ.
            LocalCopy::Ordering(ordering) if is_ours => ordering.replayed(&log),
            LocalCopy::Follower(_)
            | LocalCopy::Reading(_)
            | LocalCopy::Claimed { .. }
            | LocalCopy::Opening(_)
            | LocalCopy::Ordering(_) => {}
        }
        self.settle(now);
    }
}
