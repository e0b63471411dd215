//! Who waits for an answer: here, and on other nodes for which this one is the owner.

use super::message::{Answer, Message, Request};
use super::{Node, Now, Output};
use crate::Instant;
use crate::change::{Change, Verb};
use crate::database::Refusal;
use crate::ids::{NodeNumber, Position};
use crate::update::{self, Caller, Reply};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A request of this node's own callers, until it is answered or its caller has gone.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Pending {
    request: Request,
    /// It may have been sent once: from then on its id stays.
    is_asked: bool,
    /// It was last sent to this owner, and is sent again then.
    sent: Option<(NodeNumber, Instant)>,
    /// It has its answer, and waits until that is everywhere.
    answered: bool,
}

/// Whoever asked the owner.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Whom {
    /// The node that it asked on.
    pub(super) node: NodeNumber,
    /// By which that node knows it.
    pub(super) ticket: u64,
}

/// All of them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Asks {
    pending: BTreeMap<u64, Pending>,
    next_caller: u64,
    callers: BTreeMap<u64, Whom>,
}

/// A request without an answer is sent again after this.
const AGAIN: Duration = Duration::from_millis(250);

impl Asks {
    /// So many may wait on one node.
    pub(super) const MOST: usize = 4096;

    pub(super) fn is_full(&self) -> bool {
        self.pending.len() >= Self::MOST
    }

    fn add(&mut self, ticket: u64, request: Request, is_asked: bool) {
        let pending = Pending {
            request,
            is_asked,
            sent: None,
            answered: false,
        };
        self.pending.insert(ticket, pending);
    }

    pub(super) fn forget(&mut self, ticket: u64) {
        self.pending.remove(&ticket);
    }

    /// Those that this owner has to be asked now. `known` is this node's position in the owner's history. As long as its copy may be
    /// of another one, as after a recovery, there is none: by an id from there nobody could tell whether a request is new.
    pub(super) fn due(
        &mut self,
        now: Instant,
        owner: NodeNumber,
        known: Option<Position>,
    ) -> Vec<(u64, Request)> {
        let mut due = Vec::new();
        for (ticket, pending) in &mut self.pending {
            if !pending.is_asked {
                let Some(known) = known else { continue };
                pending.request.id.known = known;
                pending.is_asked = true;
            }
            let is_out = pending
                .sent
                .is_some_and(|(to, again)| to == owner && now < again);
            if !pending.answered && !is_out {
                pending.sent = Some((owner, now + AGAIN));
                due.push((*ticket, pending.request.clone()));
            }
        }
        due
    }

    /// There is no owner to ask again: whatever is due waits for one, and not for a time.
    pub(super) fn wait_for_an_owner(&mut self, now: Instant) {
        for pending in self.pending.values_mut() {
            pending.sent = pending.sent.filter(|(_, again)| now < *again);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let open = self.pending.values().filter(|pending| !pending.answered);
        open.filter_map(|pending| pending.sent.map(|(_, again)| again))
            .min()
    }

    /// The answer has come. None when nobody waits for it, or when it is asked again.
    pub(super) fn answered(&mut self, ticket: u64, answer: &Answer) -> bool {
        let Some(pending) = self.pending.get_mut(&ticket) else {
            return false;
        };
        if matches!(answer, Answer::Unknown { .. }) || pending.answered {
            return false;
        }
        pending.answered = true;
        let waits_on = pending.request.everywhere && matches!(answer, Answer::Done { .. });
        if !waits_on {
            self.pending.remove(&ticket);
        }
        true
    }

    /// It is everywhere. False when nobody waits for that.
    pub(super) fn everywhere(&mut self, ticket: u64) -> bool {
        self.pending.remove(&ticket).is_some()
    }

    /// The owner that was asked is none any more: whoever waits to hear that a change is everywhere asks the next one, and
    /// gets its first answer again.
    pub(super) fn owner_changed(&mut self) {
        for pending in self.pending.values_mut() {
            (pending.sent, pending.answered) = (None, false);
        }
    }

    /// A number for somebody who asks this owner.
    pub(super) fn caller(&mut self, whom: Whom) -> Caller {
        self.next_caller += 1;
        self.callers.insert(self.next_caller, whom);
        Caller(self.next_caller)
    }

    /// Who that was. `last`: nothing more is told.
    pub(super) fn whom(&mut self, caller: Caller, last: bool) -> Option<Whom> {
        if last {
            self.callers.remove(&caller.0)
        } else {
            self.callers.get(&caller.0).copied()
        }
    }

    /// This node is no owner any more.
    pub(super) fn term_ended(&mut self) {
        self.callers.clear();
        self.owner_changed();
    }
}

impl Node {
    /// Somebody on this node asks for a change, perhaps once more. The answer has this ticket.
    pub fn ask(&mut self, now: Now, ticket: u64, request: Request) {
        self.take_requests(vec![(ticket, request)], true);
        self.settle(now);
    }

    /// Several have asked by now, each with its ticket. All that is new: an id begins where this node's copy is when it is first sent.
    pub fn ask_all(&mut self, now: Now, asked: Vec<(u64, Request)>) {
        self.take_requests(asked, false);
        self.settle(now);
    }

    fn take_requests(&mut self, asked: Vec<(u64, Request)>, is_asked: bool) {
        for (ticket, request) in asked {
            if self.asks.is_full() {
                let answer = Answer::Refused {
                    refusal: Refusal {
                        code: crate::change::code::REFUSED,
                        text:
                            "too many requests wait on this node: try again when some are answered"
                                .into(),
                    },
                };
                self.push(Output::Answer { ticket, answer });
            } else {
                self.asks.add(ticket, request, is_asked);
            }
        }
    }

    /// Whoever had this ticket waits no more.
    pub fn forget(&mut self, ticket: u64) {
        self.asks.forget(ticket);
    }

    /// Somebody asks this owner for a change.
    pub(super) fn submit(&mut self, now: Now, whom: Whom, request: &Request) {
        let change = Change::from_bytes(&request.change);
        let is_read = !request.everywhere && change.as_ref().is_ok_and(is_read_barrier);
        if is_read && let Some(position) = self.latest_position(now) {
            let answer = Answer::Done {
                position,
                changed: false,
            };
            return self.tell(Some(whom), |ticket| Message::Answer { ticket, answer });
        }
        let concerns_cluster = !change.as_ref().is_ok_and(Change::is_an_applications);
        let groups = change
            .as_ref()
            .map(|change| match self.local_copy.ordering() {
                Some(ordering) => change.goes_by(ordering.newest().views()),
                None => BTreeSet::new(),
            });
        let groups = groups.unwrap_or_default();
        let seen = concerns_cluster.then(|| self.seen_of(now.at, Some(&groups)));
        let seen = seen.unwrap_or_default();
        let verb = change.as_ref().ok().map(|change| &change.verb);
        let objection = verb.and_then(|verb| self.objection_to_level(verb));
        let caller = self.asks.caller(whom);
        let Some(ordering) = self.local_copy.ordering() else {
            let why = String::from("this node is not the owner");
            let whom = self.asks.whom(caller, true);
            let answer = Answer::Unknown { why };
            return self.tell(whom, |ticket| Message::Answer { ticket, answer });
        };
        let ask = update::Ask {
            caller,
            asked: request.asked(),
            who: request.who.clone(),
            reason: request.reason.clone(),
            everywhere: request.everywhere,
        };
        ordering.submit(now.at, now.clock.wall_ms, ask, |newest, position| {
            let change = change.map_err(|why| Refusal {
                code: crate::change::code::USAGE,
                text: why.to_string(),
            })?;
            objection.map_or_else(|| change.judge(newest, &seen, position), Err)
        });
        if concerns_cluster {
            self.plan_at = now.at;
        }
    }

    /// The position of the last acknowledged change, if no other node can have acknowledged a later
    /// one. After a hand-over the next owner does not wait for the end of this node's proof.
    fn latest_position(&mut self, now: Now) -> Option<Position> {
        self.term.filter(|term| !term.parks)?;
        let ordering = self.local_copy.ordering()?;
        let latest = ordering.latest(now.at)?;
        // A proof on this disk says nothing about a disk to which the cluster is moving.
        let stays = ordering.newest().views().cluster.disk == latest.views().cluster.disk;
        stays.then(|| latest.position())
    }

    pub(super) fn tell(&mut self, whom: Option<Whom>, message: impl FnOnce(u64) -> Message) {
        let Some(whom) = whom else {
            return;
        };
        let message = message(whom.ticket);
        if whom.node != self.me {
            self.push(Output::Message(vec![whom.node], message));
            return;
        }
        if let Message::Answer { ticket, answer } = message {
            self.answer(ticket, answer);
        } else if let Message::Everywhere { ticket, position } = message {
            self.everywhere(ticket, position);
        }
    }

    pub(super) fn answer(&mut self, ticket: u64, answer: Answer) {
        if self.asks.answered(ticket, &answer) {
            self.push(Output::Answer { ticket, answer });
        }
    }

    pub(super) fn everywhere(&mut self, ticket: u64, position: Position) {
        if self.asks.everywhere(ticket) {
            self.push(Output::Everywhere { ticket, position });
        }
    }
}

/// Whether this is the empty change with which a node asks for the latest position.
fn is_read_barrier(change: &Change) -> bool {
    let is_empty = matches!(&change.verb, Verb::SetConfig { entries } if entries.is_empty());
    is_empty && change.only_at.is_none()
}

impl From<Reply> for Answer {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Done { position, changed } => Self::Done { position, changed },
            Reply::Refused { refusal, .. } => Self::Refused { refusal },
            Reply::Wrong(why) => Self::Refused {
                refusal: Refusal {
                    code: crate::change::code::USAGE,
                    text: why.to_string(),
                },
            },
            Reply::TooOld => Self::TooOld,
            Reply::Unknown(why) => Self::Unknown {
                why: why.to_string(),
            },
        }
    }
}
