//! What the nodes of a large cluster believe about each other. They learn most of it from rosters.

use super::World;
use super::initial_log::node_name;
use super::world::incarnation_of;
use quorum_core::node::Node;
use quorum_disk_sim::phases::run_recovery_phase;

/// Time that the views get to converge, in leases.
const CONVERGENCE_LEASES: u32 = 4;

const UNREACHABLE: &str = "is unreachable";
const NO_MEMBER: &str = "is no member";

impl World {
    /// Describes each peer that `node` does not see as a healthy member in its current incarnation.
    pub(super) fn peer_problems(&self, number: u8, node: &Node) -> Vec<(u8, &'static str)> {
        let lagging: Vec<_> = node.lagging(self.local_time(number)).collect();
        let problems = node.others().filter_map(|peer| {
            let other = peer.node.0;
            let incarnation = incarnation_of(other, self.hosts.get(&other)?.incarnation);
            let checks = [
                (!peer.heard, UNREACHABLE),
                (!peer.member, NO_MEMBER),
                (
                    peer.incarnation != Some(incarnation),
                    "has another incarnation",
                ),
                (!peer.has_link, "has no link"),
                (lagging.contains(&peer.node), "lags"),
            ];
            let (_, problem) = checks.into_iter().find(|(applies, _)| *applies)?;
            Some((other, problem))
        });
        problems.collect()
    }

    /// Checks that, after all faults are healed, every member comes to share the owner's view.
    pub(super) fn check_peer_views(&mut self) {
        let (limit, step) = (self.times.lease * CONVERGENCE_LEASES, self.times.heartbeat);
        let agree = |world: &Self| world.differing_view().is_none().then_some(());
        if run_recovery_phase(self, limit, step, agree).is_none()
            && let Some(violation) = self.differing_view()
        {
            self.checkers.record_violation(self.now, violation);
        }
    }

    fn differing_view(&self) -> Option<String> {
        let node = |number| self.hosts.get(&number)?.node.as_ref();
        let owner = self.owner()?;
        // A node outside the membership may have an old replica, and then ignores newer members.
        let view = |number| {
            let problems = self.peer_problems(number, node(number)?).into_iter();
            let problems = problems.map(|(peer, problem)| {
                (
                    peer,
                    if problem == UNREACHABLE {
                        NO_MEMBER
                    } else {
                        problem
                    },
                )
            });
            Some(problems.collect::<Vec<_>>())
        };
        let expected = view(owner)?;
        let mut members = node(owner)?.others().filter(|peer| peer.member);
        members.find_map(|member| {
            let number = member.node.0;
            let (name, found) = (node_name(number), view(number)?);
            (found != expected).then(|| format!("{name} sees {found:?}, the owner {expected:?}"))
        })
    }
}
