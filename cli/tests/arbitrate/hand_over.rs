//! `qctl disk hand-over` among three nodes of `arbitrate`, and of an election.

use super::host::document;
use super::world::{RunningProcess, World, until};
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;
use quorum::election::{Election, ErrorKind, Leader, State, StateError};
use quorum::testing::Disk;
use serde_json::{Value, json};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

/// A node that leaves the list later than this may have expired instead, which takes a minute.
const BEFORE_EXPIRY: Duration = Duration::from_secs(45);

/// Waits until `node` is the owner, and exactly `waiting` wait for its disk.
fn until_waiting(world: &World, node: u8, waiting: &[u8]) {
    until("the owner to know the waiting nodes", || {
        let held = document(&world.disk_verb(&["held"]));
        let mut disks = held["disks"].as_array().unwrap().iter();
        let owner = disks.find(|it| it["node"] == node && it["state"] == "owner")?;
        (owner["waiting"] == json!(waiting)).then_some(())
    });
}

/// Starts three nodes, of which the first is the owner.
fn start_three(world: &World, options: &[&str]) -> [RunningProcess; 3] {
    let options = [&["--wait", "--again"], options].concat();
    let mut owner = world.start(1, &options, &["sleep", "1000"]);
    owner.until("command-started");
    let [second, third] = [2, 3].map(|node| world.start(node, &options, &["sleep", "1000"]));
    until_waiting(world, 1, &[2, 3]);
    [owner, second, third]
}

/// Asks the owner `from` to hand over, and returns the exit code and the output.
fn hand_over(world: &World, from: u8, to: u8) -> (Option<i32>, String) {
    let output = world.disk_verb(&["hand-over", &world.disk(from), &format!("--to={to}")]);
    let text = String::from_utf8(output.stdout).unwrap();
    (output.status.code(), text)
}

#[test]
fn named_node_wins_although_another_is_ahead_in_line() {
    retry_if_late(|| {
        let world = World::new();
        let [mut first, _second, mut third] = start_three(&world, &[]);
        let (code, text) = hand_over(&world, 1, 3);
        assert_eq!(first.until("stopped")["reason"], "released");
        assert_eq!(code, Some(0), "{text}");
        assert_eq!(third.until("taking")["handed_over"], true);
    });
}

#[test]
fn stop_mark_spares_the_wait_but_not_the_barrier() {
    retry_if_late(|| {
        let world = World::new();
        let [mut first, mut second, third] = start_three(&world, &[]);
        third.signal(Signal::SIGTERM);
        until_waiting(&world, 1, &[2]);
        let output = world.disk_verb(&["hand-over", &world.disk(1)]);
        first.until("command-ended");
        let remark = first.until("remark");
        assert!(remark["text"].to_string().contains("stop mark"), "{remark}");
        assert_eq!(document(&output)["to"], 2);
        assert_eq!(second.until("taking")["handed_over"], true);
        second.until("barrier");
        second.until("command-started");
    });
}

#[test]
fn owner_without_a_command_or_a_mount_leaves_no_stop_mark() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &[], &[]);
        owner.until("owner");
        let mut next = world.start(2, &["--wait"], &["true"]);
        until_waiting(&world, 1, &[2]);
        owner.signal(Signal::SIGTERM);
        assert_eq!(owner.until("stopped")["kept_reserved"], false);
        assert_eq!(next.until("taking")["handed_over"], false);
    });
}

#[test]
fn free_disk_is_released_once_nobody_waits_for_it() {
    retry_if_late(|| {
        let world = World::new();
        let [mut first, second, third] = start_three(&world, &[]);
        for mut waiting in [second, third] {
            waiting.signal(Signal::SIGTERM);
            waiting.wait_for_exit();
        }
        until_waiting(&world, 1, &[]);
        first.signal(Signal::SIGTERM);
        assert_eq!(first.until("stopped")["kept_reserved"], false);
        assert_eq!(world.registrations(), 0);
    });
}

#[test]
fn named_node_takes_a_parked_log_without_a_wait() {
    for is_in_file in [false, true] {
        retry_if_late(|| {
            let world = World::new();
            let mut log = "--log=disk".to_owned();
            if is_in_file {
                let file = world.file("log");
                let mut create = Command::new(env!("CARGO_BIN_EXE_qctl"));
                create.args(["log", "create", "--size=4MiB", "--cluster=qctl"]);
                assert!(create.arg(&file).output().unwrap().status.success());
                log = format!("--log={}", file.display());
            } else {
                world.create_log("qctl");
            }
            let mut nodes = start_three(&world, &[&log]);
            for (from, to, waiting) in [(1, 3, [2, 3]), (3, 2, [1, 2])] {
                until_waiting(&world, from, &waiting);
                let (code, text) = hand_over(&world, from, to);
                nodes[usize::from(from) - 1].until("stopped");
                assert_eq!(code, Some(0), "{text}");
                let taking = nodes[usize::from(to) - 1].until("taking");
                assert_eq!(taking["handed_over"], true);
            }
        });
    }
}

#[test]
fn another_node_gets_the_disk_if_the_named_one_is_dead() {
    for log in [["--log=disk"].as_slice(), &[]] {
        retry_if_late(|| {
            let world = World::new();
            if !log.is_empty() {
                world.create_log("qctl");
            }
            let [mut first, mut second, third] = start_three(&world, log);
            third.signal(Signal::SIGKILL);
            let (code, text) = hand_over(&world, 1, 3);
            first.until("stopped");
            assert_eq!(code, Some(24), "{text}");
            assert!(text.contains("so node 2 has it"), "{text}");
            assert_eq!(second.until("taking")["handed_over"], false);
            second.until("command-started");
        });
    }
}

#[test]
fn node_that_has_stopped_or_given_up_is_not_waiting() {
    retry_if_late(|| {
        let world = World::new();
        let [_first, _second, mut third] = start_three(&world, &[]);
        third.signal(Signal::SIGTERM);
        assert_eq!(third.until("stopped")["reason"], "withdrawn");
        assert_eq!(world.start(4, &[], &[]).wait_for_exit().0, Some(24));
        let stopped_at = Instant::now();
        until_waiting(&world, 1, &[2]);
        assert!(stopped_at.elapsed() < BEFORE_EXPIRY);
        for stopped in [3, 4] {
            assert_eq!(hand_over(&world, 1, stopped).0, Some(105));
        }
    });
}

#[test]
fn lone_owner_explains_why_no_node_can_take_the_disk() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &[], &["sleep", "1000"]);
        owner.until("command-started");
        until_waiting(&world, 1, &[]);
        for (to, words) in [(1, "already owns the disk"), (2, "after a few seconds")] {
            let (code, text) = hand_over(&world, 1, to);
            assert_eq!(code, Some(105), "{text}");
            assert!(text.contains(words), "{text}");
        }
        let output = world.disk_verb(&["hand-over", &world.disk(1), "--within=100ms"]);
        let refusal = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(105), "{refusal}");
        assert!(refusal.contains("left running"), "{refusal}");
        assert_eq!(owner.count("stopped"), 0);
        // A node that begins to wait after the command is in time.
        let (mut next, output) = std::thread::scope(|scope| {
            let asked = scope.spawn(|| world.disk_verb(&["hand-over", &world.disk(1)]));
            let next = world.start(2, &["--wait"], &["sleep", "1000"]);
            (next, asked.join().unwrap())
        });
        assert!(output.status.success(), "{output:?}");
        next.until("command-started");
        assert_eq!(owner.until("stopped")["reason"], "released");
    });
}

#[test]
fn scsi2_hand_over_says_that_it_cannot_see_the_successor() {
    for again in [[].as_slice(), &["--again"]] {
        retry_if_late(|| {
            let world = World::new();
            let options = [&["--mode=scsi2", "--wait"], again].concat();
            let mut first = world.start(1, &options, &["sleep", "1000"]);
            first.until("command-started");
            let mut second = world.start(2, &options, &["sleep", "1000"]);
            second.until("waiting");
            until_waiting(&world, 1, &[]);
            let output = world.disk_verb(&["hand-over", &world.disk(1)]);
            assert_eq!(first.until("stopped")["reason"], "released");
            let text = String::from_utf8(output.stdout).unwrap();
            assert!(text.contains("does not show which node takes it"), "{text}");
            if again.is_empty() {
                second.until("command-started");
            }
        });
    }
}

// ---------------------------------------------------------------- elections

#[derive(Default)]
struct Count(usize);

impl State for Count {
    fn apply(&mut self, _record: &[u8]) -> Result<(), StateError> {
        self.0 += 1;
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        vec![0; self.0]
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        Ok(Self(snapshot.len()))
    }
}

fn qctl(disk: &Disk, words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
    command.env("QCTL_HOST_FILES", disk.host_files(1));
    command.arg("--json").args(words).stdout(Stdio::piped());
    command
}

/// Waits until node 1 lists exactly these nodes as waiting, and returns the disk's WWID.
fn until_leader_sees(disk: &Disk, waiting: &[u8]) -> String {
    until("the leader to know the waiting nodes", || {
        let held = document(&qctl(disk, &["disk", "held"]).output().unwrap());
        let listed = &held["disks"][0];
        (listed["waiting"] == json!(waiting)).then(|| listed["wwid"].as_str().unwrap().to_owned())
    })
}

/// Hands the lead from node 1 to node 3. `react` gets the leader once `lost` has fired. Returns how
/// the history says that node 3 began.
fn hand_lead_over<T>(react: impl FnOnce(Leader<Count>) -> T) -> Value {
    let disk = Disk::new().unwrap();
    let open = |node| -> Election<Count> { disk.election(node).open().unwrap() };
    let first = open(1);
    let leader = first.campaign().wait().unwrap();
    leader.commit("one", |_| ()).wait().unwrap();
    let (second, third) = (open(2), open(3));
    let (_rival, campaign) = (second.campaign(), third.campaign());
    let wwid = until_leader_sees(&disk, &[2, 3]);
    let mut command = qctl(&disk, &["disk", "hand-over", &wwid, "--to=3"]);
    let command = command.spawn().unwrap();
    let lost = leader.lost().wait();
    assert_eq!(lost.kind(), ErrorKind::NotLeader);
    assert!(lost.to_string().contains("hand-over to node 3"), "{lost}");
    assert!(leader.check().is_err());
    let _kept = react(leader);
    let output: Output = command.wait_with_output().unwrap();
    assert_eq!(document(&output)["to"], 3);
    let next = campaign.wait().unwrap();
    assert_eq!(next.read(|count| count.0).wait().unwrap(), 1);
    let history = qctl(&disk, &["log", "history", &disk.name()]).output();
    document(&history.unwrap())["terms"][1]["began"].clone()
}

#[test]
fn election_is_parked_once_the_program_resigns() {
    let began = hand_lead_over(|leader| leader.resign().wait().unwrap_err());
    assert_eq!(began, "hand-over");
}

#[test]
fn election_is_parked_once_the_program_drops_its_leader() {
    assert_eq!(hand_lead_over(drop), "hand-over");
}

#[test]
#[ignore = "slow"]
fn election_whose_program_keeps_its_leader_is_challenged_in_full() {
    assert_eq!(hand_lead_over(|leader| leader), "takeover");
}

#[test]
fn withdrawn_campaign_is_not_waiting() {
    let disk = Disk::new().unwrap();
    let open = |node| -> Election<Count> { disk.election(node).open().unwrap() };
    let first = open(1);
    let leader = first.campaign().wait().unwrap();
    let second = open(2);
    let campaign = second.campaign();
    until_leader_sees(&disk, &[2]);
    let withdrawn_at = Instant::now();
    drop(campaign);
    let wwid = until_leader_sees(&disk, &[]);
    assert!(withdrawn_at.elapsed() < BEFORE_EXPIRY);
    let refused = qctl(&disk, &["disk", "hand-over", &wwid, "--to=2"]).output();
    assert_eq!(refused.unwrap().status.code(), Some(105));
    leader.check().unwrap();
}
