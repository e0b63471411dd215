//! Three nodes that run only the machines under test, with their disk and network.
//!
//! The network retains every message, so each may arrive late, twice or out of order. The disk
//! accepts one frame at a time, rejects writes from non-owners, and may lose acknowledged records.

use super::checker::Checker;
use quorum_core::Instant;
use quorum_core::database::{Database, Effect, Refusal, RequestIdentity};
use quorum_core::ids::{ClusterId, DiskSince, Epoch, NodeNumber, Position, RequestId};
use quorum_core::update::{
    Ask, Caller, Claimed, DatabaseReplica, Ended, Guards, LeaseExpiries, Opened, Opening, Ordering,
    Output, Record, ReplicationMessage,
};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

pub(crate) const CLUSTER: ClusterId = ClusterId([7; 16]);

pub(crate) struct World {
    pub(crate) guards: Guards,
    pub(crate) now: Instant,
    pub(crate) nodes: BTreeMap<NodeNumber, Node>,
    pub(crate) disk: Disk,
    /// A saved image of the disk.
    saved_disk: Disk,
    /// Number of times the disk image was restored. A restore rewinds the disk's claim count, so
    /// this counter keeps the epoch identifiers unique.
    restores: u64,
    pub(crate) sent: Vec<Message>,
    /// The time until which each node may serve older state, according to the owner's lease
    /// records.
    pub(crate) book: LeaseExpiries,
    pub(crate) ids: BTreeMap<String, RequestId>,
    pub(crate) callers: Vec<String>,
    pub(crate) checker: Checker,
    /// The trace lines that have not been printed yet.
    pub(crate) trace: Vec<String>,
}

pub(crate) struct Message {
    pub(crate) from: NodeNumber,
    pub(crate) to: NodeNumber,
    pub(crate) message: ReplicationMessage,
    pub(crate) delivered: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Disk {
    /// Number of times the log has been claimed. The disk rejects writes made under an earlier
    /// claim.
    pub(crate) claim: u64,
    pub(crate) checkpoint: Option<(Position, Vec<u8>)>,
    pub(crate) records: Vec<Record>,
    /// Number of records that still fit, or `None` for no limit.
    pub(crate) room: Option<usize>,
    /// Whether checkpoints fail to free space.
    pub(crate) tight: bool,
}

pub(crate) struct Node {
    pub(crate) role: Role,
    claim: u64,
    /// The work queue of the node's log thread.
    work: VecDeque<Work>,
    /// The record that did not fit in the log. All appends are dropped until it is retried.
    refused: Option<Position>,
    /// Earlier states of the replica, oldest first. The node's file may hold any of them.
    files: VecDeque<DatabaseReplica>,
}

enum Work {
    Append(Record),
    Checkpoint(Position, Vec<u8>),
}

pub(crate) enum Role {
    Down(DatabaseReplica),
    Member(DatabaseReplica),
    Claimed(Claimed),
    Opening(Opening),
    Ordering(Ordering),
}

/// The outcome of writing a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteOutcome {
    Durable,
    /// The frame reaches the disk, but the owner never gets a response.
    Landed,
    /// The frame is lost, and the owner never gets a response.
    Void,
    /// The frame reaches the disk, and the owner is still waiting for the response.
    Unheard,
}

/// A client's change, optionally conditional on the presence or absence of another key.
#[derive(Clone, Default, Debug)]
pub(crate) struct ClientRequest {
    pub(crate) effects: Vec<Effect>,
    pub(crate) only_with: Option<String>,
    pub(crate) only_without: Option<String>,
    pub(crate) everywhere: bool,
    pub(crate) content: u32,
}

impl Disk {
    /// Replays the log as a new owner would.
    fn replay(&self) -> DatabaseReplica {
        let database = self
            .checkpoint
            .as_ref()
            .map_or_else(Database::new, |(_, bytes)| {
                Database::from_bytes(bytes).expect("a checkpoint opens")
            });
        let mut replica = DatabaseReplica::new(database);
        for record in &self.records {
            let read = Record::from_bytes(record.bytes()).expect("a record opens");
            if read.position().place > replica.position().place {
                replica.follow(read).expect("the log is one order");
            }
        }
        replica
    }
}

impl Node {
    pub(crate) fn replica(&self) -> &DatabaseReplica {
        match &self.role {
            Role::Down(replica) | Role::Member(replica) => replica,
            Role::Claimed(claimed) => claimed.replica(),
            Role::Opening(opening) => opening.replica(),
            Role::Ordering(ordering) => ordering.replica(),
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        !matches!(self.role, Role::Down(_))
    }

    fn take_role(&mut self) -> Role {
        std::mem::replace(&mut self.role, Role::Member(DatabaseReplica::default()))
    }
}

impl World {
    pub(crate) fn new(guards: Guards) -> Self {
        let node = |number| {
            let replica = DatabaseReplica::default().with_guards(guards);
            let node = Node {
                role: Role::Member(replica.clone()),
                claim: 0,
                work: VecDeque::new(),
                refused: None,
                files: VecDeque::from([replica]),
            };
            (NodeNumber(number), node)
        };
        Self {
            guards,
            now: Instant::ZERO + Duration::from_secs(1),
            nodes: (1..=3).map(node).collect(),
            disk: Disk::default(),
            saved_disk: Disk::default(),
            restores: 0,
            sent: Vec::new(),
            book: LeaseExpiries::new(),
            ids: BTreeMap::new(),
            callers: Vec::new(),
            checker: Checker::default(),
            trace: Vec::new(),
        }
    }

    pub(crate) fn node(&mut self, node: NodeNumber) -> &mut Node {
        self.nodes.get_mut(&node).expect("there are three nodes")
    }

    pub(crate) fn add_trace(&mut self, text: String) {
        self.trace.push(text);
    }

    /// Makes all other members report their progress to `owner`, as on a new connection.
    pub(crate) fn send_reports(&mut self, owner: NodeNumber) {
        let members: Vec<(NodeNumber, ReplicationMessage)> = self
            .nodes
            .iter()
            .filter_map(|(number, node)| {
                let other = *number != owner;
                let Role::Member(replica) = &node.role else {
                    return None;
                };
                other.then(|| (*number, replica.report()))
            })
            .collect();
        for (from, message) in members {
            self.send(from, owner, message);
        }
    }

    pub(crate) fn send(&mut self, from: NodeNumber, to: NodeNumber, message: ReplicationMessage) {
        self.sent.push(Message {
            from,
            to,
            message,
            delivered: false,
        });
    }

    /// Gives the disk to a node, which claims the log, replays it, and compares it with the
    /// replicas.
    pub(crate) fn claim(&mut self, number: NodeNumber) -> Result<(), String> {
        self.disk.claim += 1;
        let (claim, log) = (self.disk.claim, self.disk.replay());
        let node = self.node(number);
        node.claim = claim;
        node.work.clear();
        node.refused = None;
        let Role::Member(own) = node.take_role() else {
            return Err("it is no member".into());
        };
        let claimed = Claimed::new(number, CLUSTER, log, own).map_err(|e| e.to_string())?;
        node.role = Role::Claimed(claimed);
        self.send_reports(number);
        Ok(())
    }

    /// Makes the node start an epoch above `seen`.
    pub(crate) fn begin_epoch(
        &mut self,
        number: NodeNumber,
        seen: u64,
        wait: Duration,
    ) -> Result<(), String> {
        let (mark, from) = (self.disk.claim * 1001 + self.restores, self.now + wait);
        let node = self.node(number);
        let Role::Claimed(claimed) = node.take_role() else {
            return Err("it has not claimed".into());
        };
        if let Some(found) = claimed.contradiction(|_| Some(DiskSince::default())) {
            node.role = Role::Member(claimed.end());
            let replica = super::words::node_letter(found.node);
            self.add_trace(format!(
                "{} refuses the log: it is at {}, and {replica} at {}",
                super::words::node_letter(number),
                found.log,
                found.replica
            ));
            return Ok(());
        }
        let opening = claimed.begin(0, Epoch(seen), mark, Vec::new(), from);
        node.role = Role::Opening(opening);
        self.drain(number);
        Ok(())
    }

    /// Runs the node's log thread to the end of a frame.
    pub(crate) fn write_log_frame(&mut self, number: NodeNumber, fate: WriteOutcome) {
        let current = self.disk.claim == self.node(number).claim;
        if !current {
            return self.end_term(number, "its write is refused");
        }
        let mut frame = Vec::new();
        while let Some(work) = self.node(number).work.pop_front() {
            match work {
                Work::Append(record) => {
                    let refused = self.node(number).refused;
                    if refused.is_some_and(|position| position != record.position()) {
                        continue;
                    }
                    self.node(number).refused = None;
                    if self.disk.room == Some(0) {
                        self.node(number).refused = Some(record.position());
                        self.on_frame_durable(number, std::mem::take(&mut frame), fate);
                        self.on_log_full(number, record.position());
                        continue;
                    }
                    self.disk.room = self.disk.room.map(|room| room - 1);
                    frame.push(record);
                }
                Work::Checkpoint(upto, bytes) => {
                    self.on_frame_durable(number, std::mem::take(&mut frame), fate);
                    if fate != WriteOutcome::Durable {
                        return;
                    }
                    let least = if self.disk.tight { 0 } else { 4 };
                    self.disk.room = self.disk.room.map(|room| room.max(least));
                    if upto > self.disk.replay().position() {
                        let database = Database::from_bytes(&bytes).expect("a checkpoint opens");
                        self.checker.on_continued_from_replica(database);
                    }
                    self.disk.checkpoint = Some((upto, bytes));
                    self.disk.records.retain(|record| record.position() > upto);
                    match &mut self.node(number).role {
                        Role::Opening(opening) => opening.checkpointed(upto),
                        Role::Ordering(ordering) => ordering.checkpointed(upto),
                        Role::Down(_) | Role::Member(_) | Role::Claimed(_) => return,
                    }
                    self.add_trace(format!("the log has a checkpoint of {upto}"));
                    self.drain(number);
                }
            }
        }
        self.on_frame_durable(number, frame, fate);
    }

    fn on_log_full(&mut self, number: NodeNumber, first: Position) {
        self.add_trace(format!("the log has no room for {first}"));
        match &mut self.node(number).role {
            Role::Opening(opening) => opening.on_log_full(first),
            Role::Ordering(ordering) => ordering.on_log_full(first),
            Role::Down(_) | Role::Member(_) | Role::Claimed(_) => {}
        }
        self.drain(number);
    }

    fn on_frame_durable(&mut self, number: NodeNumber, frame: Vec<Record>, fate: WriteOutcome) {
        let Some(upto) = frame.last().map(Record::position) else {
            return;
        };
        if fate != WriteOutcome::Void {
            for record in &frame {
                self.checker.on_durable(record);
            }
            self.disk.records.extend(frame);
        }
        if fate == WriteOutcome::Unheard {
            return;
        }
        if fate != WriteOutcome::Durable {
            return self.end_term(number, "it does not know what became of its write");
        }
        let (now, book) = (self.now, self.book.clone());
        let node = self.node(number);
        node.role = match node.take_role() {
            Role::Opening(opening) => match opening.on_log_durable(now, upto, &book) {
                Opened::NotYet(opening) => Role::Opening(opening),
                Opened::Ordering(ordering) => Role::Ordering(ordering),
            },
            Role::Ordering(mut ordering) => {
                ordering.on_log_durable(now, upto, &book);
                Role::Ordering(ordering)
            }
            other @ (Role::Down(_) | Role::Member(_) | Role::Claimed(_)) => other,
        };
        self.add_trace(format!("durable up to {upto}"));
        self.drain(number);
    }

    /// Ends the node's term as owner.
    pub(crate) fn end_term(&mut self, number: NodeNumber, why: &str) {
        let node = self.node(number);
        node.work.clear();
        node.refused = None;
        let (replica, unanswered) = match node.take_role() {
            Role::Down(replica) => {
                node.role = Role::Down(replica);
                return;
            }
            Role::Member(replica) => (replica, Vec::new()),
            Role::Claimed(claimed) => (claimed.end(), Vec::new()),
            Role::Opening(opening) => (opening.end(), Vec::new()),
            Role::Ordering(ordering) => {
                let Ended {
                    replica,
                    aside,
                    unanswered,
                } = ordering.end();
                if aside.is_some() {
                    self.checker.forget(number);
                    self.add_trace(format!(
                        "{} sets its copy aside",
                        super::words::node_letter(number)
                    ));
                }
                (replica, unanswered)
            }
        };
        self.node(number).role = Role::Member(replica);
        self.add_trace(format!("{} ends: {why}", super::words::node_letter(number)));
        for caller in unanswered {
            let request = self.request_name_of(caller);
            self.add_trace(format!("{request}: nobody knows"));
        }
    }

    /// Crashes the node. `older` is the number of changes that were in memory but are missing from
    /// its file.
    pub(crate) fn crash_node(&mut self, number: NodeNumber, older: usize) {
        let node = self.node(number);
        let replica = node.replica().clone();
        if node.files.back() != Some(&replica) {
            node.files.push_back(replica);
        }
        let at = node.files.len().saturating_sub(1 + older);
        node.files.truncate(at + 1);
        let file = node.files[at].to_bytes();
        let guards = self.guards;
        let replica = DatabaseReplica::from_bytes(&file).expect("a file opens");
        let node = self.node(number);
        node.role = Role::Down(replica.with_guards(guards));
        node.work.clear();
        self.checker.forget(number);
    }

    pub(crate) fn start(&mut self, number: NodeNumber) {
        let node = self.node(number);
        node.role = match node.take_role() {
            Role::Down(replica) => Role::Member(replica),
            other @ (Role::Member(_) | Role::Claimed(_) | Role::Opening(_) | Role::Ordering(_)) => {
                other
            }
        };
        let owners: Vec<NodeNumber> = self.owners().collect();
        for owner in owners {
            if let Role::Member(replica) = &self.node(number).role {
                let report = replica.report();
                self.send(number, owner, report);
            }
        }
    }

    /// Returns the nodes that consider themselves the owner.
    pub(crate) fn owners(&self) -> impl Iterator<Item = NodeNumber> {
        self.nodes.iter().filter_map(|(number, node)| {
            let owner = matches!(
                node.role,
                Role::Claimed(_) | Role::Opening(_) | Role::Ordering(_)
            );
            owner.then_some(*number)
        })
    }

    /// Completes a successful reservation check, if the node still holds the disk.
    pub(crate) fn complete_clean_round(&mut self, number: NodeNumber, lasts: Duration) {
        if self.disk.claim != self.node(number).claim {
            return self.end_term(number, "another owns the disk");
        }
        self.now = self.now + Duration::from_millis(1);
        let now = self.now;
        if let Role::Ordering(ordering) = &mut self.node(number).role {
            ordering.on_ownership_proved(now, 0, now, now + lasts);
        }
        self.drain(number);
    }

    pub(crate) fn ask(
        &mut self,
        number: NodeNumber,
        name: &str,
        request: &ClientRequest,
    ) -> Result<(), String> {
        self.make_id(name);
        let id = self.ids[name];
        self.callers.push(name.to_owned());
        let ask = Ask {
            caller: Caller(self.callers.len() as u64 - 1),
            asked: RequestIdentity {
                id,
                content: request.content,
            },
            who: "client".into(),
            reason: name.to_owned(),
            everywhere: request.everywhere,
        };
        let now = self.now;
        let Role::Ordering(ordering) = &mut self.node(number).role else {
            return Err("it gives no orders".into());
        };
        ordering.submit(now, 0, ask, |newest, _| {
            let refusal = |text: String| Refusal::new(36, text);
            let there = |key: &&String| newest.get(key).is_some();
            if let Some(key) = request.only_with.as_ref().filter(|key| !there(key)) {
                return Err(refusal(format!("there is no {key}")));
            }
            if let Some(key) = request.only_without.as_ref().filter(there) {
                return Err(refusal(format!("there is {key}")));
            }
            Ok(request.effects.clone())
        });
        self.drain(number);
        Ok(())
    }

    /// Creates the ID of the request `name`, unless it already has one.
    pub(crate) fn make_id(&mut self, name: &str) {
        let known = self.checker.newest_seen_position();
        let mut random = [0; 16];
        random[..name.len()].copy_from_slice(name.as_bytes());
        let id = RequestId { known, random };
        self.ids.entry(name.to_owned()).or_insert(id);
    }

    /// Erases all of the node's state, as a reinstallation would.
    pub(crate) fn wipe_node(&mut self, number: NodeNumber) {
        let replica = DatabaseReplica::default().with_guards(self.guards);
        let node = self.node(number);
        node.files.clear();
        node.role = Role::Member(replica);
        self.checker.forget(number);
    }

    pub(crate) fn request_name_of(&self, caller: Caller) -> String {
        let at = usize::try_from(caller.0).expect("callers are few");
        self.callers[at].clone()
    }

    /// Delivers the message with index `at`, possibly as a duplicate.
    pub(crate) fn deliver_message(&mut self, at: usize) {
        let message = &mut self.sent[at];
        message.delivered = true;
        let (from, to, replication) = (message.from, message.to, message.message.clone());
        let replication =
            ReplicationMessage::from_bytes(&replication.to_bytes()).expect("a parcel opens");
        let now = self.now;
        let node = self.node(to);
        match &mut node.role {
            Role::Down(_) => return,
            Role::Member(replica) => {
                let before = replica.clone();
                let received = replica.receive(replication).expect("a snapshot opens");
                if received.moved {
                    node.files.push_back(before);
                    if node.files.len() > 4 {
                        node.files.pop_front();
                    }
                }
                if let Some(reply) = received.reply {
                    self.send(to, from, reply);
                }
                if let Some(log) = received.contradicts {
                    let replica = super::words::node_letter(to);
                    self.add_trace(format!(
                        "{replica} keeps its copy, though the log is at {log}"
                    ));
                }
                if let Some(aside) = received.aside {
                    let replica = super::words::node_letter(to);
                    let standing = aside.replica.position();
                    self.checker.forget(to);
                    self.add_trace(format!(
                        "{replica} sets its copy of {standing} aside: {:?}",
                        aside.why
                    ));
                }
                return;
            }
            Role::Claimed(claimed) => claimed.receive(from, &replication),
            Role::Opening(opening) => opening.receive(from, &replication),
            Role::Ordering(ordering) => {
                ordering.set_names_same_disk(from, true);
                ordering.receive(now, from, &replication);
            }
        }
        self.drain(to);
    }

    pub(crate) fn advance_time(&mut self, span: Duration) {
        self.now = self.now + span;
        let now = self.now;
        let owners: Vec<NodeNumber> = self.owners().collect();
        for owner in owners {
            if let Role::Ordering(ordering) = &mut self.node(owner).role {
                ordering.tick(now);
            }
            self.drain(owner);
        }
    }

    /// Makes the disk lose its last acknowledged record.
    pub(crate) fn lose_last_record(&mut self) -> Option<Position> {
        let lost = self.disk.records.pop()?.position();
        self.checker.on_record_lost(lost);
        Some(lost)
    }

    /// Saves an image of the disk.
    pub(crate) fn save_disk(&mut self) {
        self.saved_disk = self.disk.clone();
    }

    /// Restores the saved image of the disk.
    pub(crate) fn restore_disk(&mut self) {
        self.disk = self.saved_disk.clone();
        self.restores += 1;
        let database = self.disk.replay().database().clone();
        self.checker.on_rolled_back(database);
    }

    /// Replays the log again for an owner that requested it.
    pub(crate) fn replay(&mut self, number: NodeNumber) {
        let log = self.disk.replay();
        if let Role::Ordering(ordering) = &mut self.node(number).role {
            ordering.on_log_replayed(log.database());
        }
        self.drain(number);
    }

    /// Executes the outputs of the owner's state machine.
    pub(crate) fn drain(&mut self, number: NodeNumber) {
        loop {
            let output = match &mut self.node(number).role {
                Role::Claimed(claimed) => claimed.poll_output(),
                Role::Opening(opening) => opening.poll_output(),
                Role::Ordering(ordering) => ordering.poll_output(),
                Role::Down(_) | Role::Member(_) => None,
            };
            let Some(output) = output else { return };
            self.execute_output(number, output);
        }
    }

    fn execute_output(&mut self, number: NodeNumber, output: Output) {
        let text = super::words::describe_output(&output, |caller| self.request_name_of(caller));
        self.add_trace(format!("{} {text}", super::words::node_letter(number)));
        match output {
            Output::Append(record) => self.node(number).work.push_back(Work::Append(record)),
            Output::Checkpoint { upto, database } => {
                let bytes = database.0.to_vec();
                self.node(number)
                    .work
                    .push_back(Work::Checkpoint(upto, bytes));
            }
            Output::Send { to, message } => {
                for node in to {
                    self.send(number, node, message.clone());
                }
            }
            Output::Answer { caller, reply } => {
                let request = self.request_name_of(caller);
                self.checker.on_reply(&request, &reply);
            }
            Output::End(why) => self.end_term(number, &why.to_string()),
            Output::SetAside(_) => self.checker.forget(number),
            Output::Everywhere { .. } | Output::Prove | Output::Replay | Output::Found(_) => {}
        }
    }
}
