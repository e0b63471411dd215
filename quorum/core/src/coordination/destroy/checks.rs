//! The conditions for each step of destroying a cluster, and their errors.

use super::Reply;
use crate::coordination::{Facts, Failure, Replies};
use quorum_advice::{Step, advice};

/// The exit code of a change that has taken effect only in part.
const PARTIAL_SUCCESS: u8 = 36;

/// Checks that the cluster is able to stop its groups and release its disk.
pub(super) fn check_can_stop(facts: &Facts) -> Result<(), Failure> {
    if facts.has_left {
        return Err(Failure::has_left(&facts.cluster));
    }
    if !facts.has_owner || facts.without_disk {
        let name = &facts.name;
        let what = format!("{name} cannot reach an owner to release the quorum disk");
        return Err(Failure::refused(what, Step::status()));
    }
    if facts.is_held {
        return Err(Failure::refused(
            "the cluster is held",
            Step::unhold_cluster(),
        ));
    }
    if let Some(group) = &facts.held_group {
        let what = format!("{group} is held, so the cluster will not stop it");
        return Err(Failure::refused(what, Step::unhold_group(group)));
    }
    Ok(())
}

/// Checks that the cluster is stopped and that no group runs on this node.
pub(super) fn check_has_stopped(facts: &Facts) -> Result<(), Failure> {
    if !facts.is_stopped {
        return Err(Failure::refused(
            "the cluster is not stopped",
            Step::stop_cluster(),
        ));
    }
    if let Some(group) = &facts.running_group {
        let what = format!("{group} has not stopped on {}", facts.name);
        return Err(Failure::refused(what, Step::why(group)));
    }
    Ok(())
}

/// Checks that every node is online, because an offline node would restart the groups when it
/// returns.
pub(super) fn check_all_online(facts: &Facts) -> Result<(), Failure> {
    let mut others = facts.nodes.iter().filter(|(_, node)| **node != facts.me);
    let Some((name, _)) = others.find(|(_, node)| !facts.members.contains(node)) else {
        return Ok(());
    };
    Err(Failure::refused(
        format!("{name} is not online, and would restart the cluster when it returns"),
        advice!(
            "start {name}, or run {} on it. If it is gone for good: {}",
            Step::start_cluster(),
            Step::evict_node_confirmed(name)
        ),
    ))
}

/// Checks the replies to `MayEnd`.
pub(super) fn check_all_consent(replies: &Replies<Reply>) -> Result<(), Failure> {
    let refuse = |what: String| Err(Failure::refused(what, Step::check_cluster()));
    for (node, reply) in &replies.answers {
        match reply {
            Reply::Empty => {}
            Reply::Objection(objection) => return Err(objection.clone()),
            Reply::Ended { .. } | Reply::Invalid => {
                return refuse(format!(
                    "{node} sent an unexpected reply; it may run another version of qctl"
                ));
            }
        }
    }
    replies.unresponsive.first().map_or(Ok(()), |node| {
        refuse(format!(
            "{node} did not reply in time; it may be overloaded or unreachable, or run an older \
             version of qctl"
        ))
    })
}

/// Returns the error for a client whose time ends while the coordinator releases its disks.
pub(super) fn unfinished(facts: &Facts) -> Failure {
    Failure::new(
        PARTIAL_SUCCESS,
        format!(
            "the cluster is being destroyed, but {} has not finished its teardown yet",
            facts.name
        ),
        advice!("in a minute, on each node: {}", Step::status()),
    )
}

/// Checks the replies to `End`.
pub(super) fn check_all_ended(facts: &Facts, replies: &Replies<Reply>) -> Result<(), Failure> {
    let first_with = |is_match: fn(&Reply) -> bool| {
        let mut answers = replies.answers.iter();
        answers.find_map(|(node, reply)| is_match(reply).then_some(node))
    };
    let not_ended = first_with(|reply| !matches!(reply, Reply::Ended { .. }));
    if let Some(node) = replies.unresponsive.first().or(not_ended) {
        return Err(Failure::new(
            PARTIAL_SUCCESS,
            format!(
                "the cluster was destroyed on this node, but {node} has not confirmed its own teardown"
            ),
            advice!(
                "on {node}: {}. If it still belongs to the cluster, evict the other nodes there, \
                 then: {}",
                Step::status(),
                Step::destroy_cluster_confirmed()
            ),
        ));
    }
    if let Some(node) = first_with(|reply| *reply == Reply::Ended { is_clean: false }) {
        return Err(Failure::new(
            PARTIAL_SUCCESS,
            format!(
                "the cluster was destroyed, but a key of {node} may still be registered on the quorum disk"
            ),
            advice!(
                "{}   (to remove keys: {})",
                Step::show_disk(&facts.disk),
                Step::clear_keys_help()
            ),
        ));
    }
    Ok(())
}
