//! Approves the user's disk for the temporary cluster, and makes it blank again.
//!
//! Invariants:
//! * Every byte that the cluster can write has been read as zero, so erasing restores the disk.
//! * A disk is erased only if its log and all its keys belong to the temporary cluster.

use super::{Args, MODE, NODE_COUNT, fail_if_interrupted};
use qctl_toolkit::bench::leftovers::Leftovers;
use qctl_toolkit::bench::plan::refusals;
use qctl_toolkit::bench::speed;
use qctl_toolkit::bench::test_disk::TestDisk;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::interrupt::Interrupts;
use qctl_toolkit::common::words::quoted;
use qctl_toolkit::disk::admission::{Depth, Requirements};
use qctl_toolkit::disk::change::{Change, Step};
use qctl_toolkit::disk::condition::Condition;
use qctl_toolkit::disk::plan::Plan;
use qctl_toolkit::disk::session::Session;
use qlog::Storage;
use quorum_arbiter::host::partition_tool;
use quorum_arbiter::lun::Lun;
use quorum_core::arbitration::{KeyParts, log_name_with_id};
use quorum_core::database::limits::{LARGE_DISK_BYTES, LARGE_LOG_BYTES, STANDARD_LOG_BYTES};
use quorum_core::ids::ClusterTag;
use quorum_core::times::Profile;
use quorum_host::process::children::{self, TOOL_TIMEOUT};
use quorum_net::seat::Seat;
use scsi::disk::AccessMethod;
use scsi::procedures::fence::reset_unit;
use scsi::reservation::Verb;
use std::error::Error;
use std::io;
use std::process::Command;
use std::time::Duration;

/// Timeout for each command.
const TIMEOUT: Duration = Duration::from_secs(10);
const CHUNK_BYTES: usize = 1 << 20;
/// The space at each end of the disk that partitioning may write, in addition to the log.
const MARGIN_BYTES: u64 = 4 << 20;

fn open(name: &str, context: &Context) -> Result<Session, Failure> {
    Session::open(&Session::disk_arg(name.to_owned(), TIMEOUT), context)
}

/// Checks the disk and the user's consent. Returns `false` after a dry run.
pub(super) fn approve(
    args: &Args,
    disk: &TestDisk,
    interrupts: &Interrupts,
    context: &mut Context,
) -> Result<bool, Failure> {
    let mut refusals = inspect_names(disk, context)?;
    let mut session = open(disk.name(), context)?;
    let is_dry_run = args.consent.dry_run;
    speed::check(&mut session, args.profile.0, MODE, is_dry_run, context)?;
    let condition = Condition::with_admission(&mut session, 0);
    let mut remedy = None;
    if refusals.is_empty() {
        let found = find_data(&mut session, interrupts, context);
        context.output.progress("");
        if let Some(at) = found? {
            refusals.push(format!("the disk is not blank: it has data at byte {at}"));
            remedy = Some(
                "specify a blank disk, or fill this one with zeros if its data is not needed"
                    .to_owned(),
            );
        }
    }
    let change = Change {
        name: "BENCH",
        steps: vec![Step {
            path: 0,
            verb: Verb::LUN_RESET,
        }],
        expectation: Box::new(|_| Ok(())),
        spc2: true,
        remarks: vec![
            format!("{NODE_COUNT} nodes repeatedly register, reserve, preempt and reset the LUN"),
            format!(
                "a quorum log and, if there is room, a partition table are written within the first {} MiB and the last {} MiB",
                (LARGE_LOG_BYTES + MARGIN_BYTES) >> 20,
                MARGIN_BYTES >> 20
            ),
            "afterwards both are overwritten with zeros, and no keys or reservations remain"
                .to_owned(),
        ],
    };
    let losses = vec![
        "every host's queued commands on this disk are aborted repeatedly".to_owned(),
        "no other host can use the disk during the benchmark".to_owned(),
    ];
    let plan = Plan::new(&session, &condition, &change, losses, refusals).with_remedy(remedy);
    if !args.consent.confirm(&session, context, plan)? {
        return Ok(false);
    }
    drop(session);
    let requirements = Requirements {
        mode: MODE,
        accept_no_aptpl: args.accept_no_aptpl,
        accept_no_barrier: false,
        holds_log: true,
    };
    requirements.admit(open(disk.name(), context)?.opened.disk, Depth::RegisterKey)?;
    Ok(true)
}

/// Checks that the nodes' names lead to one disk, through different nexuses. Returns the
/// signs that the disk is in use.
fn inspect_names(disk: &TestDisk, context: &Context) -> Result<Vec<String>, Failure> {
    let next = "specify the same disk three times, each through a different nexus, or use one iscsi:// URL";
    let mut used = Vec::new();
    for name in (1..=NODE_COUNT).map(|node| disk.name_of(node)) {
        let mut session = open(name, context)?;
        let condition = Condition::with_admission(&mut session, 0);
        let found = refusals(&session, &condition, MODE);
        if !found.is_empty() {
            return Ok(found);
        }
        let opened = session.opened.disk;
        if opened.identity.wwid != disk.identity.wwid {
            return Err(Failure::usage(
                format!("{} and {name} are different disks", disk.name()),
                next,
            ));
        }
        // Over iSCSI, each node gets a nexus from its own initiator name.
        for path in opened
            .paths
            .iter()
            .filter(|path| path.way != AccessMethod::Iscsi)
        {
            if used.contains(&path.name) {
                return Err(Failure::usage(
                    format!("two nodes would share the path {}", path.name),
                    next,
                ));
            }
            used.push(path.name.clone());
        }
    }
    Ok(Vec::new())
}

/// Returns the offsets of the chunks that a cluster can write on a disk of this size.
fn writable_chunks(size: u64) -> impl Iterator<Item = u64> {
    let log = if size < LARGE_DISK_BYTES {
        STANDARD_LOG_BYTES
    } else {
        LARGE_LOG_BYTES
    };
    let head = size.min(log + MARGIN_BYTES);
    let tail = size.saturating_sub(MARGIN_BYTES).max(head);
    (0..head)
        .step_by(CHUNK_BYTES)
        .chain((tail..size).step_by(CHUNK_BYTES))
}

/// Reads a chunk, and returns it unless it is all zeros.
fn read_unless_blank(storage: &dyn Storage, at: u64) -> io::Result<Option<Vec<u8>>> {
    let rest = usize::try_from(storage.region_bytes() - at).unwrap_or(usize::MAX);
    let zeros = vec![0; rest.min(CHUNK_BYTES)];
    let mut chunk = zeros.clone();
    storage.read_at(at, &mut chunk)?;
    Ok((chunk != zeros).then_some(chunk))
}

/// Returns the offset of the first data that the cluster could overwrite.
fn find_data(
    session: &mut Session,
    interrupts: &Interrupts,
    context: &mut Context,
) -> Result<Option<u64>, Failure> {
    let name = session.name().to_owned();
    let failed = |why: io::Error| {
        let next = format!("qctl disk check {}", quoted(&name));
        Failure::new(Exit::Transport, format!("cannot read {name}: {why}"), next)
    };
    let lun = Lun::on_disk(&mut session.disk, TIMEOUT).map_err(failed)?;
    let reader = lun.reader();
    for (done, at) in writable_chunks(reader.region_bytes()).enumerate() {
        fail_if_interrupted(interrupts)?;
        context
            .output
            .progress(&format!("checking that the disk is blank: {done} MiB"));
        if let Some(chunk) = read_unless_blank(&reader, at).map_err(failed)? {
            return Ok(Some(
                at + chunk.iter().take_while(|byte| **byte == 0).count() as u64,
            ));
        }
    }
    Ok(None)
}

/// Removes the keys and the data of the cluster of `seat`, whose nodes must be dead.
pub(super) fn erase(name: &str, seat: &Seat, context: &mut Context) -> Result<(), Failure> {
    context.output.progress("releasing the disk");
    // Each step opens the disk anew, because the reset in the first invalidates its `Lun`.
    let erased = release(name, seat, context).and_then(|()| write_zeros(name, context));
    erased.map_err(|why| {
        Failure::new(
            Exit::Unknown,
            format!("the temporary cluster was not erased from {name}: {why}"),
            format!(
                "qctl disk show {0}; if nothing else uses the disk, run `qctl disk pr clear {0} \
                 --unregistered` and fill it with zeros",
                quoted(name)
            ),
        )
    })
}

fn release(name: &str, seat: &Seat, context: &Context) -> Result<(), Box<dyn Error>> {
    let mut session = open(name, context).map_err(|failure| failure.message)?;
    session.start_with_working_path();
    let lun = Lun::on_disk(&mut session.disk, TIMEOUT)?;
    let log = match seat.log_bytes {
        Some((from, to)) => lun.part(from..to)?.reader(),
        None => lun.reader(),
    };
    let id = u128::from_str_radix(&seat.cluster, 16)?;
    if qlog::peek(&log)?.cluster.name != log_name_with_id(&seat.name, id) {
        return Err("it now has the log of another cluster".into());
    }
    let profile = Profile::from_name(&seat.profile).ok_or("its profile is unknown")?;
    clear_keys(
        &mut session,
        ClusterTag::with_id(&seat.name, id, &profile.times(MODE)),
    )?;
    Ok(())
}

fn write_zeros(name: &str, context: &mut Context) -> Result<(), Box<dyn Error>> {
    let mut session = open(name, context).map_err(|failure| failure.message)?;
    let lun = Lun::on_disk(&mut session.disk, TIMEOUT)?;
    let storage = lun.unfenced();
    for (done, at) in writable_chunks(storage.region_bytes()).enumerate() {
        context
            .output
            .progress(&format!("erasing the temporary cluster: {done} MiB"));
        if let Some(chunk) = read_unless_blank(&storage, at)? {
            storage.write_at(at, &vec![0; chunk.len()])?;
        }
    }
    storage.flush()?;
    if name.starts_with("/dev/")
        && let Some(tool) = partition_tool::for_disk(name.as_ref())
    {
        // Creating the cluster has announced its partitions to the kernel.
        let _best_effort = children::run(Command::new(tool).args(["-d", name]), TOOL_TIMEOUT);
    }
    Ok(())
}

/// Removes the reservation and all keys, provided that they are those of `cluster`.
fn clear_keys(session: &mut Session, cluster: ClusterTag) -> Result<(), String> {
    let state = session.read().map_err(|error| error.to_string())?.state;
    for entry in &state.registrations {
        if KeyParts::decode(entry.key).is_none_or(|parts| parts.cluster != cluster) {
            return Err(format!(
                "another program has registered the key {}",
                entry.key
            ));
        }
    }
    Leftovers::Keys(cluster)
        .remove(session)
        .map_err(|failure| failure.message)?;
    // Abort the queued commands of the killed nodes, if the disk supports that.
    let _best_effort = reset_unit(&mut session.disk.paths, TIMEOUT);
    Ok(())
}
