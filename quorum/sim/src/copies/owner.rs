//! The owner and its log: the shipped judge and planner, and entries that are not durable yet.

use quorum_core::change::{Change, Verb};
use quorum_core::copies::Question;
use quorum_core::database::{Database, Refusal, Transaction, What};
use quorum_core::ids::{ClusterId, NodeNumber, Position};
use quorum_core::placement::{Clock, Seen, plan};

/// The name of the one group.
pub(super) const GROUP: &str = "db";

/// The answer to a question.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) node: String,
    /// Which start of that node's service has asked.
    pub(super) life: u32,
    /// Which of its questions this is.
    pub(super) ticket: u32,
    pub(super) question: Question,
    pub(super) entry: Option<Position>,
}

#[derive(Clone, Debug)]
pub(super) struct Owner {
    pub(super) newest: Database,
    pub(super) durable: Database,
    pub(super) clock: Clock,
    /// Answers that wait for the log.
    pub(super) held: Vec<Answer>,
}

impl Owner {
    pub(super) fn new() -> Self {
        let mut owner = Self {
            newest: Database::new(),
            durable: Database::new(),
            clock: Clock {
                wall_ms: 1_800_000_000_000,
                minute: 0,
            },
            held: Vec::new(),
        };
        owner.succeed();
        owner
    }

    /// Another owner continues from what is durable.
    pub(super) fn succeed(&mut self) {
        self.newest = self.durable.clone();
        self.held.clear();
        let (mark, effects) = (self.newest.position().place, Vec::new());
        self.append(What::Epoch { mark, effects });
        self.durable = self.newest.clone();
    }

    /// Makes everything durable, and returns the answers that have waited for it.
    pub(super) fn flush(&mut self) -> Vec<Answer> {
        self.durable = self.newest.clone();
        std::mem::take(&mut self.held)
    }

    pub(super) fn judge(&mut self, verb: Verb, seen: &Seen) -> Result<Position, Refusal> {
        let change = Change::from_bytes(&Change::from(verb).to_bytes());
        let change = change.expect("what is sent is understood");
        let effects = change.judge(&self.newest, seen, self.next())?;
        self.append(What::Change(effects));
        Ok(self.newest.position())
    }

    /// One round of the planner. Returns its reasons.
    pub(super) fn plan(&mut self, seen: &Seen) -> Vec<String> {
        let mut reasons = Vec::new();
        for order in plan(&self.newest, seen, self.next(), self.clock) {
            self.append(What::Change(order.effects));
            reasons.push(order.reason);
        }
        reasons
    }

    fn next(&self) -> Position {
        let last = self.newest.position();
        let place = last.place + 1;
        Position { place, ..last }
    }

    pub(super) fn append(&mut self, what: What) {
        let mut position = self.next();
        if matches!(what, What::Epoch { .. }) {
            position.epoch = position.epoch.next();
        }
        let transaction = Transaction {
            cluster: ClusterId([1; 16]),
            position,
            previous: self.newest.position(),
            at_ms: self.clock.wall_ms,
            owner: NodeNumber(1),
            who: String::new(),
            reason: String::new(),
            request: None,
            what,
        };
        let followed = self.newest.follow(&transaction);
        followed.expect("it is the next entry");
    }
}
