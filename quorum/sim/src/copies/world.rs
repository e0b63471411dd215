//! The nodes of a replicated group, and all events that affect them. The event methods return a
//! description of their outcome.

use super::copy::{Resource, SimulatedCopy};
use super::owner::{Answer, GROUP, Owner};
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::copies::{
    Circumstances, Comparison, Content, Data, Inspection, Provenance, RemoteDataPresence,
    ReplicaController, ReplicationContext, Role, Step,
};
use quorum_core::database::Database;
use quorum_core::ids::Position;
use quorum_core::level::Level;
use quorum_core::placement::{Facts, NodeFacts, ObservedFailure};
use quorum_core::views::{Assignment, Group};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The parameters of a world.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// The number of nodes, each with a copy: 2 to 5.
    pub copies: usize,
    /// The number of replicated resources in the group.
    pub resources: usize,
    /// Whether copies behave like PostgreSQL standbys rather than DRBD peers.
    pub ships_log: bool,
    /// Whether writes wait for a copy that has become unreachable. Disabling this shows that the
    /// checks detect data loss.
    pub writes_wait: bool,
}

/// A node's membership state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MemberState {
    Member,
    /// The node is unreachable, but its lease is still valid.
    Unreachable,
    /// The node's lease has expired, so its groups are frozen.
    Expired,
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) is_on: bool,
    pub(super) reach: MemberState,
    /// Whether the links between this node's copies and the other nodes' copies are cut.
    pub(super) is_cut: bool,
    database: Database,
    steward: ReplicaController,
    incarnation: u32,
    ticket: u32,
    /// The assignment under which the group's resources are running or starting on this node.
    runs: Option<Position>,
    stopped: Option<Position>,
    failed: Option<ObservedFailure>,
    /// The most recent accepted data loss that the node's copies reflect. Stored on the node's
    /// disk.
    history: Option<Position>,
}

#[derive(Clone, Debug)]
pub(super) struct World {
    shape: Shape,
    pub(super) owner: Owner,
    pub(super) nodes: BTreeMap<String, Node>,
    pub(super) resources: Vec<Resource>,
    /// The requests in flight, oldest first. A request stays in flight even if its sender dies.
    pub(super) questions: Vec<Answer>,
    /// The replies in flight, which may be delivered more than once.
    pub(super) answers: Vec<Answer>,
    /// The most recent accepted data loss that has taken effect. A loss takes effect when the
    /// chosen copy is promoted.
    applied_loss: Option<Position>,
    /// An earlier state of the log, to which it can be rolled back.
    pub(super) saved_log: Option<Database>,
    /// Whether a copy is overwritten only with proof or consent.
    pub(super) requires_proof: bool,
    pub(super) promotions: u64,
    pub(super) violations: Vec<String>,
}

impl World {
    /// Creates a cluster with a group that has never run.
    pub(super) fn new(shape: Shape) -> Self {
        let names = ["a", "b", "c", "d", "e"].into_iter().take(shape.copies);
        let names: Vec<String> = names.map(str::to_owned).collect();
        let node = Node {
            is_on: true,
            reach: MemberState::Member,
            is_cut: false,
            database: Database::new(),
            steward: ReplicaController::default(),
            incarnation: 0,
            ticket: 0,
            runs: None,
            stopped: None,
            failed: None,
            history: None,
        };
        let nodes = names.iter().map(|name| (name.clone(), node.clone()));
        let mut world = Self {
            shape,
            owner: Owner::new(),
            nodes: nodes.collect(),
            resources: vec![Resource::new(&names, shape.ships_log); shape.resources],
            questions: Vec::new(),
            answers: Vec::new(),
            applied_loss: None,
            saved_log: None,
            requires_proof: true,
            promotions: 0,
            violations: Vec::new(),
        };
        let admit = |node: &String| Verb::AdmitNode {
            node: node.clone(),
            fingerprint: node.clone(),
            addresses: Vec::new(),
            replaces: false,
        };
        let resource = |index: usize| NewResource {
            name: format!("data{index}"),
            kind: "postgresql".into(),
            settings: vec![Setting::new("port", format!("{}", 5432 + index))],
        };
        let create = Verb::CreateGroup {
            group: GROUP.into(),
            settings: vec![Setting::new("moves_max", "60")],
            resources: (0..shape.resources).map(resource).collect(),
        };
        let level = Level::NEWEST;
        let admissions = names.iter().map(admit);
        for verb in admissions.chain([Verb::RaiseLevel { level }, create]) {
            let made = world.owner.apply_change(verb, &Facts::default());
            made.expect("a world can be set up");
        }
        world.flush();
        world
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.nodes.keys().cloned().collect()
    }

    pub(super) fn node(&mut self, name: &str) -> &mut Node {
        self.nodes.get_mut(name).expect("there is such a node")
    }

    pub(super) fn group(&self) -> Option<&Group> {
        self.owner.durable.views().groups.get(GROUP)
    }

    fn planner_view(&self) -> Facts {
        let mut seen = Facts {
            owner: "witness".into(),
            ..Facts::default()
        };
        for (name, node) in &self.nodes {
            let one = NodeFacts {
                member: node.reach == MemberState::Member,
                end_is_over: node.reach == MemberState::Expired,
                ..NodeFacts::default()
            };
            seen.nodes.insert(name.clone(), one);
            if node.reach != MemberState::Member {
                continue;
            }
            let group = seen.groups.entry(GROUP.into()).or_default();
            group.stopped = group.stopped.max(node.stopped);
            group.failed = node.failed.clone().or(group.failed.take());
            if self.is_primary(name) {
                group.online = group.online.max(node.runs);
                group.online_for = Duration::MAX;
            }
        }
        seen
    }

    fn is_primary(&self, node: &str) -> bool {
        let mut resources = self.resources.iter();
        resources.all(|resource| resource.copies[node].role == Role::Primary)
    }

    /// Makes a member read the durable database, and start or stop the group's resources
    /// accordingly.
    pub(super) fn read_database(&mut self, name: &str) {
        let durable = self.owner.durable.clone();
        let node = self.node(name);
        if node.reach != MemberState::Member {
            return;
        }
        node.database = durable;
        let group = node.database.views().groups.get(GROUP);
        let mine = group.and_then(|group| group.assignment.clone());
        let mine = mine.filter(|one| one.node == name);
        let wanted = mine.as_ref().filter(|one| !one.released).map(|one| one.at);
        let before = std::mem::replace(&mut node.runs, wanted);
        node.stopped = mine.as_ref().filter(|one| one.released).map(|one| one.at);
        if before == wanted {
            return;
        }
        node.failed = None;
        for resource in &mut self.resources {
            // The replica controller handles a primary whose node no longer owns the group.
            if mine.is_some() && resource.copies[name].role == Role::Primary {
                resource.detach(name);
            }
            resource.copy(name).wants_promotion = wanted.is_some();
        }
    }

    pub(super) fn duty(&self, name: &str) -> Option<ReplicationContext> {
        self.duty_from(name, &self.nodes[name].database)
    }

    fn duty_from(&self, name: &str, database: &Database) -> Option<ReplicationContext> {
        let (node, views) = (&self.nodes[name], database.views());
        let group = views.groups.get(GROUP)?;
        let record = group.copies.as_ref();
        let is_present = |(other, node): &(&String, &Node)| {
            *other != name && node.is_on && group.has_copy_on(other)
        };
        let present = self.nodes.iter().filter(is_present);
        let mut duty = ReplicationContext::default();
        name.clone_into(&mut duty.me);
        duty.assignment.clone_from(&group.assignment);
        duty.record.clone_from(&group.copies);
        duty.epochs.clone_from(database.epoch_history());
        duty.is_doubted = record.is_some_and(|one| one.predates_log_recovery(&views.cluster));
        duty.is_forced = record.is_some_and(|one| one.accepted != node.history);
        duty.is_fresh = node.reach != MemberState::Expired;
        duty.present = present.map(|(other, _)| other.clone()).collect();
        duty.others = RemoteDataPresence::Empty;
        Some(duty)
    }

    /// Runs one step of a node's replica controller.
    pub(super) fn step(&mut self, name: &str) -> Option<String> {
        let duty = self.duty(name).filter(|_| self.nodes[name].is_on)?;
        let copies = self.inspect(name, &duty);
        let step = self
            .node(name)
            .steward
            .decide(&duty, &copies)?
            .into_step()?;
        Some(self.execute_step(name, &duty, step))
    }

    /// Inspects a node's copies, and updates their provenance.
    fn inspect(&mut self, name: &str, duty: &ReplicationContext) -> Vec<Inspection> {
        let requires_proof = self.requires_proof;
        let inspect = |resource: &mut Resource| {
            let mut inspection = Inspection::new("", resource.inspect(name));
            let copy = resource.copy(name);
            // A copy without a history is compared only to find out whether it has data.
            let is_used = duty.record.is_some() && !copy.writes.is_empty();
            let own = match is_used && copy.data != Data::Partial {
                true => Content::Opaque,
                false => Content::Unused,
            };
            let others = BTreeMap::new();
            let is_given_up = duty.pending_refill(copy.refilled).is_some() || !requires_proof;
            let circumstances = Circumstances {
                comparison: (!is_given_up).then_some(Comparison { own, others }),
                provenance: copy.provenance,
                ..Circumstances::default()
            };
            inspection.circumstances = circumstances;
            copy.provenance = Provenance::after(duty, &inspection);
            inspection
        };
        self.resources.iter_mut().map(inspect).collect()
    }

    /// Returns whether the copies on a node wait for an operator's refill.
    pub(super) fn needs_refill(&mut self, name: &str) -> bool {
        self.duty(name).is_some_and(|duty| {
            let copies = self.inspect(name, &duty);
            copies.iter().any(|copy| copy.doubt(&duty).is_some())
        })
    }

    fn follow(&mut self, name: &str, index: usize, duty: &ReplicationContext) -> String {
        let Assignment { node, at, .. } = duty.assignment.clone().expect("it has one");
        let resource = &mut self.resources[index];
        let refill = duty.pending_refill(resource.copies[name].refilled);
        if refill.is_some() {
            let given_up = &resource.copies[name].writes;
            resource.stranded = &resource.stranded - given_up;
        } else if resource.has_last_copy(name) && resource.copies[&node].data == Data::Whole {
            let text = format!("{name} overwrites the last copy of an acknowledged write");
            self.violations.push(text);
        }
        resource.follow(name, &node, at);
        let copy = resource.copy(name);
        copy.provenance = Some(Provenance::following(duty));
        copy.refilled = refill.or(copy.refilled);
        format!("{name} follows {node}")
    }

    fn execute_step(&mut self, name: &str, duty: &ReplicationContext, step: Step) -> String {
        let accepted = duty.record.as_ref().and_then(|record| record.accepted);
        match step {
            Step::Ask(question) => {
                let node = self.node(name);
                node.ticket += 1;
                let text = format!("{name} asks for {}", format_set(&question.current));
                let question = Answer {
                    node: name.to_owned(),
                    incarnation: node.incarnation,
                    ticket: node.ticket,
                    question,
                    entry: None,
                };
                self.questions.push(question);
                text
            }
            Step::Create(index) => {
                self.resources[index].copy(name).data = Data::Whole;
                format!("{name} creates the data")
            }
            Step::Follow(index) => {
                self.node(name).history = accepted;
                self.follow(name, index, duty)
            }
            Step::Part(index) => {
                self.resources[index].detach(name);
                format!("{name} drops its connections")
            }
            Step::WaitFor(index, awaited) => {
                let text = format!("{name}'s writes wait for {}", format_set(&awaited));
                self.resources[index].copy(name).awaited = awaited;
                text
            }
            Step::Promote(index) => self.promote(name, index, duty),
            Step::Refuse(index, why) => {
                self.resources[index].copy(name).wants_promotion = false;
                let node = self.node(name);
                node.failed = node.runs.map(|assignment| ObservedFailure {
                    assignment,
                    why: why.clone(),
                    resource: None,
                });
                format!("{name} is not promoted: {why}")
            }
        }
    }

    fn promote(&mut self, name: &str, index: usize, duty: &ReplicationContext) -> String {
        let accepted = duty.record.as_ref().and_then(|record| record.accepted);
        let is_frozen = self.nodes[name].reach == MemberState::Expired;
        if is_frozen || !self.resources[index].copies[name].wants_promotion {
            return format!("{name} may promote, and does not");
        }
        if duty.is_forced && accepted != self.applied_loss {
            self.applied_loss = accepted;
            for resource in &mut self.resources {
                let copy = resource.copy(name);
                copy.data = copy.data.max(Data::Whole);
                resource.strand_writes_missing_on(name);
            }
        }
        let resource = &mut self.resources[index];
        let copy = resource.copy(name);
        if duty.is_forced && copy.data == Data::Failed {
            copy.data = Data::Whole;
        }
        (copy.role, copy.wants_promotion) = (Role::Primary, false);
        copy.awaited.clear();
        if !resource.is_complete(name) && !self.is_loss_pending() {
            self.violations.push(format!("{name} promotes an old copy"));
        }
        self.node(name).history = accepted;
        self.promotions += 1;
        format!("{name} is primary")
    }

    /// Delivers a request to the owner, which validates it.
    pub(super) fn deliver_request(&mut self, index: usize) -> String {
        let mut answer = self.questions.remove(index);
        let verb = Verb::RecordCopies {
            group: GROUP.into(),
            question: answer.question.clone(),
            at_ms: self.owner.clock.wall_ms,
        };
        let result = self.owner.apply_change(verb, &Facts::default());
        let current = format_set(&answer.question.current);
        answer.entry = result.as_ref().ok().copied();
        self.owner.held.push(answer);
        match result {
            Ok(_) => format!("the owner writes {current}"),
            Err(refusal) => format!("the owner refuses {current}: {}", refusal.text),
        }
    }

    pub(super) fn flush(&mut self) {
        let answers = self.owner.flush();
        self.answers.extend(answers);
    }

    /// Delivers a reply. The service matches it to its request by ticket.
    pub(super) fn deliver_reply(&mut self, index: usize) -> Vec<String> {
        let answer = self.answers[index].clone();
        let name = &answer.node;
        let node = self.node(name);
        if !node.is_on || (node.incarnation, node.ticket) != (answer.incarnation, answer.ticket) {
            return Vec::new();
        }
        let steps = node.steward.answered(&answer.question, answer.entry);
        // The service takes a reply only together with its entry.
        let logged = self.duty_from(name, &self.owner.durable);
        if let Some(logged) = logged.filter(|_| answer.entry.is_some()) {
            for resource in &mut self.resources {
                let own = &mut resource.copy(name).provenance;
                *own = own.map(|own| own.with_record(&logged));
            }
        }
        let Some(duty) = self.duty(name) else {
            return Vec::new();
        };
        let done = |step| self.execute_step(name, &duty, step);
        steps.into_iter().map(done).collect()
    }

    pub(super) fn plan(&mut self) -> Vec<String> {
        let seen = self.planner_view();
        self.owner.plan(&seen)
    }

    /// Executes an operator's command.
    pub(super) fn run_operator_command(&mut self, verb: Verb) -> Result<(), String> {
        let seen = self.planner_view();
        let result = self.owner.apply_change(verb, &seen);
        result.map(drop).map_err(|refusal| refusal.to_string())
    }

    /// Recovers the log from a node's database, as an operator would.
    #[cfg(feature = "script")]
    pub(super) fn recover(&mut self, name: &str) {
        use quorum_core::database::{Effect, TransactionPayload};
        self.owner.durable = self.nodes[name].database.clone();
        self.owner.fail_over();
        let recovered_ms = self.owner.durable.views().cluster.disk_since.recovered_ms + 1;
        let key = "cluster/disk_recovered_ms".parse().expect("a key");
        let at = "cluster/disk_since".parse().expect("a key");
        let effects = vec![
            Effect::Set(key, recovered_ms.cast_signed().into()),
            Effect::Set(at, self.owner.newest.position().to_string().into()),
        ];
        self.owner.append(TransactionPayload::Change(effects));
        self.flush();
    }

    /// Saves the log, if it has a record. The worlds of databases compare copies without one.
    pub(super) fn save_log(&mut self) {
        let has_record = self.group().is_some_and(|group| group.copies.is_some());
        self.saved_log = has_record.then(|| self.owner.durable.clone());
    }

    /// Powers all nodes off, and returns the log to its saved state.
    pub(super) fn roll_back_log(&mut self) {
        let Some(saved) = self.saved_log.take() else {
            return;
        };
        for name in self.names() {
            self.power_off(&name);
            self.expire_lease(&name);
        }
        self.questions.clear();
        self.owner.durable = saved;
        self.owner.fail_over();
        let record = self.group().and_then(|group| group.copies.clone());
        let accepted = record.as_ref().and_then(|one| one.accepted);
        let has_lost_choice = std::mem::replace(&mut self.applied_loss, accepted) != accepted;
        let current = record.map(|one| one.current).unwrap_or_default();
        for resource in &mut self.resources {
            // The operator has accepted the loss of these writes, and the log has forgotten that.
            if has_lost_choice {
                resource.stranded.clear();
            }
            for name in &current {
                resource.strand_writes_missing_on(name);
            }
        }
    }

    /// Sends a client write to one resource on a node. Returns the nodes that have the write, if it
    /// is acknowledged.
    pub(super) fn write(&mut self, name: &str, index: usize) -> Result<Vec<String>, &'static str> {
        let (node, is_excused) = (&self.nodes[name], self.is_loss_pending());
        let resource = &mut self.resources[index];
        if resource.copies[name].role != Role::Primary || node.runs.is_none() {
            return Err("takes no writes");
        }
        if node.reach == MemberState::Expired {
            return Err("is frozen");
        }
        let have = resource.write(name, self.shape.writes_wait);
        let have = have.ok_or("does not acknowledge the write")?;
        if !have.iter().all(|one| resource.is_complete(one)) && !is_excused {
            self.violations
                .push(format!("{name} writes to an old copy"));
        }
        Ok(have)
    }

    pub(super) fn catch_up(&mut self, name: &str, index: usize) -> Option<String> {
        let source = self.resources[index].copies[name].source.as_ref()?;
        if self.nodes[name].is_cut || self.nodes[source].is_cut {
            return None;
        }
        let what = self.resources[index].catch_up(name)?;
        Some(format!("{name} {what}"))
    }

    pub(super) fn cut(&mut self, name: &str) {
        self.node(name).is_cut = true;
        for resource in &mut self.resources {
            resource.disconnect(name);
        }
    }

    pub(super) fn isolate(&mut self, name: &str) {
        let node = self.node(name);
        if node.reach == MemberState::Member {
            node.reach = MemberState::Unreachable;
        }
    }

    pub(super) fn expire_lease(&mut self, name: &str) {
        let node = self.node(name);
        if node.reach == MemberState::Unreachable {
            node.reach = MemberState::Expired;
        }
    }

    /// Powers a node on and grants it a lease. The lease's log position covers every entry that the
    /// owner has begun to write.
    pub(super) fn join(&mut self, name: &str) {
        self.flush();
        let node = self.node(name);
        (node.is_on, node.reach) = (true, MemberState::Member);
        self.read_database(name);
    }

    pub(super) fn restart_service(&mut self, name: &str) {
        let node = self.node(name);
        node.steward = ReplicaController::default();
        node.incarnation += 1;
    }

    pub(super) fn give_up(&mut self, name: &str) {
        self.node(name).steward.give_up();
    }

    /// Fails one resource and restarts it on the same node.
    pub(super) fn restart_resource(&mut self, name: &str, index: usize) {
        if self.resources[index].copies[name].role == Role::Primary {
            self.resources[index].detach(name);
            self.resources[index].copy(name).wants_promotion = self.nodes[name].runs.is_some();
        }
    }

    pub(super) fn power_off(&mut self, name: &str) {
        self.restart_service(name);
        self.isolate(name);
        let node = self.node(name);
        (node.is_on, node.runs, node.stopped, node.failed) = (false, None, None, None);
        for resource in &mut self.resources {
            resource.detach(name);
            resource.copy(name).wants_promotion = false;
        }
    }

    pub(super) fn fail_disk(&mut self, name: &str, index: usize) {
        let copy = self.resources[index].copy(name);
        copy.data = Data::Failed;
        copy.pending.clear();
    }

    /// Powers a node off and gives it empty disks.
    pub(super) fn replace_disks(&mut self, name: &str) {
        self.power_off(name);
        for resource in &mut self.resources {
            *resource.copy(name) = SimulatedCopy::empty();
        }
    }

    /// Returns whether an operator has accepted a data loss that has not happened yet.
    fn is_loss_pending(&self) -> bool {
        let record = self.group().and_then(|group| group.copies.as_ref());
        record.is_some_and(|record| record.accepted != self.applied_loss)
    }

    /// Checks the durable record of current copies against the copies' actual data.
    pub(super) fn check(&mut self) {
        let cluster = &self.owner.durable.views().cluster;
        let record = self.group().and_then(|group| group.copies.clone());
        let record = record.filter(|record| !record.predates_log_recovery(cluster));
        let Some(record) = record.filter(|_| !self.is_loss_pending()) else {
            return;
        };
        for name in &record.current {
            let is_old =
                |one: &Resource| one.copies[name].data == Data::Whole && !one.is_complete(name);
            if self.resources.iter().any(is_old) {
                let text = format!("the record names the old copy on {name}");
                self.violations.push(text);
            }
        }
    }

    /// Runs all steps that need no operator, until the world is stable.
    pub(super) fn settle(&mut self) -> Vec<String> {
        let mut all = Vec::new();
        for _ in 0..200 {
            let mut round = self.plan();
            while !self.questions.is_empty() {
                round.push(self.deliver_request(0));
            }
            self.flush();
            while !self.answers.is_empty() {
                round.extend(self.deliver_reply(0));
                self.answers.remove(0);
            }
            let was_behind = self.nodes.values().any(|node| {
                node.reach == MemberState::Member
                    && node.database.position() != self.owner.durable.position()
            });
            for name in self.names() {
                self.read_database(&name);
                // All replies have been delivered, so a request that is still pending will never
                // get a reply.
                self.give_up(&name);
                if self.nodes[&name].reach == MemberState::Member {
                    round.extend(self.step(&name));
                }
                for index in 0..self.resources.len() {
                    round.extend(self.catch_up(&name, index));
                }
            }
            self.check();
            if round.is_empty() && !was_behind {
                return all;
            }
            all.append(&mut round);
        }
        self.violations.push("it never comes to rest".into());
        all
    }

    /// Returns whether the group is running and every copy is current.
    pub(super) fn is_healthy(&self) -> bool {
        self.group().is_some_and(|group| {
            let current = group.copies.as_ref().map(|record| record.current.len());
            group.node().is_some_and(|on| self.is_primary(on)) && current == Some(self.nodes.len())
        })
    }

    /// Describes the group's state and its current copies.
    pub(super) fn summary(&self) -> String {
        let state = self
            .planner_view()
            .state_of(&self.owner.durable, self.owner.clock, GROUP);
        let state = state.map_or("is gone".into(), |state| state.to_string());
        let record = self.group().and_then(|group| group.copies.as_ref());
        let record = record.map_or("no record".into(), |one| format_set(&one.current));
        format!("{GROUP} {state}; current: {record}")
    }
}

/// Formats names as `{a,b}`.
pub(super) fn format_set<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: BTreeSet<&str> = names.into_iter().map(String::as_str).collect();
    format!("{{{}}}", Vec::from_iter(names).join(","))
}
