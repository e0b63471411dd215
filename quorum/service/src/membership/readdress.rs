//! Changes this machine's name or addresses.
//!
//! ```text
//!   node set b address=…      ──► database ──► seat ──► service restart
//!   cluster start --address … ──► seat ──► service restart ──► announcement ──► database
//! ```
//!
//! An isolated node changes nothing. Its own entry in the local replica may be stale. If the node
//! is a clone, the entry may describe the original machine.

use crate::base::client::Ask;
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::throttle::ReportThrottle;
use crate::base::{Context, event_text};
use quorum_api::admin::Problem;
use quorum_api::requests::{Reseat, SetNode, Taken};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::{Verb, code};
use quorum_core::database::Value;
use quorum_core::membership::Role;
use quorum_core::views::Node;
use quorum_net::seat::Seat;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

/// Delay before the first step. A restart must not cut off the node's report that it has applied
/// the change.
const FIRST_STEP_DELAY: Duration = Duration::from_millis(500);

/// Interval between further steps, or attempts at one.
const STEP_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the requested change, in a form that earlier versions understand whenever possible.
pub(crate) fn set_node_verb(request: SetNode) -> Result<Verb, Problem> {
    let addresses: Vec<String> = request.addresses.iter().map(ToString::to_string).collect();
    match request.name {
        Some(name) => Ok(Verb::RenameNode {
            node: request.node,
            name,
            addresses,
        }),
        None if addresses.is_empty() => {
            let next = "qctl node set b address=10.0.0.7, or name=c";
            Err(Problem::new(code::USAGE, "no settings specified", next))
        }
        None => Ok(set_addresses(&request.node, addresses)),
    }
}

/// Fails if another node has one of the requested addresses.
pub(crate) fn refuse_taken_address<'a>(
    nodes: impl Iterator<Item = &'a Node>,
    request: &SetNode,
) -> Result<(), Problem> {
    for other in nodes.filter(|one| one.name != request.node && !one.evicted) {
        let mut theirs = other.addresses.iter().filter_map(|text| text.parse().ok());
        if let Some(taken) = theirs.find(|one: &SocketAddr| request.addresses.contains(one)) {
            let name = &other.name;
            let what = format!("{taken} is an address of the node {name}");
            let next = format!("choose another address, or first change that of {name}");
            return Err(Problem::new(code::REFUSED, what, next));
        }
    }
    Ok(())
}

fn set_addresses(node: &str, addresses: Vec<String>) -> Verb {
    let key = format!("nodes/{node}/addresses");
    Verb::SetConfig {
        entries: vec![(key, Value::from(addresses))],
    }
}

/// The next step in reconciling this machine's membership record with the database.
enum Step {
    /// Announce these listen addresses to the other nodes.
    Announce(Vec<String>),
    /// The database has the announced addresses.
    Announced,
    /// Restart the service with this membership record.
    Follow(Box<Seat>),
}

/// Returns the next step that reconciles this machine's membership record with its node entry in
/// the database.
fn next_sync_step(seat: &Seat, is_moved: bool, own: &Node) -> Option<Step> {
    let addresses = own.addresses.iter().map(|text| text.parse().ok());
    let addresses: Option<Vec<SocketAddr>> = addresses.collect();
    let listens = addresses.as_ref() == Some(&seat.listen);
    if is_moved {
        let listen = seat.listen.iter().map(ToString::to_string);
        return Some(if listens {
            Step::Announced
        } else {
            Step::Announce(listen.collect())
        });
    }
    let mut new = seat.clone();
    new.own_name.clone_from(&own.name);
    if let Some(addresses) = addresses.filter(|addresses| !addresses.is_empty()) {
        new.listen = addresses;
    }
    (new != *seat).then(|| Step::Follow(Box::new(new)))
}

/// Checks that this machine can bind its new addresses. Each address needs its port and the next
/// one.
fn can_listen(seat: &Seat, new: &Seat) -> io::Result<()> {
    for address in new.listen.iter().filter(|one| !seat.listen.contains(one)) {
        for port in [address.port(), address.port().saturating_add(1)] {
            UdpSocket::bind((address.ip(), port))
                .map_err(|why| io::Error::other(format!("{}:{port}: {why}", address.ip())))?;
        }
    }
    Ok(())
}

/// Keeps this machine's membership record consistent with its node entry in the database.
pub(crate) struct SeatSync {
    /// Whether the other nodes still have to be notified of this node's new addresses.
    must_announce: bool,
    /// When the next step is due, if one is needed.
    step_at: Option<Instant>,
    error: ReportThrottle,
}

impl SeatSync {
    pub(crate) fn new(state_dir: &Path) -> Self {
        Self {
            must_announce: Seat::has_unannounced_addresses(state_dir),
            step_at: None,
            error: ReportThrottle::default(),
        }
    }

    fn report_seat_error(&mut self, cx: &Context, why: &str) {
        if self.error.should_report(now(), why) {
            cx.journal
                .log_event(event_text::trouble_event("network", why.to_owned()));
        }
    }
}

impl Part for SeatSync {
    /// Returns whether clients are waiting for replies.
    type Uses<'a> = &'a dyn Fn() -> bool;

    fn handle(&mut self, cx: &mut Context, has_open_requests: Self::Uses<'_>, wait: &mut Wait<'_>) {
        let at = now();
        wait.on(Topics::DATABASE | Topics::STANDING);
        if !matches!(cx.node.role(at), Role::Member { .. } | Role::Owner { .. }) {
            return;
        }
        let fingerprint = cx.identity.fingerprint().to_string();
        let own = cx.node.views().node_by_identity(cx.me, &fingerprint);
        let step = own
            .filter(|own| !own.leaving && !own.evicted)
            .and_then(|own| {
                Some((
                    own.name.clone(),
                    next_sync_step(&cx.seat, self.must_announce, own)?,
                ))
            });
        let Some(step) = step else {
            self.step_at = None;
            return self.error.reset();
        };
        let step_at = self.step_at.get_or_insert(at + FIRST_STEP_DELAY);
        if !wait.is_due(step_at, STEP_INTERVAL) {
            return;
        }
        match step {
            // A request is already pending.
            (_, Step::Announce(_)) if cx.changes.has_proposals() => {}
            (name, Step::Announce(addresses)) => {
                let verb = set_addresses(&name, addresses);
                let reason = format!("the address of {name} has changed");
                cx.propose(verb, name, reason);
            }
            (_, Step::Announced) => {
                // If this fails, the step is repeated.
                let noted = Seat::set_address_changed(&cx.places.state, false);
                self.must_announce = noted.is_err();
                if let Err(why) = noted {
                    self.report_seat_error(cx, &why.to_string());
                }
            }
            // Delay the restart until the running service has replied to all pending requests.
            (_, Step::Follow(_)) if has_open_requests() || cx.changes.has_proposals() => {}
            (_, Step::Follow(seat)) => match can_listen(&cx.seat, &seat) {
                Ok(()) => {
                    cx.exit.next_seat = Some(*seat);
                    (cx.exit.restart, cx.exit.requested) = (true, true);
                }
                Err(why) => self.report_seat_error(cx, &format!(
                    "this machine cannot listen on the address that the other nodes expect: {why}. \
                     Assign that address to this machine, or run: qctl cluster start --address \
                     ANOTHER"
                )),
            },
        }
    }
}

/// Handles a request to replace this machine's membership record.
pub(crate) fn handle_reseat(cx: &mut Context, ask: Ask, reseat: Reseat) {
    if !reseat.seat.is_valid() {
        let next = "use the same version of qctl as the service";
        return ask
            .reply
            .fail(Problem::new(code::USAGE, "invalid seat", next));
    }
    if reseat.moved
        && let Err(why) = Seat::set_address_changed(&cx.places.state, true)
    {
        let next = "free up space there, then try again";
        return ask
            .reply
            .fail(Problem::new(code::REFUSED, why.to_string(), next));
    }
    cx.exit.next_seat = Some(reseat.seat);
    cx.exit.forget_cluster |= reseat.anew;
    (cx.exit.restart, cx.exit.requested) = (true, true);
    ask.reply.answer(Taken { taken: true });
}

#[cfg(test)]
mod tests {
    use super::{Seat, SetNode, Step, next_sync_step};
    use quorum_core::change::{Change, Verb};
    use quorum_core::database::Database;
    use quorum_core::ids::{Epoch, Position};
    use quorum_core::placement::Facts;
    use quorum_core::views::{Node, Views};

    fn seat(address: &str) -> Seat {
        let seat = serde_json::json!({
            "cluster": "0123456789abcdef0123456789abcdef", "name": "alpha", "node": 1, "own_name": "a", "disk": "/dev/sdb",
            "mode": "pr", "profile": "default", "listen": [address],
        });
        serde_json::from_value(seat).expect("a seat")
    }

    fn own_node(address: &str) -> Node {
        let create = Verb::CreateCluster {
            name: "alpha".into(),
            disk: "naa.1".into(),
            mode: "pr".into(),
            profile: "default".into(),
            node: "a".into(),
            fingerprint: "key of a".into(),
            addresses: vec![address.into()],
        };
        let first = Position {
            epoch: Epoch(1),
            place: 1,
        };
        let effects = Change::from(create).validate(&Database::new(), &Facts::default(), first);
        let database = Database::new().with(&effects.expect("it is possible"));
        Views::of(&database).nodes["a"].clone()
    }

    #[test]
    fn seat_follows_the_database_unless_it_was_changed_locally() {
        let (here, there) = ("10.0.0.1:3343", "10.0.0.7:3343");
        assert!(next_sync_step(&seat(here), false, &own_node(here)).is_none());
        let Some(Step::Follow(followed)) = next_sync_step(&seat(here), false, &own_node(there))
        else {
            panic!("it goes where the others look for it");
        };
        assert_eq!(*followed, seat(there));
        let changed = seat(there);
        let Some(Step::Announce(addresses)) = next_sync_step(&changed, true, &own_node(here))
        else {
            panic!("the others have to know");
        };
        assert_eq!(addresses, [there]);
        assert!(matches!(
            next_sync_step(&changed, true, &own_node(there)),
            Some(Step::Announced)
        ));
    }

    #[test]
    fn only_its_own_node_can_be_given_an_address_in_use() {
        let a = own_node("10.0.0.1:3343");
        let is_refused = |node: &str, address: &str| {
            let request = SetNode {
                node: node.into(),
                addresses: vec![address.parse().expect("invalid address")],
                ..SetNode::default()
            };
            super::refuse_taken_address(std::iter::once(&a), &request).is_err()
        };
        assert!(is_refused("b", "10.0.0.1:3343"));
        assert!(!is_refused("b", "10.0.0.1:4000"));
        assert!(!is_refused("a", "10.0.0.1:3343"));
    }

    #[test]
    fn address_only_change_uses_a_verb_that_earlier_versions_know() {
        let moved = SetNode {
            node: "b".into(),
            addresses: vec!["10.0.0.7:3343".parse().expect("invalid address")],
            ..SetNode::default()
        };
        let verb = super::set_node_verb(moved).expect("it is possible");
        assert!(matches!(verb, Verb::SetConfig { .. }), "{verb:?}");
        assert!(super::set_node_verb(SetNode::default()).is_err());
    }
}
