//! Changes this machine's name or addresses.
//!
//! ```text
//!   node set b address=…      ──► database ──► seat ──► service restart
//!   cluster start --address … ──► seat ──► service restart ──► announcement ──► database
//! ```
//!
//! An isolated node changes nothing: its replica's entry for it may be stale, or may describe the
//! machine from which it was cloned.

use super::people::{Waiting, Whom};
use super::{Seat, Service, clock, telling};
use crate::host::now;
use crate::service::admin::{Ask, Problem};
use crate::service::requests::{Reseat, SetNode, Taken};
use quorum_core::change::{Verb, code};
use quorum_core::database::Value;
use quorum_core::membership::Role;
use quorum_core::views::Node;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

/// Interval between checks of this node's name and addresses.
const LOOK: Duration = Duration::from_secs(1);

impl SetNode {
    /// Returns the requested change, in a form that earlier versions understand whenever possible.
    pub(super) fn change(self) -> Result<Verb, Problem> {
        let addresses: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        match self.name {
            Some(name) => Ok(Verb::RenameNode {
                node: self.node,
                name,
                addresses,
            }),
            None if addresses.is_empty() => {
                let next = "qctl node set b address=10.0.0.7, or name=c";
                Err(Problem::new(code::USAGE, "nothing is to be set", next))
            }
            None => Ok(tell_addresses(&self.node, addresses)),
        }
    }
}

fn tell_addresses(node: &str, addresses: Vec<String>) -> Verb {
    let key = format!("nodes/{node}/addresses");
    Verb::SetConfig {
        entries: vec![(key, Value::from(addresses))],
    }
}

/// The next step in reconciling the seat with the database.
enum Step {
    /// Announce these listen addresses to the other nodes.
    Tell(Vec<String>),
    /// The database has the announced addresses.
    Told,
    /// Restart the service with this seat.
    Follow(Box<Seat>),
}

/// Returns the next step, given this machine's seat and its entry in the database.
fn step(seat: &Seat, is_moved: bool, own: &Node) -> Option<Step> {
    let addresses = own.addresses.iter().map(|text| text.parse().ok());
    let addresses: Option<Vec<SocketAddr>> = addresses.collect();
    let listens = addresses.as_ref() == Some(&seat.listen);
    if is_moved {
        let listen = seat.listen.iter().map(ToString::to_string);
        return Some(if listens {
            Step::Told
        } else {
            Step::Tell(listen.collect())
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

impl Service {
    /// Handles a request to give this machine a new seat.
    pub(super) fn take_seat(&mut self, ask: Ask, reseat: Reseat) {
        if !reseat.seat.is_whole() {
            let next = "use the qctl of the same version as the service";
            return ask
                .reply
                .fail(Problem::new(code::USAGE, "this is no seat", next));
        }
        if reseat.moved
            && let Err(why) = Seat::note_move(&self.state, true)
        {
            let next = "make room there, and try again";
            return ask
                .reply
                .fail(Problem::new(code::REFUSED, why.to_string(), next));
        }
        self.next_seat = Some(reseat.seat);
        self.forgets |= reseat.anew;
        (self.starts_again, self.asked_to_stop) = (true, true);
        ask.reply.answer(Taken { taken: true });
    }

    /// Keeps this machine's name and addresses consistent with the database.
    pub(super) fn mind_seat(&mut self) {
        let at = now();
        if at < self.looks_at_seat {
            return;
        }
        self.looks_at_seat = at + LOOK;
        if !self.moving.is_empty() {
            self.know_peers();
        }
        if !matches!(self.node.role(at), Role::Member { .. } | Role::Owner { .. }) {
            return;
        }
        let fingerprint = self.identity.fingerprint().to_string();
        let own = self.node.views().own(self.me, &fingerprint);
        let step = own
            .filter(|own| !own.leaving && !own.evicted)
            .and_then(|own| Some((own.name.clone(), step(&self.seat, self.is_moved, own)?)));
        match step {
            None => self.seat_trouble.ends(),
            // A request is already pending.
            Some((_, Step::Tell(_))) if self.people.is_asking() => {}
            Some((name, Step::Tell(addresses))) => {
                let verb = tell_addresses(&name, addresses);
                let reason = format!("{name} has got another address");
                let request = self.request(verb, name, reason, false, None);
                let waiting = Waiting::new(Whom::Nobody, None, false);
                let ticket = self.people.take(waiting);
                self.node.ask(clock(), ticket, request);
            }
            Some((_, Step::Told)) => {
                // If this fails, the next poll retries.
                let noted = Seat::note_move(&self.state, false);
                self.is_moved = noted.is_err();
                if let Err(why) = noted {
                    self.tell_of_seat(&why.to_string());
                }
            }
            // Delay the restart until this incarnation has answered all pending requests.
            Some((_, Step::Follow(_))) if !self.people.is_empty() => {}
            Some((_, Step::Follow(seat))) => match can_listen(&self.seat, &seat) {
                Ok(()) => {
                    self.next_seat = Some(*seat);
                    (self.starts_again, self.asked_to_stop) = (true, true);
                }
                Err(why) => self.tell_of_seat(&format!(
                    "the others look for this machine where it cannot listen: {why}. Give it that address, or: qctl cluster start --address ANOTHER"
                )),
            },
        }
    }

    fn tell_of_seat(&mut self, why: &str) {
        if self.seat_trouble.is_news(now(), why) {
            self.journal
                .tell(telling::trouble("network", why.to_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Seat, SetNode, Step, step};
    use quorum_core::change::{Change, Verb};
    use quorum_core::database::Database;
    use quorum_core::ids::{Epoch, Position};
    use quorum_core::placement::Seen;
    use quorum_core::views::{Node, Views};

    fn seat(address: &str) -> Seat {
        let seat = serde_json::json!({
            "cluster": "0123456789abcdef0123456789abcdef", "name": "alpha", "node": 1, "own_name": "a", "disk": "/dev/sdb",
            "mode": "pr", "profile": "default", "listen": [address],
        });
        serde_json::from_value(seat).expect("a seat")
    }

    fn own(address: &str) -> Node {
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
        let effects = Change::from(create).judge(&Database::new(), &Seen::default(), first);
        let database = Database::new().with(&effects.expect("it is possible"));
        Views::of(&database).nodes["a"].clone()
    }

    #[test]
    fn the_machine_follows_the_database_unless_it_was_changed_itself() {
        let (here, there) = ("10.0.0.1:3343", "10.0.0.7:3343");
        assert!(step(&seat(here), false, &own(here)).is_none());
        let Some(Step::Follow(followed)) = step(&seat(here), false, &own(there)) else {
            panic!("it goes where the others look for it");
        };
        assert_eq!(*followed, seat(there));
        let changed = seat(there);
        let Some(Step::Tell(addresses)) = step(&changed, true, &own(here)) else {
            panic!("the others have to know");
        };
        assert_eq!(addresses, [there]);
        assert!(matches!(
            step(&changed, true, &own(there)),
            Some(Step::Told)
        ));
    }

    #[test]
    fn a_new_address_alone_is_asked_for_in_the_words_of_earlier_versions() {
        let moved = SetNode {
            node: "b".into(),
            addresses: vec!["10.0.0.7:3343".parse().expect("an address")],
            ..SetNode::default()
        };
        let verb = moved.change().expect("it is possible");
        assert!(matches!(verb, Verb::SetConfig { .. }), "{verb:?}");
        assert!(SetNode::default().change().is_err());
    }
}
