//! Compares three judgements of each disk that `target serve` can imitate: the verdict of
//! `disk check --destructive`, whether `cluster create` accepts the disk, and how a failover ends.
//!
//! They agree if a disk that passes the check is accepted and fails over safely, and any other is
//! refused. Every other row needs an explanation.

use crate::fixtures::admission::{ACCEPT, ANY_PORT, create_line, wait_for_owner, words};
use crate::world::{CommandOutput, Target, World, until};
use scsi::device::Data;
use scsi::disk::{Options, Purpose};
use scsi::iscsi::target::Quirk;
use scsi::logical_unit::Behaviour;
use scsi::reservation::Verb;
use scsi::wire::cdb::Cdb;
use serde_json::Value;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, Instant};
use test_support::assert_safe;

/// How long the dead owner's last write stays queued in the target: longer than any failover.
const QUEUE_TIME: Duration = Duration::from_secs(40);

/// The block of that write, which no log reaches.
const LATE_BLOCK: u64 = 62 * 2048;

/// The time within which `alua-transition` has one transition.
const TRANSITION_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Check {
    /// The verdict is `fit` or `not proven`.
    Passes,
    /// The disk passes, but its reservation changes are too slow for the profile.
    TooSlow,
    Unfit,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cluster {
    /// `cluster create` refuses the disk.
    Refused,
    /// The other node takes over, and the dead owner's queued write never reaches the disk.
    FailsOverSafely,
    /// The other node takes over, and that write lands afterwards.
    LetsOldWriteIn,
}

struct Row {
    behaviour: &'static str,
    profile: &'static str,
    /// A further option of `cluster create`.
    option: Option<&'static str>,
    expected: (Check, Cluster),
    /// Why the judgements differ.
    explanation: Option<&'static str>,
}

impl Row {
    const fn new(behaviour: &'static str, check: Check, cluster: Cluster) -> Self {
        Self {
            behaviour,
            profile: "medium",
            option: None,
            expected: (check, cluster),
            explanation: None,
        }
    }

    const fn works(behaviour: &'static str) -> Self {
        Self::new(behaviour, Check::Passes, Cluster::FailsOverSafely)
    }

    const fn because(mut self, explanation: &'static str) -> Self {
        self.explanation = Some(explanation);
        self
    }
}

/// Declares the table, and a test for each row.
macro_rules! rows {
    ($($name:ident: $row:expr;)+) => {
        const ROWS: &[Row] = &[$($row),+];
        $(
            #[test]
            #[ignore = "each row takes a minute; .ci/long includes it"]
            fn $name() {
                compare(&$row);
            }
        )+
    };
}

rows! {
    standard: Row::works("standard");
    lio: Row::works("lio");
    tgt: Row::new("tgt", Check::Unfit, Cluster::Refused);
    tgt_with_consent: Row {
        option: Some(ACCEPT),
        ..Row::new("tgt", Check::Unfit, Cluster::FailsOverSafely)
    }
    .because("the operator has accepted that a power loss opens the disk");
    hostile: Row::new("hostile", Check::Unfit, Cluster::FailsOverSafely).because(
        "it ignores one change in 16: the check sends enough to meet one, and an arbiter reads back \
         and repeats each",
    );
    redirects: Row::works("redirects");
    one_algorithm: Row::works("one-algorithm");
    ends_silent: Row::works("ends-silent");
    standby: Row::works("standby");
    one_registration: Row::works("one-registration");
    preempt_spares: Row::new("preempt-spares", Check::Unfit, Cluster::FailsOverSafely).because(
        "a dead owner can be preempted, but a live one cannot defend the disk; only a second nexus \
         shows that, and `cluster create` has none",
    );
    no_reset: Row::works("no-reset");
    no_abort: Row::works("no-abort");
    no_barrier: Row::new("no-barrier", Check::Unfit, Cluster::Refused);
    no_barrier_with_consent: Row {
        option: Some("--accept-no-barrier"),
        ..Row::new("no-barrier", Check::Unfit, Cluster::LetsOldWriteIn)
    }
    .because("the operator has accepted that an old write can land");
    host_multipath: Row::works("host-multipath");
    no_wwid: Row::works("no-wwid");
    slow_changes: Row::works("slow-changes");
    slow_changes_with_the_default_profile: Row {
        profile: "default",
        ..Row::new("slow-changes", Check::TooSlow, Cluster::Refused)
    };
    alua_transition: Row::works("alua-transition");
}

#[test]
fn every_disk_has_a_row_and_every_difference_an_explanation() {
    let quirks = Quirk::ALL.iter().map(|quirk| quirk.name());
    for name in quirks.chain(Behaviour::ALL.map(Behaviour::name)) {
        assert!(ROWS.iter().any(|row| row.behaviour == name), "{name}");
    }
    for row in ROWS {
        let agree = matches!(
            row.expected,
            (Check::Passes, Cluster::FailsOverSafely)
                | (Check::TooSlow | Check::Unfit, Cluster::Refused)
        );
        assert_eq!(row.explanation.is_none(), agree, "{}", row.behaviour);
    }
}

fn compare(row: &Row) {
    let mut world = World::new();
    world.profile_option = format!("--profile={}", row.profile);
    let scene = Scene::new(&world, row);
    let (check, points) = scene.check();
    let cluster = scene.fail_over();
    assert_safe!(
        cluster != Cluster::LetsOldWriteIn || cluster == row.expected.1,
        "a dead owner's write has landed"
    );
    assert_eq!((check, cluster), row.expected, "{points}");
}

struct Scene<'a> {
    world: &'a World,
    row: &'a Row,
    /// The option that gives the CHAP secret, if the quirk needs a login with one.
    chap: Option<String>,
}

impl<'a> Scene<'a> {
    fn new(world: &'a World, row: &'a Row) -> Self {
        let file = world.file("chap");
        std::fs::write(&file, "initiator me my-long-secret\n").unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
        let needs_chap = row.behaviour == Quirk::OneAlgorithm.name();
        let chap = needs_chap.then(|| format!("--chap-file={}", file.display()));
        Self { world, row, chap }
    }

    fn serve(&self, name: &str) -> Target {
        let behaviour = format!("--behaviour={}", self.row.behaviour);
        // A log on so small a disk never uses WRITE(16).
        let fault = format!("--fault=opcode 8a: late-effect {}s", QUEUE_TIME.as_secs());
        let mut options = vec![behaviour.as_str(), &fault];
        options.extend(self.chap.as_deref());
        let of_ports = [Quirk::Redirects, Quirk::Standby, Quirk::OneRegistration];
        if of_ports.map(Quirk::name).contains(&self.row.behaviour) {
            options.push("--listen=127.0.0.2:0");
        }
        Target::serve_with(&self.world.file(name), ANY_PORT, &options)
    }

    fn run(&self, line: &str) -> CommandOutput {
        let mut args = words(line);
        args.extend(self.chap.as_deref());
        self.world.run("a", &args)
    }

    /// Checks a disk of its own. Returns the judgement and the points that did not pass.
    fn check(&self) -> (Check, Value) {
        let (target, began) = (self.serve("checked"), Instant::now());
        let line = format!("disk check {} --destructive", target.disk);
        let mut checked = self.run(&line);
        while self.row.behaviour == Quirk::AluaTransition.name()
            && checked.code == 0
            && began.elapsed() < TRANSITION_INTERVAL
        {
            checked = self.run(&line);
        }
        let document = checked.document;
        assert!([0, 36].contains(&checked.code), "{document:#}");
        let mut profiles = document["profiles"].as_array().unwrap().iter();
        let fit = profiles.find(|fit| fit["profile"] == self.row.profile);
        // Load can slow any command, so the profile counts only on the disk that is made slow.
        let is_slow = self.row.behaviour == Quirk::SlowChanges.name()
            && fit.unwrap()["tightest"] == "round-trip-limit";
        let check = match checked.code {
            0 if is_slow => Check::TooSlow,
            0 => Check::Passes,
            _ => Check::Unfit,
        };
        let points = document["points"].as_array().unwrap().iter();
        let open = points.filter(|point| point["answer"] != "passed");
        (check, open.cloned().collect())
    }

    /// Forms a cluster of two nodes, and switches its owner off with a write still queued.
    fn fail_over(&self) -> Cluster {
        let (world, row, target) = (self.world, self.row, self.serve("quorum"));
        let mut line = create_line(world, &[&target.disk]);
        line.extend(row.option.map(|option| format!(" {option}")));
        let created = self.run(&line);
        if [9, 107].contains(&created.code) {
            return Cluster::Refused;
        }
        created.done();
        let mut options = vec![format!("--address={}", world.address("b"))];
        options.extend(self.chap.clone());
        let token = world.invite("a", &[]);
        world.join_with_addresses("b", "b", &token, &options).done();
        world.create_workload("a", "web").done();
        world.run("a", &["group", "move", "web", "a"]).done();
        wait_for_owner(world, "a");
        world.kill_host("a");
        let chap_file = self.chap.as_ref().map(|_| world.file("chap"));
        std::thread::scope(|scope| {
            let began = Instant::now();
            scope.spawn(|| write_as_dead_owner(&target.disk, chap_file.as_deref()));
            wait_for_owner(world, "b");
            until("the group to run on b", || {
                let last = world.instances("web").pop();
                last.filter(|instance| instance.starts_with("b "))
            });
            let in_time = began.elapsed() < QUEUE_TIME;
            assert!(in_time, "{}: the failover", test_support::NO_PROGRESS);
        });
        // The new owner can write to the log.
        world.create_workload("b", "mail").done();
        let mut instances = world.instances("web");
        let count = instances.len();
        instances.sort();
        instances.dedup();
        assert_safe!(instances.len() == count, "the group ran twice at once");
        let mut block = [0; 512];
        let file = std::fs::File::open(world.file("quorum")).unwrap();
        file.read_exact_at(&mut block, LATE_BLOCK * 512).unwrap();
        if block == [1; 512] {
            Cluster::LetsOldWriteIn
        } else {
            Cluster::FailsOverSafely
        }
    }
}

/// Sends a write through the nexus of node a's arbiter, and keeps the session until the target must
/// have executed the write, unless it was aborted. The row `no_barrier_with_consent` shows that it
/// can land.
fn write_as_dead_owner(disk: &str, chap_file: Option<&Path>) {
    let options = Options {
        purpose: Purpose::Arbitrate,
        initiator: Some("iqn.2026-01.test:a"),
        chap_file,
        ..Options::default()
    };
    let mut disk = scsi::disk::open(disk, &options).unwrap();
    let path = disk.paths.last_mut().unwrap();
    // This also consumes the unit attention of the lost session.
    until("the disk to be ready", || {
        let exchange = (path.reservations).perform(&Verb::TestUnitReady, options.bound);
        matches!(exchange.answer, scsi::reservation::Answer::Done(_)).then_some(())
    });
    let write = [
        &[0x8a, 0][..],
        &LATE_BLOCK.to_be_bytes(),
        &[0, 0, 0, 1, 0, 0],
    ]
    .concat();
    let (write, timeout) = (Cdb::new(&write).unwrap(), QUEUE_TIME + options.bound);
    let device = path.device.as_mut().unwrap();
    let _never_answered = device.execute(&write, Data::Out(&[1; 512]), timeout);
}
