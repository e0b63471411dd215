use super::World;
use super::initial_log::{GROUPS, node_name};
use super::plan::{Report, pick, run_until_recovered};
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::change::Verb;
use quorum_core::level::Level;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::collections::BTreeSet;
use std::time::Duration;

/// The duration of a partition, in lease periods. The owner must not change during the second half
/// of the partition.
const PARTITION_LEASES: u32 = 12;
/// How long an owner waits for nodes that are probably behind a silent switch.
const TOLERANCE: Duration = Duration::from_secs(10);
/// A node's link must have worked for five seconds before an owner trusts it.
pub(super) const WARM_UP: Duration = Duration::from_secs(6);

type Nodes = BTreeSet<u8>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Disks {
    One,
    Three,
    Hosted { has_witness: bool },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cut {
    /// No traffic passes between the owner's side of the partition and the other side.
    BothWays,
    /// The owner's side can send but not receive.
    Deaf,
    /// The owner's side can receive but not send.
    Mute,
    /// No node reaches any other.
    DeadSwitch,
    /// Each direction of each link breaks with a chance of a quarter.
    Random,
}

/// The partition generated from a seed.
#[derive(Debug)]
struct Partition {
    cut: Cut,
    /// Whether only heartbeats are dropped, as by a firewall rule for their port.
    spares_streams: bool,
    owner: u8,
    /// The nodes on the owner's side, if the partition has two sides. `far` holds the nodes on the
    /// other side.
    near: Nodes,
    far: Nodes,
    /// The nodes that may run groups.
    workers: Nodes,
    is_lossy: bool,
}

/// A change of the disk's owner.
#[derive(Clone, Copy, Debug)]
struct HandOver {
    to: u8,
    /// Whether it happened after the first half of [`PARTITION_LEASES`].
    is_late: bool,
}

/// The result of a partition.
struct Outcome {
    began: Instant,
    /// The node that owned the disk most recently.
    owner: u8,
    /// When the disk last had an owner.
    owned_at: Instant,
    hand_overs: Vec<HandOver>,
    /// The nodes whose lease expired at some point.
    lapsed: Nodes,
}

/// Simulates the partition generated from `seed`, by default among two to five nodes.
#[must_use]
pub fn simulate(seed: u64, nodes: Option<u8>, level: Level, with_timeline: bool) -> Report {
    let mut rng = Rng(seed);
    let mut world = build_cluster(&mut rng, nodes, level, with_timeline);
    let workers = choose_workers(&mut world, &mut rng);
    match world.owner().filter(|_| !world.is_broken()) {
        Some(owner) => {
            let partition = Partition::draw(&mut world, &mut rng, owner, workers);
            let winners = partition.acceptable_owners(&world);
            partition.apply(&mut world, &mut rng);
            let outcome = partition.observe(&mut world);
            if let Err(why) = partition.check_outcome(&world, winners.as_ref(), &outcome) {
                let violation = format!("{why}: {partition:?}");
                world.checkers.record_violation(world.now, violation);
            }
            if !outcome.hand_overs.is_empty() {
                world.count("partition: another owner");
            }
        }
        None => world
            .checkers
            .record_violation(world.now, "a healthy cluster has no owner".into()),
    }
    Report::from_world(world)
}

fn build_cluster(rng: &mut Rng, nodes: Option<u8>, level: Level, with_timeline: bool) -> World {
    use Profile::{Classic, Default, Fast};
    let profile = pick(rng, &[Default, Default, Default, Fast, Classic]);
    let times = ClusterTimes::of(profile, Mode::Persistent);
    let nodes = nodes.unwrap_or_else(|| pick(rng, &[2, 3, 3, 3, 4, 5, 5]));
    let has_witness = nodes == 2 || rng.chance(500);
    let hosted = Disks::Hosted { has_witness };
    let disks = pick(rng, &[Disks::One, Disks::One, Disks::Three, hosted]);
    let clocks = vec![Clock::default(); usize::from(nodes)];
    let log = super::initial_log::database(nodes, &GROUPS, level);
    let mut world = World::with_log(Mode::Persistent, times, &clocks, log, rng.draw());
    world.timeline = with_timeline.then(Vec::new);
    world.network.delay.1 = world
        .network
        .delay
        .1
        .max(times.network_delay / pick(rng, &[1, 5]));
    if let Disks::Hosted { has_witness } = disks {
        world.create_hosted_disks();
        let [witness, _] = world.witnesses();
        let hosted = world.hosted.iter_mut().filter(|_| has_witness);
        hosted.for_each(|hosted| hosted.witnesses.extend([witness]));
    }
    (1..=nodes).for_each(|number| world.start_again(number));
    run_until_recovered(&mut world);
    if disks == Disks::Three {
        let request = world.disk_set_request(&["wwid-1", "wwid-2", "wwid-3"], &[]);
        world.request_change(1, request);
        run_until_recovered(&mut world);
    }
    world
}

/// Chooses the nodes that may run groups. In half of the simulations, some nodes are paused or lack
/// the groups' programs.
fn choose_workers(world: &mut World, rng: &mut Rng) -> Nodes {
    let all = world.host_numbers();
    let idle_chance = pick(rng, &[0, 500]);
    // Pausing takes a lease for each node, which would dominate the run of a large cluster.
    let by_pause = rng.chance(500) && !world.is_large();
    let mut workers: Nodes = all
        .iter()
        .copied()
        .filter(|_| !rng.chance(idle_chance))
        .collect();
    if workers.is_empty() {
        workers.insert(pick(rng, &all));
    }
    let ask = |world: &mut World, verb| {
        world.request_change(1, verb);
        world.run(world.times.lease);
        run_until_recovered(world);
    };
    if by_pause && workers.len() < all.len() {
        // If every node is paused, the last node finds no successor and remains the disk's owner.
        for node in all.iter().copied().map(node_name) {
            ask(world, Verb::PauseNode { node, keep: false });
        }
        for node in workers.iter().copied().map(node_name) {
            let failback = false;
            ask(world, Verb::ResumeNode { node, failback });
        }
    } else {
        for number in all.iter().filter(|number| !workers.contains(number)) {
            let lacks = GROUPS.map(|group| (group.to_owned(), "no program".to_owned()));
            world.with_node(*number, |node, now| {
                node.set_obstacles(now, lacks.into(), [].into());
            });
        }
        // Groups that are already running would otherwise stay on an unfit node.
        for group in GROUPS.into_iter().filter(|_| workers.len() < all.len()) {
            let to = workers.first().copied().map(node_name);
            let group = group.to_owned();
            world.request_change(1, Verb::MoveGroup { group, to });
        }
    }
    world.run(WARM_UP.max(world.times.lease * 2));
    run_until_recovered(world);
    // The partition may begin at any point between two of the owner's reservation checks.
    let round = u64::try_from(world.times.arbitration.defend_interval.as_micros());
    world.run(Duration::from_micros(rng.below(round.unwrap_or(1))));
    workers
}

impl Partition {
    fn draw(world: &mut World, rng: &mut Rng, owner: u8, workers: Nodes) -> Self {
        use Cut::{BothWays, DeadSwitch, Deaf, Mute, Random};
        let cut = pick(rng, &[BothWays, BothWays, Deaf, Mute, DeadSwitch, Random]);
        let others: Vec<u8> = world
            .host_numbers()
            .into_iter()
            .filter(|one| *one != owner)
            .collect();
        let first = pick(rng, &others);
        // With many nodes, a fixed chance would always give the same side the majority.
        let far_chance = if world.is_large() {
            pick(rng, &[250, 500, 750, 1000])
        } else {
            700
        };
        let is_far = |one: &u8| *one == first || cut == DeadSwitch || rng.chance(far_chance);
        let (far, mut near): (Nodes, Nodes) = others.into_iter().partition(is_far);
        near.insert(owner);
        // Without stream connections between the nodes, at most one side can reach a majority of
        // the hosted disks.
        let needs_streams = world.hosted.is_some() && matches!(cut, DeadSwitch | Random);
        world.network.chances.loss = pick(rng, &[0, 0, 0, 10, 50]);
        Self {
            cut,
            spares_streams: needs_streams || rng.chance(300),
            owner,
            near,
            far,
            workers,
            is_lossy: world.network.chances.loss > 0,
        }
    }

    fn apply(&self, world: &mut World, rng: &mut Rng) {
        let all = world.host_numbers();
        let links = all
            .iter()
            .flat_map(|from| all.iter().map(|to| (*from, *to)));
        for (from, to) in links.filter(|(from, to)| from != to) {
            let (from_near, to_near) = (self.near.contains(&from), self.near.contains(&to));
            let is_cut = match self.cut {
                Cut::BothWays => from_near != to_near,
                Cut::Deaf => !from_near && to_near,
                Cut::Mute => from_near && !to_near,
                Cut::DeadSwitch => true,
                Cut::Random => rng.chance(250),
            };
            if is_cut && self.spares_streams {
                world.network.drop_datagrams(from, to);
            } else if is_cut {
                world.network.cut(from, to);
            }
        }
        world.inject_fault("fault: lasting partition", World::schedule_all_link_updates);
    }

    fn observe(&self, world: &mut World) -> Outcome {
        let mut outcome = Outcome::new(world, self.owner);
        let lease = world.times.lease;
        outcome.watch(world, lease * PARTITION_LEASES);
        outcome.watch(world, self.remaining_tolerance(world));
        let had_owner = world.now < outcome.owned_at + lease;
        if world.owner().is_none() && had_owner && self.allows_late_hand_over() {
            // A hand-over that packet loss has caused may be under way.
            outcome.watch(world, lease);
        }
        outcome
    }

    /// Returns how much longer an owner that has lost most nodes may wait before it takes their
    /// groups.
    fn remaining_tolerance(&self, world: &World) -> Duration {
        // Behind a dead switch, a successor is as alone as the first owner.
        let is_on_smaller_side = self.cut == Cut::DeadSwitch || world.owner() == Some(self.owner);
        let has_lost_most = self.far.len() > self.near.len() && is_on_smaller_side;
        if has_lost_most {
            let observed = world.times.lease * PARTITION_LEASES;
            (TOLERANCE + world.times.lease * 2).saturating_sub(observed)
        } else {
            Duration::ZERO
        }
    }

    /// Returns whether packet loss can complete a majority at any time.
    fn allows_late_hand_over(&self) -> bool {
        self.is_lossy && self.cut == Cut::Random
    }

    fn can_work(&self, side: &Nodes) -> bool {
        !side.is_disjoint(&self.workers)
    }

    fn has_majority(&self, side: &Nodes) -> bool {
        self.cut != Cut::DeadSwitch && side.len() * 2 > self.near.len() + self.far.len()
    }

    /// Returns the acceptable final owners, or `None` if any outcome is acceptable.
    fn acceptable_owners(&self, world: &World) -> Option<Nodes> {
        let voters = world.voters();
        let reaches_disks = |other_side: &Nodes| {
            let lost = other_side.iter().filter_map(|node| world.disk_of(*node));
            let lost = lost.filter(|disk| voters.contains(disk) && !self.spares_streams);
            lost.count() * 2 < voters.len()
        };
        let (near, far) = (&self.near, &self.far);
        let is_better = self.can_work(far) && (self.has_majority(far) || !self.can_work(near));
        if self.cut == Cut::Random {
            None
        } else if !reaches_disks(far) {
            Some(far.clone())
        } else if !is_better || !reaches_disks(near) {
            Some([self.owner].into())
        } else if self.cut == Cut::DeadSwitch {
            Some(self.workers.clone())
        } else {
            (self.has_majority(far) || !self.is_lossy).then(|| far.clone())
        }
    }

    /// Checks that the disk comes to rest with one of `winners`.
    fn check_hand_overs(&self, winners: Option<&Nodes>, all: &[HandOver]) -> Result<(), String> {
        let late = all.iter().filter(|one| one.is_late).count();
        let early_max = if self.cut == Cut::Random { 2 } else { 1 };
        if all.len() - late > early_max || late > usize::from(self.allows_late_hand_over()) {
            return Err(format!("the disk does not come to rest: {all:?}"));
        }
        let owner = all.last().map_or(self.owner, |one| one.to);
        match winners {
            Some(winners) if !winners.contains(&owner) => {
                Err(format!("{owner} won the disk, and not one of {winners:?}"))
            }
            _ => Ok(()),
        }
    }

    fn check_outcome(
        &self,
        world: &World,
        winners: Option<&Nodes>,
        seen: &Outcome,
    ) -> Result<(), String> {
        let lapsed = &seen.lapsed;
        let owner = world.owner().ok_or("there is no owner")?;
        self.check_hand_overs(winners, &seen.hand_overs)?;
        if winners.is_none() {
            return Ok(());
        }
        let side = match self.cut {
            Cut::DeadSwitch => &[owner].into(),
            _ if self.near.contains(&owner) => &self.near,
            _ => &self.far,
        };
        let is_in_time = owner == self.owner || self.has_majority(side) && self.can_work(side);
        if is_in_time && !self.is_lossy && !side.is_disjoint(lapsed) {
            return Err(format!("the leases of {lapsed:?} ended, and {side:?} won"));
        }
        let runs = |group: &&str| {
            side.iter()
                .any(|node| world.hosts[node].monitors.runs(group))
        };
        match GROUPS.into_iter().find(|group| !runs(group)) {
            Some(group) if self.can_work(side) => Err(format!("{group} does not run on {side:?}")),
            _ => Ok(()),
        }
    }
}

impl Outcome {
    const fn new(world: &World, owner: u8) -> Self {
        Self {
            began: world.now,
            owner,
            owned_at: world.now,
            hand_overs: Vec::new(),
            lapsed: Nodes::new(),
        }
    }

    /// Runs the world for `duration`, and records new owners and expired leases.
    fn watch(&mut self, world: &mut World, duration: Duration) {
        let end = world.now + duration;
        let half_time = self.began + world.times.lease * (PARTITION_LEASES / 2);
        while world.now < end && !world.is_broken() {
            world.run(world.times.heartbeat / 4);
            if world.owner().is_some() {
                self.owned_at = world.now;
            }
            if let Some(to) = world.owner().filter(|owner| *owner != self.owner) {
                self.owner = to;
                let is_late = world.now > half_time;
                self.hand_overs.push(HandOver { to, is_late });
            }
            for (number, host) in &world.hosts {
                let lease = host.node.as_ref().map(|node| node.lease());
                if !lease.is_some_and(|lease| lease.runs(world.local_time(*number))) {
                    self.lapsed.insert(*number);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
