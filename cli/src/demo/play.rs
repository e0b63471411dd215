//! The steps of the demo.
//!
//! ```text
//!   1  three nodes contend    ─► one owns the disk; an unregistered nexus cannot write
//!   2  SIGKILL to the owner   ─► another takes over; the dead node's late write is refused
//!   3  SIGTERM to the second  ─► it parks in the log on the disk, and a third takes over
//!   4  SIGSTOP to the third,  ─► a fourth term begins; the resumed node notices, and steps
//!      then SIGCONT              down without having written anything
//!   5  SIGTERM to all         ─► the disk is parked; its log has an epoch for each owner
//! ```
//!
//! A node that has exited is restarted as a new process, so that two nodes are always waiting.

use super::played::{CLUSTER, LAST_WORDS, NODES, Played};
use super::stage::{Cut, Stage};
use super::told::What;
use crate::Context;
use crate::contest::Contest;
use crate::contest::folder::Folder;
use crate::contest::served::Served;
use crate::exit::{Exit, Failure};
use nix::sys::signal::Signal;
use quorum_core::times::Profile;
use std::time::Duration;

/// How long each owner is observed.
const ACT: Duration = Duration::from_millis(1200);

/// Runs all steps. A failed step is recorded for the verdict.
pub(super) fn play(profile: Profile, context: &mut Context) -> Result<Played, Failure> {
    // Set the signal mask before starting any thread or process, so that they all inherit it.
    let contest = Contest::new();
    let folder = Folder::new("demo")?;
    let target = Served::with_log(folder.path(), CLUSTER)?;
    let mut stage = Stage::new(context, contest, &folder, &target, profile);
    let acts = acts(&mut stage, profile);
    stage.print_all()?;
    match acts {
        Ok(()) => {}
        Err(Cut::Failed(why)) => stage.played.cut_short = Some(why),
        Err(Cut::Output(failure)) => return Err(failure),
        Err(Cut::Interrupted) => {
            return Err(Failure::new(
                Exit::Command(130),
                "interrupted",
                "qctl demo   (takes about fifteen seconds)",
            ));
        }
    }
    Ok(stage.into_played())
}

fn acts(stage: &mut Stage<'_>, profile: Profile) -> Result<(), Cut> {
    stage.tell(What::Began {
        url: stage.url().to_owned(),
        nodes: usize::from(NODES),
        profile: profile.name().to_owned(),
    })?;
    let first = contend(stage)?;
    let second = kill(stage, first)?;
    let third = park(stage, second)?;
    let fourth = pause(stage, third)?;
    end(stage, fourth)
}

fn contend(stage: &mut Stage<'_>) -> Result<u8, Cut> {
    stage.act("Three nodes contend for the disk, each over an iSCSI session of its own.")?;
    for node in 1..=NODES {
        stage.start(node)?;
    }
    let owner = stage.until_owner()?;
    stage.played.writes.stranger = Some(stage.write_as_stranger("written by a stranger")?);
    stage.watch(ACT)?;
    Ok(owner)
}

fn kill(stage: &mut Stage<'_>, owner: u8) -> Result<u8, Cut> {
    stage.act(&format!(
        "Node {owner} owns the disk, and is killed: the others must find out by themselves."
    ))?;
    let killed = stage.kill(owner)?;
    stage.played.killed = Some(killed);
    let mut nexus = stage.nexus_of_the_dead(owner)?;
    stage.played.writes.last_words = Some(stage.write(&mut nexus, owner, LAST_WORDS)?);
    let next = stage.until_owner()?;
    stage.tell_takeover(next, killed)?;
    stage.played.writes.dead = Some(stage.write(&mut nexus, owner, "written by the dead")?);
    drop(nexus);
    stage.start(owner)?;
    stage.watch(ACT)?;
    Ok(next)
}

fn park(stage: &mut Stage<'_>, owner: u8) -> Result<u8, Cut> {
    stage.act(&format!(
        "Node {owner} is asked to stop: it parks, and whoever reads that takes the disk without a wait."
    ))?;
    stage.stop(owner)?;
    let next = stage.until_owner()?;
    stage.start(owner)?;
    stage.watch(ACT)?;
    Ok(next)
}

fn pause(stage: &mut Stage<'_>, owner: u8) -> Result<u8, Cut> {
    stage.act(&format!(
        "Node {owner} owns the disk, and is paused as a whole; it does not know."
    ))?;
    let paused = stage.signal(owner, Signal::SIGSTOP)?;
    stage.played.paused = Some(paused);
    let next = stage.until_owner()?;
    stage.tell_takeover(next, paused)?;
    let continued = stage.signal(owner, Signal::SIGCONT)?;
    let code = stage.until_ended(owner)?;
    stage.played.continued = Some((continued.at_ns, code));
    let mut nexus = stage.nexus_of_the_dead(owner)?;
    stage.played.writes.paused = Some(stage.write(&mut nexus, owner, "written by the deposed")?);
    stage.watch(ACT / 2)?;
    Ok(next)
}

/// Stops the waiting nodes before the owner, so that none of them takes the disk.
fn end(stage: &mut Stage<'_>, owner: u8) -> Result<(), Cut> {
    stage.act("Everybody is asked to stop.")?;
    for node in stage.players() {
        if node != owner {
            stage.stop(node)?;
        }
    }
    stage.stop(owner)?;
    stage.watch(super::stage::REORDER)?;
    let mut stranger = stage.stranger()?;
    stage.played.writes.reads = Some(stranger.read()?);
    stage.played.left = Some(stranger.state()?);
    stage.played.log = Some(stranger.log()?);
    Ok(())
}
