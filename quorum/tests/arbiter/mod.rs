//! Arbiters over an emulated disk, with real threads and the real clock.
//!
//! No test asserts a duration. Each waits for events, and its assertions hold however slow the host
//! is.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a test waits for one event among many"
)]

mod errors;
mod log;
mod multipath;
mod retaking;
mod shortage;
mod unresponsive_disk;

use quorum::arbiter::{
    Arbiter, ArbiterEvent, LockError, Notice, Notices, SerialNotice, Settings, Stage, StartError,
};
use quorum_protocol::arbitration::{
    Config, Event, KeyParts, Mode, NodeNumber, PathId, Refused, Stopped,
};
use quorum_protocol::times::{Profile, Times};
use scsi::device::bounded::BoundedReservations;
use scsi::emulated;
use scsi::reservation::{
    Answer, Capabilities, Exchange, Key, RegisterOptions, Reply, ReservationType, Verb,
};
use scsi::reservations::{OverDevice, Reservations};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;
use test_support::Scratch;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A disk, and the directories of a host, for one test.
struct World(Scratch);

impl World {
    fn new() -> Self {
        Self(Scratch::dir())
    }

    /// The disk as this nexus sees it.
    fn disk(&self, nexus: &str) -> Box<dyn Reservations> {
        let name = format!("emu:{}?nexus={nexus}", self.0.join("disk").display());
        Box::new(OverDevice::new(emulated::open(&name, TIMEOUT).unwrap()))
    }

    fn settings(&self, node: u8) -> Settings {
        let times = lenient_times();
        Settings {
            config: Config::new(Mode::Persistent, "test", NodeNumber(node), times),
            wwid: String::from("emulated"),
            nexuses: vec![format!("n{node}")],
            state_dir: self.0.join("state"),
            runtime_dir: self.0.join("run"),
            watchdog: None,
        }
    }

    fn start(&self, node: u8) -> Owner {
        self.start_with(node, |_| ())
    }

    fn start_with(&self, node: u8, change: impl FnOnce(&mut Settings)) -> Owner {
        let mut settings = self.settings(node);
        change(&mut settings);
        let path = self.disk(&format!("n{node}"));
        Owner::start_feeding(Arbiter::start(vec![path], settings).unwrap())
    }

    fn state(&self) -> scsi::reservation::PersistentState {
        let exchange = self.disk("onlooker").perform(&Verb::ReadState, TIMEOUT);
        match exchange.answer {
            Answer::Done(Reply::State(state)) => state,
            other => panic!("{other:?}"),
        }
    }
}

/// Returns timings that tolerate a busy test host. The owner keeps the disk even if its reservation
/// check starts 1.5 s late and a command is 0.5 s late. That is more slack than the timings
/// guarantee.
fn lenient_times() -> Times {
    let ms = Duration::from_millis;
    let times = Times {
        defend_interval: ms(700),
        lateness: ms(100),
        command_bound: ms(490),
        challenge_wait: ms(3200),
        self_stop: ms(3100),
        ..Profile::Default.times(Mode::Persistent)
    };
    assert!(times.is_sound(Mode::Persistent));
    times
}

/// An arbiter, with a thread that sends it liveness signals. The thread continues until the test
/// stops it or the arbiter exits.
struct Owner {
    notices: Notices,
    seen: Vec<Notice>,
    starve: Sender<()>,
    feeder: Option<JoinHandle<Arbiter>>,
    ownership: Receiver<quorum::arbiter::Ownership>,
}

impl Owner {
    fn start_feeding(arbiter: Arbiter) -> Self {
        let (starve, starved) = channel();
        let (ownership_in, ownership) = channel();
        let notices = arbiter.notices();
        let feeder = std::thread::spawn(move || {
            loop {
                arbiter.feed();
                if let Some(present) = arbiter.ownership() {
                    let _nobody_asks = ownership_in.send(present);
                }
                match starved.recv_timeout(Duration::from_millis(50)) {
                    Err(RecvTimeoutError::Timeout) => {}
                    Ok(()) | Err(RecvTimeoutError::Disconnected) => return arbiter,
                }
            }
        });
        Self {
            notices,
            seen: Vec::new(),
            starve,
            feeder: Some(feeder),
            ownership,
        }
    }

    /// Reads notices until `picks` matches one, and returns the value that it picked.
    fn wait_for_notice<T>(
        &mut self,
        what: &str,
        mut picks: impl FnMut(&ArbiterEvent) -> Option<T>,
    ) -> T {
        loop {
            let Some(notice) = self.notices.next() else {
                panic!("ended before {what}: {:#?}", self.seen);
            };
            self.seen.push(notice.clone());
            if let Some(picked) = picks(&notice.what) {
                return picked;
            }
        }
    }

    fn wait_until_owner(&mut self) -> Key {
        self.wait_for_notice("ownership", |what| match what {
            ArbiterEvent::Arbitration(Event::Owner { key }) => Some(key.unwrap()),
            _ => None,
        })
    }

    fn wait_until_stopped(&mut self) -> Stopped {
        self.wait_for_notice("the end", |what| match what {
            ArbiterEvent::Arbitration(Event::Stopped(why)) => Some(why.clone()),
            _ => None,
        })
    }

    /// Returns the ownership of the current term.
    fn ownership(&self) -> quorum::arbiter::Ownership {
        let mut last = self.ownership.recv().unwrap();
        while let Ok(later) = self.ownership.try_recv() {
            last = later;
        }
        last
    }

    /// Stops feeding the arbiter, and returns it.
    fn stop_feeding(&mut self) -> Arbiter {
        let _it_may_have_ended = self.starve.send(());
        self.feeder.take().unwrap().join().unwrap()
    }
}

#[test]
#[ignore = "slow"]
fn a_disk_that_was_found_reserved_is_freed_only_on_request() {
    let world = World::new();
    let own = |node| {
        let mut owner = world.start(node);
        owner.wait_until_owner();
        owner.stop_feeding()
    };
    drop(own(1));
    let successor = own(2);
    successor.release();
    assert_eq!(
        successor.join(),
        Some(Stopped::Released { confirmed: false })
    );
    assert!(world.state().reservation.is_some());
    let last = own(2);
    last.release_and_open();
    assert_eq!(last.join(), Some(Stopped::Released { confirmed: true }));
    assert_eq!(world.state().reservation, None);
}

#[test]
fn arbiter_takes_a_free_disk_renews_its_proof_and_releases_it() {
    let world = World::new();
    let mut owner = world.start(1);
    let key = owner.wait_until_owner();
    let ownership = owner.ownership();
    assert_eq!(ownership.check(), Ok(()));
    assert_eq!((ownership.term(), ownership.key()), (1, Some(key)));
    let proved = ownership.proved_until();
    ownership.wait_for_proof_beyond(proved).unwrap();
    assert!(world.state().is_held_by(key));

    let arbiter = owner.stop_feeding();
    arbiter.release();
    assert!(ownership.check().is_err(), "void from here on");
    assert_eq!(
        owner.wait_until_stopped(),
        Stopped::Released { confirmed: true }
    );
    assert_eq!(arbiter.join(), Some(Stopped::Released { confirmed: true }));
    assert_eq!(world.state().registrations, []);
    assert_eq!(world.state().reservation, None);
}

#[test]
fn held_precedes_owner_and_the_ownership_reports_the_stage() {
    let world = World::new();
    let mut owner = world.start(1);
    owner.wait_for_notice("Held", |what| {
        matches!(what, ArbiterEvent::Arbitration(Event::Held { .. })).then_some(())
    });
    owner.wait_until_owner();
    assert_eq!(owner.ownership().stage(), Stage::Owner);
}

#[test]
#[ignore = "slow"]
fn an_owner_that_is_not_fed_stops_itself_and_the_next_one_takes_the_disk() {
    let world = World::new();
    let mut first = world.start(1);
    let old = first.wait_until_owner();
    let ownership = first.ownership();
    let mut second = world.start_with(2, |settings| settings.config.policy.wait = true);
    let starved = first.stop_feeding();
    let new = second.wait_until_owner();
    assert!(ownership.check().is_err(), "the old one is fenced by then");
    assert_ne!(old, new);
    assert!(matches!(
        first.wait_until_stopped(),
        Stopped::SelfStop { .. } | Stopped::Deposed { .. }
    ));
    assert!(world.state().is_held_by(new));
    drop(starved);
}

#[test]
fn restarted_owner_finds_its_old_key_and_uses_a_new_one() {
    let world = World::new();
    let mut first = world.start(1);
    let old = first.wait_until_owner();
    drop(first.stop_feeding());
    assert!(
        world.state().is_held_by(old),
        "a crash leaves the disk as it is"
    );

    let mut again = world.start(1);
    let found = again.wait_for_notice("Reborn", |what| match what {
        ArbiterEvent::Arbitration(Event::Reborn { old, was_holder }) => Some((*old, *was_holder)),
        _ => None,
    });
    assert_eq!(found, (old, true));
    let new = again.wait_until_owner();
    let serial = |key| KeyParts::decode(key).unwrap().serial;
    assert!(serial(new) > serial(old), "every key is a new one");
}

#[test]
fn second_copy_with_its_own_locks_withdraws_and_the_owner_continues() {
    let world = World::new();
    let mut first = world.start(1);
    let key = first.wait_until_owner();
    let mut second = world.start_with(1, |it| it.runtime_dir = world.0.join("container"));
    let refusal = Stopped::Refused(Refused::DuplicateNode { key });
    assert_eq!(second.wait_until_stopped(), refusal);
    assert_eq!(world.state().reservation.unwrap().key, Some(key));
}

#[test]
fn a_contender_that_does_not_wait_leaves_a_living_owner_alone() {
    let world = World::new();
    let mut owner = world.start(1);
    let key = owner.wait_until_owner();
    let mut contender = world.start(2);
    let stopped = contender.wait_until_stopped();
    assert!(matches!(stopped, Stopped::NotTaken { .. }), "{stopped:?}");
    assert_eq!(owner.ownership().check(), Ok(()));
    assert!(world.state().is_held_by(key));
    assert_eq!(world.state().registrations.len(), 1);
}

#[test]
fn exactly_one_of_three_concurrent_contenders_becomes_owner() {
    let world = World::new();
    let mut contenders: Vec<Owner> = (1..=3).map(|node| world.start(node)).collect();
    let mut owners = Vec::new();
    for contender in &mut contenders {
        owners.extend(contender.wait_for_notice("a verdict", |what| match what {
            ArbiterEvent::Arbitration(Event::Owner { key }) => Some(*key),
            ArbiterEvent::Arbitration(Event::Stopped(Stopped::NotTaken { .. })) => Some(None),
            _ => None,
        }));
    }
    assert_eq!(owners.len(), 1);
    assert!(world.state().is_held_by(owners[0]));
}

#[test]
fn the_disk_of_another_cluster_is_refused_and_left_as_it_is() {
    let world = World::new();
    let stranger = Key::new(0x5747).unwrap();
    let register = Verb::Register {
        existing: None,
        new: Some(stranger),
        options: RegisterOptions::default(),
    };
    let registered = world.disk("stranger").perform(&register, TIMEOUT);
    // A new unit has a power-on attention for every nexus, so the command may need a second
    // attempt.
    let registered = match registered.answer {
        Answer::Attention(_) => world.disk("stranger").perform(&register, TIMEOUT).answer,
        other => other,
    };
    assert_eq!(registered, Answer::Done(Reply::Good));

    let mut contender = world.start(1);
    let stopped = contender.wait_until_stopped();
    assert!(
        matches!(stopped, Stopped::Refused(Refused::Foreign { .. })),
        "{stopped:?}"
    );
    let keys: Vec<Key> = world.state().registrations.iter().map(|r| r.key).collect();
    assert_eq!(keys, [stranger]);
}

#[test]
fn a_second_arbiter_on_the_nexus_is_refused_with_the_pid_of_the_first() {
    let world = World::new();
    let _first = world.start(1);
    let refused = Arbiter::start(vec![world.disk("n1")], world.settings(1)).unwrap_err();
    let StartError::Lock(LockError::Taken { pid, .. }) = refused else {
        panic!("{refused}");
    };
    assert_eq!(pid, Some(std::process::id()));
}

#[test]
fn serials_restored_from_a_backup_are_detected_and_skipped() {
    let world = World::new();
    let mut first = world.start(1);
    let old = first.wait_until_owner();
    drop(first.stop_feeding());
    // Simulate restoring a backup from before the first start, when no key serial number had been
    // used.
    let state = world.0.join("state");
    for entry in std::fs::read_dir(&state).unwrap() {
        std::fs::write(entry.unwrap().path(), "next 1 check 16777214\n").unwrap();
    }
    let mut again = world.start(1);
    let (registered, mark) = again.wait_for_notice("the notice", |what| match what {
        ArbiterEvent::Serials(SerialNotice::Behind { registered, mark }) => {
            Some((*registered, *mark))
        }
        _ => None,
    });
    let old = KeyParts::decode(old).unwrap().serial;
    assert_eq!((registered, mark), (old, 1));
    let new = KeyParts::decode(again.wait_until_owner()).unwrap().serial;
    assert!(new > old);
}

/// A path whose commands hang on the test's signal, regardless of their timeout.
struct HangingPath {
    inner: Box<dyn Reservations>,
    hang: Receiver<()>,
    hung: bool,
}

impl Reservations for HangingPath {
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        if !self.hung && self.hang.try_recv().is_ok() {
            self.hung = true;
            // Block until the test is over, like an ioctl that never returns.
            let _test_is_over = self.hang.recv();
        }
        self.inner.perform(verb, bound)
    }
}

#[test]
fn owner_stops_itself_even_if_its_path_hangs() {
    let world = World::new();
    let (hang, hangs) = channel();
    let path = HangingPath {
        inner: world.disk("n1"),
        hang: hangs,
        hung: false,
    };
    let mut owner =
        Owner::start_feeding(Arbiter::start(vec![Box::new(path)], world.settings(1)).unwrap());
    owner.wait_until_owner();
    let ownership = owner.ownership();
    hang.send(()).unwrap();
    let path = owner.wait_for_notice("PathHung", |what| match what {
        ArbiterEvent::PathHung { path, .. } => Some(*path),
        _ => None,
    });
    assert_eq!(path, PathId(0));
    let stopped = owner.wait_until_stopped();
    assert!(matches!(stopped, Stopped::SelfStop { .. }), "{stopped:?}");
    assert!(ownership.check().is_err());
    // The nexus stays locked, because its last command is still outstanding.
    drop(owner.stop_feeding());
    let refused = Arbiter::start(vec![world.disk("n1")], world.settings(1));
    assert!(matches!(
        refused,
        Err(StartError::Lock(LockError::Taken { .. }))
    ));
}

#[test]
fn timed_out_command_keeps_the_nexus_locked_after_the_arbiter_exits() {
    let world = World::new();
    let (hang, hangs) = channel();
    let device = HangingPath {
        inner: world.disk("n1"),
        hang: hangs,
        hung: false,
    };
    // The wrapper's thread stays blocked in the command, but the path's thread moves on once the
    // timeout expires.
    let path = BoundedReservations::start("test", Box::new(device)).unwrap();
    let mut owner =
        Owner::start_feeding(Arbiter::start(vec![Box::new(path)], world.settings(1)).unwrap());
    owner.wait_until_owner();
    hang.send(()).unwrap();
    let stopped = owner.wait_until_stopped();
    assert!(matches!(stopped, Stopped::SelfStop { .. }), "{stopped:?}");
    drop(owner.stop_feeding());
    let again = || Arbiter::start(vec![world.disk("n1")], world.settings(1));
    assert!(matches!(
        again(),
        Err(StartError::Lock(LockError::Taken { .. }))
    ));
    drop(hang);
    // The nexus is unlocked once the command has returned and its thread has exited.
    let next = loop {
        match again() {
            Ok(next) => break next,
            Err(StartError::Lock(LockError::Taken { .. })) => std::thread::yield_now(),
            Err(other) => panic!("{other}"),
        }
    };
    drop(next);
}

#[test]
fn arbiter_releases_the_disk_if_the_watchdog_is_missing() {
    let world = World::new();
    let mut owner = world.start_with(1, |settings| {
        // The watchdog needs a whole second, which is more than the other tests' timings allow.
        let mut times = settings.config.times;
        (times.stop_time, times.settle) = (Duration::from_secs(2), Duration::from_secs(2));
        settings.config = Config::new(Mode::Persistent, "test", NodeNumber(1), times);
        settings.watchdog = Some(quorum::arbiter::WatchdogOptions {
            path: world.0.join("watchdog"),
            accept_no_way_out: false,
        });
    });
    owner.wait_for_notice("WatchdogFailed", |what| {
        matches!(what, ArbiterEvent::WatchdogFailed { .. }).then_some(())
    });
    assert_eq!(
        owner.wait_until_stopped(),
        Stopped::Released { confirmed: true }
    );
    assert_eq!(world.state().reservation, None);
}

#[test]
fn two_paths_of_one_node_are_registered_with_one_key() {
    let world = World::new();
    let mut settings = world.settings(1);
    settings.config.paths = 2;
    settings.nexuses = vec![String::from("n1a"), String::from("n1b")];
    let paths = vec![world.disk("n1a"), world.disk("n1b")];
    let mut owner = Owner::start_feeding(Arbiter::start(paths, settings).unwrap());
    let key = owner.wait_until_owner();
    let state = world.state();
    let keys: Vec<Key> = state.registrations.iter().map(|r| r.key).collect();
    assert_eq!(keys, [key, key]);
    let kind = state.reservation.unwrap().kind;
    assert_eq!(kind, ReservationType::WriteExclusiveRegistrantsOnly);
}

#[test]
fn times_that_could_give_two_owners_are_refused() {
    let world = World::new();
    let sound = world.settings(1).config;
    let mut short = sound.times;
    short.challenge_wait = Duration::from_millis(100);
    let (mut other_times, mut other_mode) = (sound.clone(), sound.clone());
    other_times.times = Profile::Fast.times(Mode::Persistent);
    other_mode.mode = Mode::Spc2;
    for (config, reason) in [
        (
            Config::new(sound.mode, "test", sound.node, short),
            "unsound",
        ),
        (other_times, "changed after"),
        (other_mode, "unsound"),
    ] {
        let settings = Settings {
            config,
            ..world.settings(1)
        };
        let refusal = Arbiter::start(vec![world.disk("n1")], settings).unwrap_err();
        assert!(refusal.to_string().contains(reason), "{refusal}");
    }
    assert_eq!(world.state().registrations, []);
}
