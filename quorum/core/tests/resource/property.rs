//! Properties that hold for any interleaving of resource failures, orders, updates and operator
//! changes:
//!
//! * A resource starts only when nothing remains of its previous instance and none of its
//!   dependencies is starting or stopping.
//! * A group that is reported as stopped runs no code and has left no unfenced file system behind.
//! * Once all faults are repaired, the whole group runs.

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use quorum_core::Instant;
use quorum_core::resource::{
    Assigned, Found, GroupStage, LocalAssignments, Order, ResourceUpdate, Runner, Spec, State, Unit,
};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The resource names. A resource may depend only on earlier ones in this list.
const NAMES: [&str; 4] = ["disk", "address", "service", "cache"];
const GROUP: &str = "web";
const LEASE: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
enum Step {
    /// The next order reaches the monitors.
    DeliverOrder,
    /// The next update from the monitors reaches the node.
    DeliverUpdate,
    /// A resource completes its current transition.
    Advance(usize),
    /// A resource fails. The flag says whether it needs cleanup.
    Fail(usize, bool),
    /// A resource hangs while it is stopping or being cleaned up.
    Hang(usize),
    KillMonitor,
    RestartService,
    /// The last monitor reports its running resources.
    LastMonitorReports,
    LoseLease,
    GetLease,
    List(usize, bool),
    Change(usize),
    Need(usize, usize),
    Clear(usize),
    Hold(bool),
    Release,
    /// Another node gets the group.
    Lose,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let name = || 0..NAMES.len();
    let step = prop_oneof![
        16 => Just(Step::DeliverOrder),
        16 => Just(Step::DeliverUpdate),
        16 => name().prop_map(Step::Advance),
        6 => (name(), any::<bool>()).prop_map(|(name, leaves)| Step::Fail(name, leaves)),
        2 => name().prop_map(Step::Hang),
        2 => Just(Step::KillMonitor),
        1 => Just(Step::RestartService),
        2 => Just(Step::LastMonitorReports),
        1 => Just(Step::LoseLease),
        2 => Just(Step::GetLease),
        3 => (name(), any::<bool>()).prop_map(|(name, listed)| Step::List(name, listed)),
        2 => name().prop_map(Step::Change),
        2 => (name(), name()).prop_map(|(name, need)| Step::Need(name, need)),
        1 => name().prop_map(Step::Clear),
        2 => any::<bool>().prop_map(Step::Hold),
        1 => Just(Step::Release),
        1 => Just(Step::Lose),
    ];
    prop::collection::vec(step, 0..100)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Starting,
    Online,
    /// The resource was instructed to stop or terminate.
    Stopping,
    /// The resource runs no code but still needs cleanup.
    Dead,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RequestedAction {
    Run,
    /// The resource has failed, and the node was notified.
    Fail,
    Stop,
    End,
}

#[derive(Clone, Debug)]
struct Instance {
    unit: Unit,
    phase: Phase,
    asked: RequestedAction,
    frozen: bool,
    /// Whether leftovers were reported to the node.
    left: bool,
    /// Whether this instance prevents other nodes from taking the group.
    blocks_failover: bool,
}

/// A node, its monitors, and their resources.
struct World {
    runner: Runner,
    now: Instant,
    leased: bool,
    named: LocalAssignments,
    wanted: BTreeMap<String, Spec>,
    listed: BTreeMap<String, bool>,
    orders: VecDeque<Order>,
    update: VecDeque<ResourceUpdate>,
    instances: BTreeMap<String, Instance>,
}

impl World {
    fn new() -> Self {
        let spec = |name: &str| {
            let needs = if name == "service" {
                "disk/address"
            } else {
                ""
            };
            (name.to_owned(), super::spec(needs))
        };
        let mut world = Self {
            runner: Runner::new(Instant::ZERO, Duration::from_mins(10)),
            now: Instant::ZERO,
            leased: false,
            named: LocalAssignments::default(),
            wanted: NAMES.map(spec).into(),
            listed: NAMES.map(|name| (name.to_owned(), true)).into(),
            orders: VecDeque::new(),
            update: VecDeque::new(),
            instances: BTreeMap::new(),
        };
        super::make_unfenced(world.spec("disk"));
        world.runner.on_final_inventory(world.now, Vec::new());
        world.get_lease();
        world.assign();
        world
    }

    /// Applies one database change and delivers it to the node.
    fn change_assignment(&mut self, change: impl FnOnce(&mut Assigned)) {
        self.named.applied.place += 1;
        if let Some(group) = self.named.groups.get_mut(GROUP) {
            change(group);
            let listed = |(name, _): &(&String, &Spec)| self.listed[*name];
            let resources = self.wanted.iter().filter(listed);
            group.resources = resources
                .map(|(name, spec)| (name.clone(), spec.clone()))
                .collect();
        }
        self.runner.set_assignments(self.now, self.named.clone());
    }

    fn assign(&mut self) {
        let assigned = Assigned {
            assignment: self.named.applied.next(),
            released: false,
            held: false,
            resources: BTreeMap::new(),
        };
        self.named.groups.insert(GROUP.to_owned(), assigned);
        self.change_assignment(|_| ());
    }

    fn get_lease(&mut self) {
        self.leased = true;
        let until = self.now + LEASE;
        self.runner.lease(self.now, until, until);
    }

    /// Expires the lease: running resources freeze, and stopping ones terminate.
    fn lose_lease(&mut self) {
        self.leased = false;
        self.now = self.now + LEASE;
        self.runner.tick(self.now);
        for name in NAMES {
            let Some(instance) = self
                .instances
                .get_mut(name)
                .filter(|instance| !instance.frozen)
            else {
                continue;
            };
            match instance.asked {
                RequestedAction::Run => {
                    instance.frozen = true;
                    let unit = &instance.unit;
                    let update = ResourceUpdate::Frozen(unit.group.clone(), unit.assignment);
                    self.update.push_back(update);
                }
                RequestedAction::Stop => self.remove_instance(name),
                RequestedAction::Fail | RequestedAction::End => {}
            }
        }
    }

    fn execute_order(&mut self, order: Order) -> Result<(), TestCaseError> {
        match order {
            Order::Prolong(_) => {}
            Order::Start(unit, spec) => self.start(unit, &spec)?,
            Order::Stop(unit, _) => {
                let instance = self.instances.get_mut(&unit.resource);
                let Some(instance) = instance.filter(|instance| instance.unit == unit) else {
                    self.update.push_back(ResourceUpdate::Offline(unit));
                    return Ok(());
                };
                instance.asked = RequestedAction::Stop;
                if instance.phase != Phase::Dead {
                    instance.phase = Phase::Stopping;
                }
                if instance.frozen {
                    self.remove_instance(&unit.resource);
                }
            }
            Order::Thaw(group, assignment) => {
                let frozen = self
                    .instances
                    .values_mut()
                    .filter(|instance| instance.frozen);
                let frozen: Vec<_> = frozen.collect();
                if !frozen.is_empty() {
                    for instance in frozen {
                        instance.frozen = !self.leased;
                    }
                    self.update.push_back(if self.leased {
                        ResourceUpdate::Thawed(group, assignment)
                    } else {
                        ResourceUpdate::Frozen(group, assignment)
                    });
                }
            }
            Order::End(group, assignment) => {
                let instances = self.instances.values_mut();
                let instances = instances.filter(|instance| instance.unit.assignment == assignment);
                let (mut is_there, mut is_still) = (false, true);
                for instance in instances {
                    is_there = true;
                    if instance.frozen {
                        instance.phase = Phase::Dead;
                    } else if instance.phase != Phase::Dead {
                        instance.phase = Phase::Stopping;
                        is_still = false;
                    }
                    (instance.asked, instance.frozen) = (RequestedAction::End, false);
                }
                if !is_there {
                    self.update
                        .push_back(ResourceUpdate::Ended(group, assignment));
                } else if is_still {
                    self.update
                        .push_back(ResourceUpdate::Ending(group, assignment));
                }
            }
        }
        Ok(())
    }

    fn start(&mut self, unit: Unit, spec: &Spec) -> Result<(), TestCaseError> {
        let before = self.instances.get(&unit.resource);
        prop_assert!(before.is_none(), "{before:?} is there, and {unit:?} starts");
        for need in &spec.needs {
            let phase = self.instances.get(need).map(|instance| instance.phase);
            let is_between = matches!(phase, Some(Phase::Starting | Phase::Stopping));
            prop_assert!(!is_between, "{unit:?} starts, and {need} is {phase:?}");
        }
        if self.leased {
            let instance = Instance {
                unit: unit.clone(),
                phase: Phase::Starting,
                asked: RequestedAction::Run,
                frozen: false,
                left: false,
                blocks_failover: spec.is_unguarded(),
            };
            self.instances.insert(unit.resource, instance);
        } else {
            self.update
                .push_back(ResourceUpdate::Failed(unit, "no lease".into()));
        }
        Ok(())
    }

    /// Removes the resource's instance completely.
    fn remove_instance(&mut self, name: &str) {
        let Some(instance) = self.instances.remove(name) else {
            return;
        };
        let (group, assignment) = (instance.unit.group.clone(), instance.unit.assignment);
        let is_last = self.instances.is_empty();
        let update = match instance.asked {
            RequestedAction::Run => ResourceUpdate::Failed(instance.unit, "it was killed".into()),
            RequestedAction::Fail => ResourceUpdate::Cleared(instance.unit),
            RequestedAction::Stop => ResourceUpdate::Offline(instance.unit),
            RequestedAction::End if is_last => ResourceUpdate::Ended(group.clone(), assignment),
            RequestedAction::End => return,
        };
        self.update.push_back(update);
        if instance.frozen && !self.instances.values().any(|instance| instance.frozen) {
            self.update
                .push_back(ResourceUpdate::Thawed(group.clone(), assignment));
        }
        if instance.left && is_last {
            self.update
                .push_back(ResourceUpdate::Ended(group, assignment));
        }
    }

    fn advance_instance(&mut self, name: &str) {
        let Some(instance) = self
            .instances
            .get_mut(name)
            .filter(|instance| !instance.frozen)
        else {
            return;
        };
        match instance.phase {
            Phase::Starting => {
                instance.phase = Phase::Online;
                self.update
                    .push_back(ResourceUpdate::Online(instance.unit.clone()));
            }
            Phase::Online => {}
            Phase::Stopping | Phase::Dead => self.remove_instance(name),
        }
    }

    fn fail(&mut self, name: &str, leaves: bool) {
        let instance = self.instances.get_mut(name);
        let Some(instance) =
            instance.filter(|instance| instance.asked == RequestedAction::Run && !instance.frozen)
        else {
            return;
        };
        if leaves {
            (instance.asked, instance.phase) = (RequestedAction::Fail, Phase::Dead);
            let update = ResourceUpdate::Failing(instance.unit.clone(), "exit 1".into());
            self.update.push_back(update);
        } else {
            self.remove_instance(name);
        }
    }

    fn hang(&mut self, name: &str) {
        let instance = self.instances.get_mut(name);
        let may = |instance: &&mut Instance| {
            matches!(
                instance.asked,
                RequestedAction::Fail | RequestedAction::Stop
            ) && !instance.left
        };
        if let Some(instance) = instance.filter(may) {
            (instance.phase, instance.left) = (Phase::Dead, true);
            let update = ResourceUpdate::Silent(instance.unit.clone(), "it hangs".into());
            self.update.push_back(update);
        }
    }

    /// Restarts the service. Running resources continue, but orders and updates in flight are lost.
    fn restart_service(&mut self) {
        self.orders.clear();
        self.update.clear();
        let mut found = Vec::new();
        for instance in self.instances.values_mut() {
            if instance.asked == RequestedAction::End {
                // A kill takes effect faster than a service restarts.
                instance.phase = Phase::Dead;
            }
            let state = match instance.phase {
                Phase::Starting => State::Starting,
                Phase::Online => State::Online,
                Phase::Stopping => State::Stopping,
                Phase::Dead => {
                    (instance.asked, instance.left) = (RequestedAction::Fail, true);
                    State::Leftover("it hangs".into())
                }
            };
            found.push(Found {
                unit: instance.unit.clone(),
                spec: super::spec(""),
                state,
                frozen: instance.frozen,
            });
        }
        self.runner = Runner::new(self.now + LEASE, Duration::from_mins(10));
        self.runner.on_partial_inventory(self.now, found);
        self.runner.set_assignments(self.now, self.named.clone());
        if self.leased {
            self.get_lease();
        }
    }

    fn apply_step(&mut self, step: &Step) -> Result<(), TestCaseError> {
        match step {
            Step::DeliverOrder => {
                if let Some(order) = self.orders.pop_front() {
                    self.execute_order(order)?;
                }
            }
            Step::DeliverUpdate => {
                if let Some(update) = self.update.pop_front() {
                    self.runner.on_monitor_event(self.now, update);
                }
            }
            Step::Advance(name) => self.advance_instance(NAMES[*name]),
            Step::Fail(name, leaves) => self.fail(NAMES[*name], *leaves),
            Step::Hang(name) => self.hang(NAMES[*name]),
            Step::KillMonitor => NAMES.iter().for_each(|name| self.remove_instance(name)),
            Step::RestartService => self.restart_service(),
            Step::LastMonitorReports if self.runner.is_awaiting_inventory() => {
                self.runner.on_final_inventory(self.now, Vec::new());
            }
            Step::LoseLease if self.leased => self.lose_lease(),
            Step::LastMonitorReports | Step::LoseLease => {}
            Step::GetLease => self.get_lease(),
            Step::List(name, listed) => {
                self.listed.insert(NAMES[*name].to_owned(), *listed);
                self.change_assignment(|_| ());
            }
            Step::Change(name) => {
                let text = self.named.applied.to_string();
                let spec = self.spec(NAMES[*name]);
                spec.parameters.insert("command".into(), text);
                self.change_assignment(|_| ());
            }
            Step::Need(name, need) if need < name => {
                let need = NAMES[*need].to_owned();
                let needs = &mut self.spec(NAMES[*name]).needs;
                if needs.contains(&need) {
                    needs.retain(|one| *one != need);
                } else {
                    needs.push(need);
                }
                self.change_assignment(|_| ());
            }
            Step::Need(..) => {}
            Step::Clear(name) => self.clear(&NAMES[*name..=*name]),
            Step::Hold(held) => self.change_assignment(|group| group.held = *held),
            Step::Release => self.change_assignment(|group| group.released = true),
            // Another node gets the group only after this node's lease has expired.
            Step::Lose if !self.leased => {
                self.named.groups.remove(GROUP);
                self.change_assignment(|_| ());
            }
            Step::Lose => {}
        }
        self.check_report()
    }

    fn spec(&mut self, name: &str) -> &mut Spec {
        self.wanted.get_mut(name).expect("all are known")
    }

    fn clear(&mut self, names: &[&str]) {
        let position = self.named.applied;
        for name in names {
            self.spec(name).cleared = Some(position);
        }
        self.change_assignment(|_| ());
    }

    /// Collects the node's orders and checks its report against the resources' actual state.
    fn check_report(&mut self) -> Result<(), TestCaseError> {
        while let Some(order) = self.runner.poll_output() {
            self.orders.push_back(order);
        }
        let report = self.runner.reports().remove(GROUP);
        let is_stopped = report.is_some_and(|report| report.stage == GroupStage::Stopped);
        let named = self.named.groups.get(GROUP);
        if !is_stopped || !named.is_some_and(|named| named.released) {
            return Ok(());
        }
        let runs = |instance: &&Instance| instance.phase != Phase::Dead && !instance.frozen;
        let runs = self
            .instances
            .values()
            .find(|instance| instance.blocks_failover || runs(instance));
        prop_assert!(runs.is_none(), "it is reported stopped: {runs:?}");
        let mut orders = self.orders.iter();
        let starts = orders.any(|order| matches!(order, Order::Start(..)));
        prop_assert!(!starts, "it is reported stopped, and is about to start");
        // The owner assigns the group to this node again.
        self.assign();
        self.check_report()
    }

    /// Ends all faults, enables all resources, and runs until the state is stable.
    fn heal(&mut self) -> Result<(), TestCaseError> {
        self.get_lease();
        if !self.named.groups.contains_key(GROUP) {
            self.assign();
        }
        self.listed.values_mut().for_each(|listed| *listed = true);
        self.change_assignment(|group| group.held = false);
        self.clear(&NAMES);
        self.apply_step(&Step::LastMonitorReports)?;
        for _ in 0..100 {
            while !self.orders.is_empty() || !self.update.is_empty() {
                self.apply_step(&Step::DeliverOrder)?;
                self.apply_step(&Step::DeliverUpdate)?;
            }
            for name in 0..NAMES.len() {
                self.apply_step(&Step::Advance(name))?;
            }
            if self.orders.is_empty() && self.update.is_empty() {
                return Ok(());
            }
        }
        Err(TestCaseError::fail("it never comes to rest"))
    }
}

#[test]
fn whole_group_runs_once_all_faults_are_repaired() {
    let config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(1000)
    };
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(config, rng);
    let held = runner.run(&steps(), |steps| {
        let mut world = World::new();
        world.check_report()?;
        for step in &steps {
            world.apply_step(step)?;
        }
        world.heal()?;
        let report = world.runner.reports().remove(GROUP);
        let online = |instance: &&Instance| instance.phase == Phase::Online && !instance.frozen;
        let online = world.instances.values().filter(online).count();
        prop_assert_eq!(online, NAMES.len(), "{:?}", report);
        let stage = report.map(|report| report.stage);
        prop_assert_eq!(stage, Some(GroupStage::Online));
        Ok(())
    });
    if let Err(why) = held {
        panic!("{why}");
    }
}
