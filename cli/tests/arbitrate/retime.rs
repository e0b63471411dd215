//! Tests `qctl log retime` with real contenders. The simulator covers crashes at every point.
//!
//! The times are those of `medium` and slower, which an overloaded machine still keeps.

use super::world::{RunningProcess, WAIT_TIMEOUT, World, depose_owner};
use crate::lateness::{record_lateness, retry_if_late};
use crate::shown::CliFixture;
use insta::assert_snapshot;
use nix::sys::signal::Signal;
use qlog::Storage as _;
use quorum_arbiter::lun::Lun;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

const OLD: &str = "--profile=medium";
const NEW: &str = "--takeover=8s";

/// An operator in the directory of a world, whose disk is `emu:disk`.
pub(super) struct Operator<'a>(pub(super) &'a World);

impl CliFixture for Operator<'_> {
    fn directory(&self) -> &Path {
        self.0.directory()
    }

    fn normalize(&self, text: &str) -> String {
        let mask = |word: &str| match word {
            _ if word.starts_with("naa.") => "WWID\n".to_owned(),
            _ if word.starts_with("e0-") => "TOKEN\n".to_owned(),
            _ => word.to_owned(),
        };
        text.split_inclusive([' ', '\n']).map(mask).collect()
    }

    fn qctl(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
        command
            .args(arguments.split_whitespace())
            .current_dir(self.directory())
            .env("QCTL_HOST_FILES", self.directory())
            .env("COLUMNS", "200")
            .stdin(Stdio::null());
        command
    }
}

impl Operator<'_> {
    pub(super) fn create_log(&self, options: &str) {
        let line = format!("log create emu:disk?nexus=operator&size=2M {options}");
        assert_eq!(self.code(&line), 0);
    }

    /// Changes the times on the host of node 2, and returns the document.
    fn retime(&self, options: &str) -> Value {
        let (document, code) = self.document(&retime_line(options));
        assert_eq!(code, 0, "{document:#}");
        document
    }

    /// Runs a command that must fail with `code`, and print `words`.
    #[track_caller]
    pub(super) fn assert_refuses(&self, line: &str, code: i32, words: &str) {
        let page = self.run(line);
        let unwrapped = page.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(unwrapped.contains(words), "{page}");
        assert!(page.ends_with(&format!("[{code}]\n")), "{page}");
    }

    /// Creates another disk, which begins with `signature`.
    fn create_disk(&self, name: &str, signature: &[u8]) {
        let name = format!("emu:{}?nexus=maker&size=2M", self.0.file(name).display());
        let mut disk = scsi::disk::open(&name, &scsi::disk::Options::default()).unwrap();
        let storage = Lun::on_disk(&mut disk, WAIT_TIMEOUT).unwrap().unfenced();
        let mut block = [0; 4096];
        block[..signature.len()].copy_from_slice(signature);
        storage.write_at(0, &block).unwrap();
        storage.flush().unwrap();
    }

    pub(super) fn is_disk_reserved(&self) -> bool {
        let unit = scsi::emulated::snapshot_unit(&self.0.disk(9), WAIT_TIMEOUT).unwrap();
        unit.persistent_state().reservation.is_some()
    }
}

fn retime_line(options: &str) -> String {
    format!("log retime emu:disk?nexus=n2 --node 2 --yes {options}")
}

fn plan_line(options: &str) -> String {
    format!("log retime emu:disk?nexus=n2 --node 2 --dry-run {options}")
}

/// Starts a contender, and returns it with its epoch once it is the owner.
pub(super) fn lead(world: &World, node: u8, options: &[&str]) -> (RunningProcess, u64) {
    let mut qctl = world.start(node, options, &[]);
    let epoch = qctl.until("log-claimed")["epoch"].as_u64().unwrap();
    if !qctl.seen.iter().any(|event| event["event"] == "owner") {
        qctl.until("owner");
    }
    (qctl, epoch)
}

pub(super) fn stop(mut qctl: RunningProcess) {
    qctl.signal(Signal::SIGTERM);
    assert_eq!(qctl.wait_for_exit().0, Some(0));
}

#[track_caller]
fn assert_is_refused_for_its_times(mut qctl: RunningProcess) {
    let (code, output) = qctl.wait_for_exit();
    assert_eq!(code, Some(113), "{output}");
    let difference = "has a takeover time of 8 s, but this node has the profile medium";
    assert!(output.contains(difference), "{output}");
    assert!(output.contains("qctl log retime"), "{output}");
}

#[test]
fn plan_changes_nothing_and_names_the_next_step() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log("--profile default");
    let line = "log retime emu:disk?nexus=n2 --node 2 --profile medium";
    assert_snapshot!(operator.run(line), @r#"
    plan        emu:disk?nexus=n2: the log of "qctl", at epoch 0
    old times   the profile default: survives a pause of 0.48 s, replaces a dead owner within 2.36 s
    new times   the profile medium: survives a pause of 1.45 s, replaces a dead owner within 7.2 s
    also check  the timeouts of systemd or Pacemaker, which may depend on these times
    disk        emu:disk?nexus=n2, WWID WWID
    holder      none
    content     a quorum log
    mode        pr
    node        2
    step 1      take the disk with the profile default, wait until an old owner must have stopped, and write the new times (about 1.1 s)
    step 2      hold the disk with the profile medium, and hand it over (about 3.5 s)
    error: nothing was changed: taking the disk requires --yes
      next: stop all contenders, then repeat the command with: --yes --if TOKEN
    [107]
    "#);
    let (plan, code) = operator.document(&format!("{line} --dry-run"));
    assert_eq!((code, &plan["progress"]), (0, &json!("planned")));
    assert_eq!(plan["old"]["profile"], "default");
    assert_eq!(operator.code(&format!("{line} --yes --if e7-0")), 107);
    assert_eq!(
        operator.retime("--profile default")["progress"],
        "unchanged"
    );
    assert_eq!(world.registrations(), 0);
}

#[test]
#[ignore = "slow"]
fn live_owner_keeps_the_disk_and_paused_contenders_are_refused() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log(OLD);
    let (mut owner, old_epoch) = lead(&world, 1, &["--log=disk", OLD]);
    let (refused, code) = operator.document(&retime_line(NEW));
    assert_eq!((code, &refused["error"]["outcome"]), (24, &json!("none")));

    let mut standby = world.start(3, &["--log=disk", "--wait", OLD], &[]);
    standby.until("waiting");
    standby.signal(Signal::SIGSTOP);
    owner.signal(Signal::SIGSTOP);
    assert_eq!(operator.retime(NEW)["progress"], "changed");
    assert!(operator.is_disk_reserved());
    standby.signal(Signal::SIGCONT);
    owner.signal(Signal::SIGCONT);
    owner.assert_exits_as_lost();
    assert_is_refused_for_its_times(standby);
    assert_is_refused_for_its_times(world.start(1, &["--log=disk", OLD], &[]));

    let (_owner, epoch) = lead(&world, 1, &["--log=disk", NEW]);
    assert_eq!(epoch, old_epoch + 3);
    let (history, _) = operator.document("log history emu:disk?nexus=operator");
    let terms = history["terms"].as_array().unwrap().iter();
    let nodes: Vec<&Value> = terms.map(|term| &term["node"]).collect();
    assert_eq!(nodes, [1, 2, 2, 1]);
    let causes = [0, 1, 2, 3].map(|term| &history["terms"][term]["cause"]);
    assert_eq!(causes, ["first", "retime", "retime", "hand-over"]);
    assert!(
        operator
            .run("log history emu:disk?nexus=operator")
            .contains(": hand-over")
    );
}

#[test]
#[ignore = "slow"]
fn command_that_is_killed_after_the_relabelling_is_finished_on_another_host() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log(NEW);
    let mut command = operator.qctl(&retime_line(OLD));
    let mut first = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(first.stderr.take().unwrap()).lines();
    assert!(progress.any(|line| line.unwrap().contains("hand it over")));
    first.kill().unwrap();
    first.wait().unwrap();
    assert!(operator.is_disk_reserved());

    let line = format!("log retime emu:disk?nexus=n1 --node 1 --yes {OLD}");
    let (document, code) = operator.document(&line);
    assert_eq!(
        (code, &document["stages"][0]["task"]),
        (0, &json!("finish"))
    );
    lead(&world, 2, &["--log=disk", OLD]);
}

#[test]
#[ignore = "slow"]
fn log_without_times_in_a_file_gets_them_from_the_parked_key() {
    let world = World::new();
    let operator = Operator(&world);
    let log = format!("--log={}", world.create_log_file("qctl"));
    stop(lead(&world, 2, &[&log, OLD]).0);
    assert_eq!(operator.code(&format!("log retime log --node 2 {NEW}")), 1);
    let line = format!("log retime log --disk emu:disk?nexus=n2 --node 2 --yes {NEW}");
    let (document, code) = operator.document(&line);
    assert_eq!((code, &document["old"]["profile"]), (0, &json!("medium")));
    assert_is_refused_for_its_times(world.start(1, &[&log, OLD], &[]));
    lead(&world, 2, &[&log, NEW]);
}

#[test]
#[ignore = "slow"]
fn scsi2_disk_is_released_after_the_relabelling() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log("--mode scsi2 --profile medium");
    assert_eq!(operator.code(&retime_line(NEW)), 9, "the mode is not given");
    let document = operator.retime("--mode scsi2 --takeover 12s");
    assert_eq!(document["stages"].as_array().unwrap().len(), 1);
    lead(&world, 1, &["--log=disk", "--mode=scsi2", "--takeover=12s"]);
}

#[test]
fn other_logs_and_an_unknown_node_number_are_refused() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log("--cluster alpha");
    let line = format!("log retime emu:disk?nexus=n2 --yes {NEW}");
    assert!(operator.run(&line).contains("pass --node"));
    assert_eq!(operator.code(&format!("{line} --cluster beta")), 113);

    let name = format!("alpha {:032x}", 7);
    let mut create = operator.qctl("log create emu:disk?nexus=operator --yes --cluster");
    assert!(create.arg(name).output().unwrap().status.success());
    let (refused, code) = operator.document(&retime_line(NEW));
    let next = refused["error"]["next"].as_str().unwrap();
    assert_eq!(code, 113);
    assert!(next.starts_with("qctl cluster set profile=NAME"), "{next}");
    assert_eq!(world.registrations(), 0);
}

#[test]
fn disk_without_a_key_of_the_contenders_is_refused() {
    let world = World::new();
    let operator = Operator(&world);
    let log = format!("--log={}", world.create_log_file("qctl"));
    stop(lead(&world, 2, &[&log, OLD]).0);
    operator.create_disk("xfs", b"XFSB");
    operator.create_disk("sbd", b"SBD_SBD_");
    let line = |disk| format!("log retime log --disk emu:{disk}?nexus=n2 --node 2 --yes {NEW}");
    operator.assert_refuses(
        &line("xfs"),
        107,
        "--disk with the disk that they arbitrate",
    );
    operator.assert_refuses(&line("xfs"), 107, "holder none content an XFS");
    operator.assert_refuses(&(line("sbd") + " --accept-free-disk"), 113, "SBD");
    for disk in ["xfs", "sbd"] {
        let name = format!("emu:{}?nexus=stranger", world.file(disk).display());
        let unit = scsi::emulated::snapshot_unit(&name, WAIT_TIMEOUT).unwrap();
        assert!(unit.persistent_state().registrations.is_empty());
    }
    let plan = operator.run(&line("disk").replace("--yes", "--dry-run"));
    assert!(plan.contains("holder      node 2 of cluster"), "{plan}");
}

/// Such a log looks like one on a LUN of its own, whose owner holds another disk.
#[test]
#[ignore = "slow"]
fn claimed_log_on_a_free_disk_needs_that_disk_named() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log(OLD);
    stop(lead(&world, 1, &["--log=disk", OLD]).0);
    depose_owner(&world);
    let advice = "--disk 'emu:disk?nexus=n2' --accept-free-disk";
    operator.assert_refuses(&retime_line(NEW), 107, advice);
    let unnamed = retime_line(&format!("{NEW} --accept-free-disk"));
    operator.assert_refuses(&unnamed, 1, "--disk");
    assert_eq!(world.registrations(), 0);
    operator.retime(&format!("{NEW} {}", advice.replace('\'', "")));
    lead(&world, 1, &["--log=disk", NEW]);
}

#[test]
#[ignore = "slow"]
fn log_without_times_needs_the_mode_and_times_of_a_scsi2_owner() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log("");
    let old = ["--log=disk", "--mode=scsi2", OLD];
    stop(lead(&world, 1, &old).0);
    let new = "--takeover=12s --disk emu:disk?nexus=n2 --accept-free-disk";
    for partial in ["", "--from medium", "--mode scsi2"] {
        let line = retime_line(&format!("{new} {partial}"));
        operator.assert_refuses(&line, 1, "--mode (scsi2 or pr), and their present profile");
    }
    let complete = format!("{new} --mode scsi2 --from medium");
    assert_eq!(operator.retime(&complete)["progress"], "changed");
    assert_eq!(operator.retime(&complete)["progress"], "unchanged");
    for (options, advice) in [
        (&old[..], "--profile medium --mode scsi2 --node 1"),
        (&["--log=disk", OLD], "use --mode scsi2 --takeover 12s"),
    ] {
        let (code, output) = world.start(1, options, &[]).wait_for_exit();
        assert_eq!(code, Some(113), "{output}");
        assert!(output.contains(advice), "{output}");
    }
    lead(&world, 1, &["--log=disk", "--mode=scsi2", "--takeover=12s"]);
}

#[test]
fn log_that_admits_any_cluster_gets_only_a_given_or_confirmed_name() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log("--cluster=");
    let line = plan_line(NEW);
    operator.assert_refuses(&line, 1, "name with --cluster");
    let plan = operator.run(&format!("{line} --cluster alpha"));
    assert!(plan.contains("new name    \"alpha\""), "{plan}");
    stop(lead(&world, 1, &["--log=disk", OLD]).0);
    let (plan, code) = operator.document(&line);
    assert_eq!((code, &plan["cluster"]), (0, &json!("qctl")));
    assert_eq!(plan["names_log"], true);
}

#[test]
#[ignore = "slow"]
fn paused_owner_that_has_the_log_file_open_must_be_ended() {
    let world = World::new();
    let operator = Operator(&world);
    let log = format!("--log={}", world.create_log_file("qctl"));
    let (mut owner, _) = lead(&world, 1, &[&log, OLD]);
    owner.signal(Signal::SIGSTOP);
    let line = format!("log retime log --disk emu:disk?nexus=n2 --node 2 --yes {NEW}");
    operator.assert_refuses(&line, 24, "a contender still has the log log open");
    owner.signal(Signal::SIGCONT);
    owner.assert_exits_as_lost();
    assert_eq!(operator.code(&line), 0);
}

#[test]
fn arguments_that_contradict_the_log_or_the_disk_are_refused() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log(OLD);
    stop(lead(&world, 1, &["--log=disk", OLD]).0);
    let line = |options| plan_line(&format!("{NEW} {options}"));
    operator.assert_refuses(&line("--from fast"), 1, "the log has the profile medium");
    operator.assert_refuses(&line("--mode scsi2"), 1, "used persistent reservations");
    assert_eq!(operator.code(&line("--from medium")), 0);

    let on = |disk| format!("log retime emu:{disk} --node 1 --dry-run {NEW}");
    operator.assert_refuses(
        &on("disk?nexus=n2"),
        1,
        "node 1 holds the disk from another",
    );
    assert_eq!(operator.code(&on("disk?nexus=n1")), 0);
    operator.assert_refuses(&on("typo?nexus=n1"), 105, "next: use the name that");
    assert!(!world.file("typo").exists());
}

/// The image is a disk on which the example `leader` of 0.1.5 was killed after 103 commits, with
/// the default times. The release wrote it, so it must never be regenerated.
#[test]
fn election_that_0_1_5_stored_continues_under_new_times() {
    let example = Path::new(env!("CARGO_BIN_EXE_qctl")).with_file_name("examples/leader");
    if !example.exists() {
        return test_support::skip("the example is not built; `cargo test --workspace` builds it");
    }
    retry_if_late(|| continue_released_election(&example));
}

fn continue_released_election(example: &Path) {
    let world = World::new();
    let image = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/arbitrate/0.1.5-election.gz");
    let file = File::create(world.file("disk")).unwrap();
    let mut unpack = Command::new("zcat");
    let unpacked = unpack.arg(image).stdout(file.try_clone().unwrap()).status();
    assert!(unpacked.unwrap().success());
    file.sync_all().unwrap();
    let (document, code) = Operator(&world).document(&retime_line(OLD));
    // The first stage has the default times, which an overloaded machine may miss.
    if code == 106 {
        record_lateness(&json!({"event": "stopped", "reason": "self-stop"}));
    }
    assert_eq!(code, 0, "{document:#}");

    let leader = |profile: &str| {
        let mut command = Command::new(example);
        command
            .args([&world.disk(2), "2", profile])
            .env("QCTL_HOST_FILES", world.directory())
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        command
    };
    let refusal = String::from_utf8(leader("default").output().unwrap().stderr).unwrap();
    let difference = "the log has the profile medium, but this node has the profile default";
    assert!(refusal.contains(difference), "{refusal}");
    assert!(refusal.contains("qctl log retime"), "{refusal}");
    let running = RunningProcess::spawn(leader("medium"));
    let first = running.lines.recv_timeout(WAIT_TIMEOUT).unwrap();
    let term = first.strip_prefix("104 in term ").expect(&first);
    assert!(term.parse::<u64>().unwrap() > 3, "{first}");
}
