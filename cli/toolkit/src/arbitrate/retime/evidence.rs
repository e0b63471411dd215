//! Compares the arguments with what the log and the disk show. A change cannot be undone, so a
//! default or an argument that they do not support is refused.

use super::survey::Subject;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::disk::holder_times::has_tag;
use crate::log::taking::Taking;
use qlog::{Epoch, Root};
use quorum_protocol::arbitration::retime::{Goal, Survey};
use quorum_protocol::arbitration::{KeyParts, Mode, NodeNumber};
use quorum_protocol::times::{Profile, Times, describe_label};
use scsi::disk::Disk;
use scsi::procedures::own::may_cover;
use scsi::reservation::{NexusId, PersistentState, Registration};
use scsi::wire::transport_id::TransportId;

/// Refuses to guess the protocol or the times of an owner that has left no key.
pub(super) fn check_mode(args: &Taking, subject: &Subject) -> Result<(), Failure> {
    let root = &subject.root;
    if !is_claimed(root) || subject.is_election() {
        return Ok(());
    }
    let (has_key, has_times) = (root.owner.key != 0, !root.cluster.times.is_empty());
    if has_key && args.mode == Some(Mode::Spc2) {
        return Err(Failure::usage(
            "the log's last owner has used persistent reservations, not SCSI-2",
            "omit --mode",
        ));
    }
    if has_key || (args.mode.is_some() && (has_times || args.from.is_some())) {
        return Ok(());
    }
    let mut next = "pass the contenders' --mode (scsi2 or pr)".to_owned();
    if !has_times {
        next += ", and their present profile or takeover time with --from";
    }
    let message = "the log's last owner has left no key, so it has probably used SCSI-2";
    Err(Failure::usage(message, next))
}

/// Refuses to give a log the default name unless its last owner has used that name.
pub(super) fn check_name(
    args: &Taking,
    subject: &Subject,
    goal: &Goal,
    survey: &Survey,
) -> Result<(), Failure> {
    let profiles = Profile::ALL.map(|profile| profile.times(goal.mode));
    let mut candidates = profiles.iter().chain(&goal.old_times);
    let is_confirmed = (survey.claimed_by)
        .is_some_and(|key| candidates.any(|times| has_tag(key, &goal.name, times)));
    if !subject.root.cluster.name.is_empty() || args.cluster.is_some() || is_confirmed {
        return Ok(());
    }
    Err(Failure::usage(
        "the log admits any cluster, so it does not show the name of its contenders",
        format!(
            "pass the contenders' name with --cluster, or --cluster {} if they run without that \
             option",
            goal.name
        ),
    ))
}

/// Refuses times from `--from` that contradict the log, unless a key on the disk has them.
pub(super) fn check_old_times(
    given: &Times,
    logs_times: Option<Times>,
    goal: &Goal,
    survey: &Survey,
) -> Result<(), Failure> {
    let fits = |key| has_tag(key, &goal.name, given);
    let describe = |times: &Times| describe_label(&times.to_bytes(), goal.mode);
    if survey.state.registrations.iter().any(|one| fits(one.key)) {
        return Ok(());
    }
    let found = match logs_times {
        // A log that has the new times may have got them from an earlier run of the same command.
        Some(times) if times != *given && times != goal.times => {
            format!("the log has {}", describe(&times))
        }
        None if survey.claimed_by.is_some_and(|key| !fits(key)) => {
            "the log's last owner had other times or another cluster name".to_owned()
        }
        Some(_) | None => return Ok(()),
    };
    Err(Failure::usage(
        format!("--from names {}, but {found}", describe(given)),
        "check that this is the right log; then correct or omit --from",
    ))
}

/// Refuses a disk that the log's owners may never have used. A disk with keys needs no such check,
/// because the plan refuses keys that are not the contenders'.
pub(super) fn check_disk(args: &Taking, subject: &Subject, survey: &Survey) -> Result<(), Failure> {
    let is_elections_own = subject.is_election() && args.disk.is_none();
    let has_keys = !survey.state.registrations.is_empty();
    if !is_claimed(&subject.root) || has_keys || is_elections_own || args.accept_free_disk {
        return Ok(());
    }
    let name = &subject.disk.name;
    Err(Failure::new(
        Exit::Unsafe,
        format!(
            "the log has had an owner, but {name} shows no key of its contenders, so they may be \
             running on another disk"
        ),
        format!(
            "pass --disk with the disk that they arbitrate. If it is this one, and it was freed or \
             they use SCSI-2, pass: --disk {} --accept-free-disk",
            quoted(name)
        ),
    ))
}

/// Refuses the number of another host. This host's contender could not replace a key with it.
pub(super) fn check_node(subject: &Subject, goal: &Goal) -> Result<(), Failure> {
    if subject.remote_holder != Some(goal.node) {
        return Ok(());
    }
    let node = goal.node.0;
    Err(Failure::usage(
        format!("node {node} holds the disk from another host"),
        format!(
            "pass --node with the number of this host's contender, or run the command on the host \
             of node {node}"
        ),
    ))
}

/// Returns the node that holds the disk, if none of its registrations can be this host's.
pub(super) fn remote_holder(disk: &Disk, state: &PersistentState) -> Option<NodeNumber> {
    let key = state.reservation?.key?;
    let may_be_local = |entry: &Registration| {
        let mut entry = entry.clone();
        // A contender has another iSCSI session than the survey.
        if let Some(NexusId::Scsi {
            initiator: TransportId::Iscsi { isid, .. },
            ..
        }) = &mut entry.nexus
        {
            *isid = None;
        }
        disk.paths.iter().any(|path| may_cover(path, &entry))
    };
    let mut entries = state.registrations.iter().filter(|one| one.key == key);
    (!entries.any(may_be_local)).then_some(KeyParts::attribute(key)?.node)
}

fn is_claimed(root: &Root) -> bool {
    root.epoch > Epoch(0)
}
