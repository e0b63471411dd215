//! Random schedules of a node, its twin and a peer. The worlds of `quorum-sim` cannot express them,
//! because each of their nodes has its own number and nexuses.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use quorum_disk_sim::arbitration::disk::{Disk, Nexus};
use quorum_disk_sim::rng::Rng;
use quorum_protocol::arbitration::{
    Arbitration, Config, Input, Lineage, Mode, NodeNumber, Output, Refused, Status, Stopped,
};
use quorum_protocol::times::{Profile, Times};
use quorum_protocol::{Instant, Machine as _};
use scsi::reservation::{Answer, Uncertainty, Verb};
use std::time::Duration;

const ORIGINAL: usize = 0;
const TWIN: usize = 1;
const PEER: usize = 2;
const STEP: Duration = Duration::from_millis(5);
const SERIALS_PER_START: u32 = 1000;

type Verdict = Result<(), &'static str>;

#[derive(Default)]
struct Host {
    machine: Option<Arbitration>,
    lineage: Lineage,
    first_nexus: u32,
    has_old_writes: bool,
    proved_until: Instant,
    paused_until: Instant,
    inbox: Vec<(Instant, Input)>,
    commands: usize,
}

/// A command on its way to the disk.
struct Flight {
    host: usize,
    nexus: Nexus,
    verb: Verb,
    arrives_at: Instant,
    /// The timeout that the response replaces, if anyone still waits for it.
    response: Option<Input>,
}

struct World {
    rng: Rng,
    now: Instant,
    disk: Disk,
    hosts: [Host; 3],
    flights: Vec<Flight>,
    paths: u16,
    next_serial: u32,
    timeouts_per_mille: u64,
    is_guarded: bool,
}

fn times() -> Times {
    Profile::Default.times(Mode::Persistent)
}

impl World {
    fn new(seed: u64, is_guarded: bool) -> Self {
        let mut hosts: [Host; 3] = Default::default();
        hosts[PEER].first_nexus = 10;
        Self {
            rng: Rng(seed),
            now: Instant::ZERO,
            disk: Disk::standard(),
            hosts,
            flights: Vec::new(),
            paths: 1 + u16::from(seed % 2 == 1),
            next_serial: 1,
            timeouts_per_mille: 0,
            is_guarded,
        }
    }

    /// Returns a random span below this number of challenge waits.
    fn span(&mut self, waits: u32) -> Duration {
        times().challenge_wait * waits * u32::try_from(self.rng.below(1000)).unwrap() / 1000
    }

    fn kill(&mut self, host: usize) {
        self.hosts[host].machine = None;
        self.hosts[host].inbox.clear();
        for flight in self.flights.iter_mut().filter(|one| one.host == host) {
            flight.response = None;
        }
    }

    fn start(&mut self, index: usize) {
        self.kill(index);
        let node = NodeNumber(if index == PEER { 2 } else { 1 });
        let mut config = Config::new(Mode::Persistent, "twins", node, times());
        (config.paths, config.policy.wait) = (self.paths, true);
        let (mut setup, host) = (super::plain_setup(config), &mut self.hosts[index]);
        if self.is_guarded {
            (setup.lineage, setup.has_old_writes) =
                (Some(host.lineage.clone()), host.has_old_writes);
        }
        let mut machine = setup.build();
        let serials = (self.next_serial, SERIALS_PER_START);
        self.next_serial += SERIALS_PER_START;
        machine.handle(self.now, Input::Start { serials });
        (host.machine, host.commands) = (Some(machine), 0);
    }

    fn reboot(&mut self, host: usize) {
        self.hosts[host].lineage = Lineage::default();
        self.start(host);
    }

    fn status(&self, host: usize) -> Option<Status> {
        self.hosts[host].machine.as_ref().map(Arbitration::status)
    }

    fn owns(&self, host: usize) -> bool {
        self.status(host) == Some(Status::Owner) && self.now < self.hosts[host].proved_until
    }

    fn has_withdrawn(&self, host: usize) -> bool {
        matches!(
            self.status(host),
            Some(Status::Stopped(Stopped::Refused(
                Refused::DuplicateNode { .. }
            )))
        )
    }

    fn drive(&mut self, index: usize) {
        let (now, host) = (self.now, &mut self.hosts[index]);
        let Some(machine) = host.machine.as_mut().filter(|_| now >= host.paused_until) else {
            return;
        };
        machine.record_client_alive(now);
        for (_, input) in host.inbox.extract_if(.., |(at, _)| *at <= now) {
            machine.handle(now, input);
        }
        if machine.next_deadline().is_some_and(|at| at <= now) {
            machine.handle(now, Input::Tick);
        }
        host.lineage = machine.lineage().cloned().unwrap_or_default();
        for output in Vec::from_iter(machine.drain()) {
            self.on_output(index, output);
        }
    }

    fn on_output(&mut self, host: usize, output: Output) {
        if let Output::ProvedUntil(until) = output {
            self.hosts[host].proved_until = until;
        }
        let Output::Perform {
            id,
            path,
            verb,
            bound,
        } = output
        else {
            return;
        };
        self.hosts[host].commands += 1;
        let timeout = Input::Answer {
            id,
            sent_at: self.now,
            exchange: Answer::OutcomeUnknown(Uncertainty::TimedOut).into(),
        };
        let (delay, response) = if self.rng.chance(self.timeouts_per_mille) {
            self.hosts[host].inbox.push((self.now + bound, timeout));
            // The command is performed at once, late, or practically never.
            let waits = [0, 3, 1000][usize::try_from(self.rng.below(3)).unwrap()];
            (self.span(waits), None)
        } else {
            (Duration::from_millis(self.rng.below(11)), Some(timeout))
        };
        self.flights.push(Flight {
            host,
            nexus: Nexus(self.hosts[host].first_nexus + u32::from(path.0)),
            verb,
            arrives_at: self.now + delay,
            response,
        });
    }

    fn step(&mut self) -> Verdict {
        let now = self.now + STEP;
        self.now = now;
        for mut flight in self.flights.extract_if(.., |one| one.arrives_at <= now) {
            let performed = self.disk.perform(flight.nexus, &flight.verb);
            if let Some(Input::Answer { exchange, .. }) = &mut flight.response {
                *exchange = performed;
            }
            let response = flight.response.map(|input| (now, input));
            self.hosts[flight.host].inbox.extend(response);
        }
        (0..self.hosts.len()).for_each(|host| self.drive(host));
        if self.hosts[ORIGINAL].has_old_writes && self.owns(PEER) {
            let is_fenced = (0..2).all(|nexus| self.disk.key_of(Nexus(nexus)).is_none());
            require(is_fenced, "old writes are admitted")?;
        }
        // A holder already writes the log, and the disk does not fence its twin.
        for (one, other) in [(ORIGINAL, TWIN), (TWIN, ORIGINAL)] {
            let holds =
                self.status(one) == Some(Status::Held) && now < self.hosts[one].proved_until;
            require(!(holds && self.owns(other)), "two writers")?;
        }
        let owners = (0..self.hosts.len()).filter(|host| self.owns(*host));
        require(owners.count() <= 1, "two owners")
    }

    fn run(&mut self, span: Duration) -> Verdict {
        (0..span.as_millis() / STEP.as_millis()).try_for_each(|_| self.step())
    }

    fn run_below(&mut self, waits: u32) -> Verdict {
        let span = self.span(waits);
        self.run(span)
    }

    fn until(&mut self, is_done: impl Fn(&Self) -> bool) -> Verdict {
        let deadline = self.now + times().challenge_wait * 20;
        while !is_done(self) {
            require(self.now < deadline, "no progress")?;
            self.step()?;
        }
        Ok(())
    }

    fn elect_original(&mut self) -> Verdict {
        self.start(ORIGINAL);
        self.until(|world| world.owns(ORIGINAL))
    }
}

fn require(holds: bool, failure: &'static str) -> Verdict {
    holds.then_some(()).ok_or(failure)
}

/// Checks that a schedule always passes, and that it ends in `harm` without the guards.
fn check(harm: &'static str, play: fn(&mut World) -> Verdict) {
    let failures = |is_guarded| {
        test_support::seeds(0..20)
            .filter_map(move |seed| Some((seed, play(&mut World::new(seed, is_guarded)).err()?)))
    };
    assert_eq!(Vec::from_iter(failures(true).take(10)), []);
    assert!(failures(false).any(|(_, why)| why == harm), "never {harm}");
}

#[test]
fn the_later_twin_withdraws_and_the_owner_keeps_its_term() {
    check("two writers", |world| {
        world.elect_original()?;
        if world.rng.chance(500) {
            world.start(PEER);
        }
        world.run_below(2)?;
        // A clone has a copy of the serials.
        world.next_serial = 1;
        world.start(TWIN);
        world.run(times().challenge_wait * 6)?;
        require(world.owns(ORIGINAL), "the owner is deposed")?;
        require(world.has_withdrawn(TWIN), "no withdrawal")
    });
}

#[test]
fn twins_that_start_together_elect_one_owner() {
    check("two writers", |world| {
        world.start(ORIGINAL);
        world.run_below(2)?;
        world.start(TWIN);
        world.run(times().challenge_wait * 10)?;
        require(world.owns(ORIGINAL) || world.owns(TWIN), "no owner")?;
        // The loser may have been deposed during its take, so it tries again.
        let loser = if world.owns(TWIN) { ORIGINAL } else { TWIN };
        world.start(loser);
        world.run(times().challenge_wait * 2)?;
        require(world.has_withdrawn(loser), "no withdrawal")
    });
}

#[test]
fn twins_never_overlap_under_faults() {
    check("two writers", |world| {
        world.timeouts_per_mille = world.rng.below(3) * 25;
        // The twins share all, some or none of their nexuses.
        world.hosts[TWIN].first_nexus = u32::from(world.rng.chance(250));
        for _ in 0..16 {
            let host = usize::try_from(world.rng.below(3)).unwrap();
            match world.rng.below(5) {
                0 => world.kill(host),
                1 => world.hosts[host].paused_until = world.now + world.span(3),
                2 => world.reboot(host),
                _ => world.start(host),
            }
            world.run_below(3)?;
        }
        Ok(())
    });
}

#[test]
fn a_rebooted_owner_waits_and_takes_its_disk() {
    check("no wait", |world| {
        world.elect_original()?;
        // The next boot may find this one's canary.
        world.reboot(ORIGINAL);
        world.run_below(2)?;
        world.kill(ORIGINAL);
        world.run(STEP * 3)?;
        world.reboot(ORIGINAL);
        let (began, wait) = (world.now, times().challenge_wait);
        world.until(|world| world.owns(ORIGINAL))?;
        require(world.now >= began + wait, "no wait")?;
        // If the paths were left with different keys, an ordinary challenge follows.
        let waits = u32::from(world.paths);
        require(world.now < began + wait * (waits + 1), "too many waits")
    });
}

#[test]
fn the_guards_add_no_command_to_a_restart_or_a_takeover() {
    for (seed, successor) in [(0, ORIGINAL), (1, ORIGINAL), (0, PEER), (1, PEER)] {
        let cost = |is_guarded| {
            let mut world = World::new(seed, is_guarded);
            world.elect_original().unwrap();
            world.kill(ORIGINAL);
            world.start(successor);
            world.until(|world| world.owns(successor)).unwrap();
            (world.hosts[successor].commands, world.now)
        };
        assert_eq!(cost(true), cost(false));
    }
}

#[test]
fn a_host_with_old_writes_never_registers_beside_another_owner() {
    check("old writes are admitted", |world| {
        world.elect_original()?;
        world.hosts[ORIGINAL].has_old_writes = true;
        // A restarted service keeps its mounts, and continues its own reservation.
        world.elect_original()?;
        world.start(PEER);
        for _ in 0..4 {
            world.kill(ORIGINAL);
            world.run_below(2)?;
            world.start(ORIGINAL);
            // The peer may take the disk between any two commands.
            (0..world.rng.below(20)).try_for_each(|_| world.step())?;
            world.hosts[ORIGINAL].paused_until = world.now + world.span(2);
            world.run_below(4)?;
        }
        Ok(())
    });
}
