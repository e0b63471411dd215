//! Models the owner and its log, including entries that are not yet durable. Uses the production
//! code for change validation and planning.

use quorum_core::change::{Change, Verb};
use quorum_core::copies::Question;
use quorum_core::database::{Database, Refusal, Transaction, TransactionPayload};
use quorum_core::ids::{ClusterId, NodeNumber, Position};
use quorum_core::placement::Guards;
use quorum_core::placement::{Clock, Facts};

/// The name of the only group.
pub(super) const GROUP: &str = "db";

/// A request to record the current copies, with its result.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) node: String,
    /// The incarnation of the service that sent the request.
    pub(super) incarnation: u32,
    /// The request's sequence number on that node.
    pub(super) ticket: u32,
    pub(super) question: Question,
    pub(super) entry: Option<Position>,
}

#[derive(Clone, Debug)]
pub(super) struct Owner {
    pub(super) newest: Database,
    pub(super) durable: Database,
    pub(super) clock: Clock,
    /// The replies that wait for the log to become durable.
    pub(super) held: Vec<Answer>,
    /// The number of owners so far, which tells epochs of the same number apart.
    owners: u64,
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
            owners: 0,
        };
        owner.fail_over();
        owner
    }

    /// Replaces the owner with one that continues from the durable state.
    pub(super) fn fail_over(&mut self) {
        self.newest = self.durable.clone();
        self.held.clear();
        self.owners += 1;
        let (mark, effects) = (self.owners, Vec::new());
        self.append(TransactionPayload::Epoch { mark, effects });
        self.durable = self.newest.clone();
    }

    /// Makes all entries durable, and returns the replies that were waiting.
    pub(super) fn flush(&mut self) -> Vec<Answer> {
        self.durable = self.newest.clone();
        std::mem::take(&mut self.held)
    }

    pub(super) fn apply_change(&mut self, verb: Verb, seen: &Facts) -> Result<Position, Refusal> {
        let change = Change::from_bytes(&Change::from(verb).to_bytes());
        let change = change.expect("what is sent is understood");
        let effects = change.validate(&self.newest, seen, self.next_position())?;
        self.append(TransactionPayload::Change(effects));
        Ok(self.newest.position())
    }

    /// Runs one round of the planner, and returns the reasons for its orders.
    pub(super) fn plan(&mut self, seen: &Facts) -> Vec<String> {
        let mut reasons = Vec::new();
        for order in seen.plan(
            Guards::ALL_ON,
            &self.newest,
            self.next_position(),
            self.clock,
        ) {
            self.append(TransactionPayload::Change(order.effects));
            reasons.push(order.reason);
        }
        reasons
    }

    fn next_position(&self) -> Position {
        let last = self.newest.position();
        let place = last.place + 1;
        Position { place, ..last }
    }

    pub(super) fn append(&mut self, what: TransactionPayload) {
        let mut position = self.next_position();
        if matches!(what, TransactionPayload::Epoch { .. }) {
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
