//! Checks that every member sees a disk before it may become a quorum disk.

use crate::service::admin::{Ask, Problem};
use crate::service::node::inquiries::Inquiries;
use crate::service::node::{Letter, Service};
use quorum_core::change::code;
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use quorum_core::views::{DiskPlace, DiskSet};
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout for the nodes' replies. A hung disk costs a few seconds for each of its names.
const ANSWER_MAX: Duration = Duration::from_secs(8);

/// Pending queries. A node that does not see the disk replies with the reason.
pub(in crate::service::node) type Sights = Inquiries<Option<String>>;

impl Service {
    /// Handles a request to check which nodes see a disk.
    pub(in crate::service::node) fn who_sees(&mut self, ask: Ask) {
        let text = |name: &str| ask.query.get(name).cloned();
        let number = |name: &str| ask.query.get(name).and_then(|text| text.parse().ok());
        let (Some(wwid), Some(name)) = (text("wwid"), text("name")) else {
            let next = "use the qctl of the same version as the service";
            let problem = Problem::new(code::USAGE, "which disk?", next);
            return ask.reply.fail(problem);
        };
        let place = DiskPlace::new(wwid, name, number("from").zip(number("end")));
        let members = self.members();
        let all = members.iter().copied().chain([self.me]).collect();
        let ticket = self.sights.begin(ask, ANSWER_MAX, all);
        let members: Vec<NodeNumber> = members.into_iter().collect();
        let disk = place.clone();
        let question = Message::See { ticket, disk };
        self.send_or_keep(&members, &question);
        // Repeat only the version test, which comes first. Probing a real disk may be slow, and two
        // probes must not overlap.
        if place.wwid == DiskSet::NO_SINGLE_DISK {
            self.sights.repeat(ticket, question);
        }
        self.look_for_disk(self.me, ticket, place);
    }

    /// Handles a node's query whether this node sees the disk.
    pub(in crate::service::node) fn look_for_disk(
        &self,
        from: NodeNumber,
        ticket: u64,
        place: DiskPlace,
    ) {
        // An earlier version searches for a disk of this name, which reveals that it does not
        // support sets.
        let is_a_test = place.wwid == DiskSet::NO_SINGLE_DISK;
        let (finder, letters) = (self.finder(), self.letters.clone());
        std::thread::spawn(move || {
            let why = (!is_a_test).then(|| finder.find(&place).err()).flatten();
            let _ended = letters.send(Letter::DiskSeen(from, ticket, why));
        });
    }

    /// Delivers this node's result to the requester.
    pub(in crate::service::node) fn disk_seen(
        &mut self,
        for_whom: NodeNumber,
        ticket: u64,
        why: Option<String>,
    ) {
        if for_whom == self.me {
            self.sights.came(for_whom, ticket, why);
        } else {
            self.send_or_keep(&[for_whom], &Message::Seen { ticket, why });
        }
    }

    /// Replies to each completed query with the nodes that do not see the disk, and why.
    pub(in crate::service::node) fn finish_sights(&mut self) {
        if self.sights.is_empty() {
            return;
        }
        // A node that has gone offline meanwhile finds the disk when it returns.
        let mut present = self.members();
        present.insert(self.me);
        self.sights.wait_only_for(&present);
        for (nodes, question) in self.sights.due(self.me) {
            self.send(&nodes, &question);
        }
        for over in self.sights.over() {
            let unseen = over.answers.into_iter();
            let unseen = unseen.filter_map(|(node, why)| Some((node, why?)));
            let silent = over.silent.into_iter().map(|node| {
                let why = "it does not answer, or its qctl is an older one";
                (node, why.to_owned())
            });
            let unseen = unseen.chain(silent);
            let unseen: BTreeMap<String, String> = unseen
                .map(|(node, why)| (self.name_of(node), why))
                .collect();
            over.ask.reply.answer(unseen);
        }
    }
}
