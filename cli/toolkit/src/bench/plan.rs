//! The plan of a benchmark with contenders: what it changes, and why a disk is refused.

use super::Contended;
use super::peer::Peer;
use super::test_disk::TestDisk;
use crate::common::exit::Failure;
use crate::common::output::SlowNotice;
use crate::disk::change::{Change, Step};
use crate::disk::condition::{Admission, Condition};
use crate::disk::guard;
use crate::disk::plan::Plan;
use crate::disk::session::Session;
use quorum_host::in_use::describe_claimant;
use quorum_protocol::arbitration::Mode;
use scsi::disk::Disk;
use scsi::linux::{Roots, claimable_nodes};
use scsi::reservation::Verb;
use std::path::Path;

/// How many times to check whether a block device is claimed, because udev claims it briefly.
const CLAIM_CHECKS: u32 = 10;

/// Builds the plan from the disk's current state. Sends only reads.
pub(super) fn build(
    args: &Contended,
    site: &TestDisk,
    session: &mut Session,
) -> Result<Plan, Failure> {
    let condition = Condition::with_admission(session, 0);
    let mut refused = refusals(session, &condition, args.mode());
    for node in (2..=args.contenders).filter(|node| site.name_of(*node) != site.name()) {
        let other = site.inspect(site.name_of(node))?;
        if other.disk.identity.wwid != site.identity.wwid {
            let (other, first) = (other.name(), site.name());
            refused.push(format!("{other} is not the same disk as {first}"));
        }
        refused.extend(uses_on_this_host(&other.disk));
    }
    let mut remarks = describe_changes(args, site)?;
    if let Some(remote) = &site.remote {
        let (host, disk) = (&remote.host.name, &remote.host.disk);
        refused.extend(
            remote
                .refusals
                .iter()
                .map(|why| format!("on {host}: {why}")),
        );
        remarks.push(format!(
            "one contender runs here and one on {host}, where the disk is {disk}"
        ));
    }
    let change = Change {
        name: "BENCH",
        steps: vec![Step {
            path: 0,
            verb: Verb::LUN_RESET,
        }],
        expectation: Box::new(|_| Ok(())),
        spc2: true,
        remarks,
    };
    let losses = vec![
        "every host's queued commands on this disk are aborted repeatedly".to_owned(),
        "no other host can use the disk during the benchmark".to_owned(),
    ];
    Ok(Plan::new(session, &condition, &change, losses, refused))
}

/// Returns the reasons why this host must not run a benchmark on the disk.
pub fn refusals(session: &Session, condition: &Condition, mode: Mode) -> Vec<String> {
    let mut refusals = uses_on_this_host(&session.disk);
    if condition.admission == Some(Admission::ShutOut) {
        refusals.push("another nexus has an SPC-2 reservation on it".to_owned());
    }
    match condition.reading() {
        Some(reading) => {
            let state = &reading.state;
            if state.reservation.is_some() || !state.registrations.is_empty() {
                let why = "the disk has registered keys or a reservation (see `qctl disk show`)";
                refusals.push(why.to_owned());
            }
        }
        None if mode == Mode::Persistent => {
            refusals.push("its persistent reservations cannot be read".to_owned());
        }
        None => {}
    }
    refusals
}

/// Includes mounts in containers. A contender refuses those too, but by then another contender may
/// have taken the disk.
fn uses_on_this_host(disk: &Disk) -> Vec<String> {
    let visible = guard::in_use_refusals(disk);
    if !visible.is_empty() {
        return visible;
    }
    let _notice = SlowNotice::new(format!("waiting for the block devices of {}", disk.name));
    let names = disk.paths.iter().map(|path| &path.name);
    names
        .chain(&disk.attached)
        .flat_map(|name| claimable_nodes(name, &Roots::default()))
        .filter_map(|node| describe_claimant(Path::new(&node), CLAIM_CHECKS).ok()?)
        .collect()
}

fn describe_changes(args: &Contended, site: &TestDisk) -> Result<Vec<String>, Failure> {
    let log = args.log.as_deref().or_else(|| site.log());
    let writes = match log {
        None => "nothing is written to the medium".to_owned(),
        Some("disk") => "each owner writes a new epoch to the log on the disk".to_owned(),
        Some(path) => format!("each owner writes a new epoch to the log in {path}"),
    };
    let is_persistent = args.mode() == Mode::Persistent;
    let commands = if is_persistent {
        "register, reserve, preempt"
    } else {
        "reserve"
    };
    let mut remarks = vec![format!(
        "{} contenders repeatedly {commands}, reset the LUN and release; {writes}, and no keys or \
         reservations remain afterwards",
        args.contenders
    )];
    let mut add = |applies: bool, remark: &str| remarks.extend(applies.then(|| remark.to_owned()));
    add(
        log.is_some(),
        "an owner that stops cleanly also writes a hand-over mark to the log",
    );
    add(
        is_persistent,
        "APTPL is switched on if the disk supports it, and may stay on",
    );
    add(
        site.host_files_dir(1).is_none(),
        "each host keeps the lock and serial number files of `qctl arbitrate`",
    );
    add(
        args.peer.contains(&Peer::FenceScsi),
        "if fence_scsi runs, it registers and preempts two more keys, and has temporary files in \
         /var/run/cluster",
    );
    Ok(remarks)
}
