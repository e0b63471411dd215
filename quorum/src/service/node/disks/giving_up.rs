//! A majority of the quorum disks is lost for good: every node agrees before the cluster begins anew on another disk.
//!
//! The lost disks may come back. So each node that is on notes in a file that it takes none of them any more, and for a node that is
//! off a person has to say so. The note ends when the node has a lease of an owner, or the copy of a recovery.

use crate::host::now;
use crate::service::admin::{Ask, Problem};
use crate::service::files;
use crate::service::node::inquiries::{Inquiries, Outcome};
use crate::service::node::{Service, clock, telling};
use crate::service::requests::{GiveUpDisks, GivenUp};
use quorum_core::change::code;
use quorum_core::ids::{NodeNumber, Position};
use quorum_core::node::Message;
use quorum_core::tenancy::custody::Custody;
use std::collections::BTreeSet;
use std::time::Duration;

/// The note, in the state folder. It holds the time of the last recovery that the copy knew.
const NOTE: &str = "disks-given-up";

/// A node that is heard answers within this time.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// The exit code of what may work in a moment.
const NOT_YET: u8 = 2;

/// What this node has asked of others, and what it has promised.
#[derive(Debug, Default)]
pub(in crate::service::node) struct GivingUp {
    /// Each node answers with its copy, and with why it does not agree.
    answers: Inquiries<(Position, Option<String>)>,
    /// It has noted that it takes no disk; this was the last recovery then.
    noted: Option<u64>,
}

impl GivingUp {
    pub(in crate::service::node) fn came(
        &mut self,
        from: NodeNumber,
        ticket: u64,
        copy: Position,
        why: Option<String>,
    ) {
        self.answers.came(from, ticket, (copy, why));
    }

    pub(super) fn trouble(&self) -> Option<String> {
        let text = "this machine has given the quorum disks up for `qctl cluster recover`, and waits for the node that recovers. If that \
                    was abandoned, on every node: qctl cluster start --from-disk";
        self.noted.map(|_| text.to_owned())
    }
}

impl Service {
    /// Somebody is about to recover the cluster on this node.
    pub(in crate::service::node) fn give_up_disks(&mut self, ask: Ask, wish: GiveUpDisks) {
        if wish.ends && self.disks.giving_up.noted.is_some() {
            // The recovery writes this node's copy anew.
            self.asked_to_stop = true;
            return ask.reply.answer(GivenUp { copies: [].into() });
        }
        let others = match self.nodes_to_ask(&wish.without) {
            Ok(others) => others,
            Err(problem) => return ask.reply.fail(problem),
        };
        let all = others.iter().copied().chain([self.me]).collect();
        let giving_up = &mut self.disks.giving_up;
        let (ticket, binds) = (giving_up.answers.begin(ask, ANSWER_MAX, all), wish.binds);
        self.send_or_keep(&others, &Message::GiveUp { ticket, binds });
        self.give_up_for(self.me, ticket, binds);
    }

    /// All other nodes but those that are said to be off, and are.
    fn nodes_to_ask(&self, without: &[String]) -> Result<Vec<NodeNumber>, Problem> {
        let refuse = |what: String, next: String| Err(Problem::new(code::REFUSED, what, next));
        if Custody::knows_an_owner(&self.node, clock()) {
            let what = "the cluster has an owner, so a majority of its quorum disks works";
            return refuse(what.into(), "qctl cluster disk replace OLD NEW".into());
        }
        // A node that lives is heard by then, and disks that work are taken.
        let listens = self.times.discovery + self.times.turn();
        if now().saturating_since(self.started) < listens
            || !self.disks.giving_up.answers.is_empty()
        {
            let what = "this machine still listens for the others";
            return Err(Problem::new(NOT_YET, what, "the same command again"));
        }
        let nodes = &self.node.views().nodes;
        if let Some(name) = without.iter().find(|name| !nodes.contains_key(*name)) {
            return refuse(format!("there is no node {name}"), "qctl node list".into());
        }
        let heard = self.node.others().filter(|other| other.heard);
        let heard: BTreeSet<NodeNumber> = heard.map(|other| other.node).collect();
        let mut asked = Vec::new();
        for node in nodes.values().filter(|node| !node.evicted) {
            let (name, is_on) = (
                &node.name,
                node.number == self.me || heard.contains(&node.number),
            );
            match (is_on, without.contains(name)) {
                (true, true) => {
                    let next = format!("the same command without --without {name}");
                    return refuse(format!("{name} is on, and is asked like the others"), next);
                }
                (false, false) => return Err(is_silent(name)),
                (true, false) if node.number != self.me => asked.push(node.number),
                (true, false) | (false, true) => {}
            }
        }
        Ok(asked)
    }

    /// That node wants to know whether this one gives the disks up.
    pub(in crate::service::node) fn give_up_for(
        &mut self,
        from: NodeNumber,
        ticket: u64,
        binds: bool,
    ) {
        let copy = self.node.copy().position();
        let why = self.agree_to_give_up(binds).err();
        if from == self.me {
            self.disks.giving_up.came(from, ticket, copy, why);
        } else {
            self.send_or_keep(&[from], &Message::GivenUp { ticket, copy, why });
        }
    }

    /// The note is durable before the answer leaves. This thread waits for that, since no owner gives leases anyway.
    fn agree_to_give_up(&mut self, binds: bool) -> Result<(), String> {
        if Custody::knows_an_owner(&self.node, clock()) {
            return Err("it knows an owner, so a majority of the quorum disks works".into());
        }
        if binds {
            let recovered = self.last_recovery();
            let note = self.state.join(NOTE);
            let written = files::replace(&note, 0o644, recovered.to_string().as_bytes());
            written.map_err(|why| format!("{}: {why}", note.display()))?;
            self.abstain(recovered);
            let text = "this machine has given the quorum disks up for a recovery";
            self.journal.tell(telling::quorum_disk(text.into()));
        }
        Ok(())
    }

    fn last_recovery(&self) -> u64 {
        self.node.views().cluster.disk_since.recovered_ms
    }

    fn abstain(&mut self, recovered: u64) {
        self.disks.giving_up.noted = Some(recovered);
        self.disks.custody.abstain(&mut self.node, clock(), true);
    }

    /// A note outlasts the service. One that cannot be read binds all the same.
    pub(in crate::service::node) fn heed_note(&mut self) {
        let note = files::read(&self.state.join(NOTE), 64).transpose();
        let Some(note) = note else { return };
        let noted = note
            .ok()
            .and_then(|bytes| String::from_utf8(bytes).ok()?.parse().ok());
        self.abstain(noted.unwrap_or(self.last_recovery()));
        self.mind_giving_up();
    }

    /// The recovery is over, or a person has abandoned it.
    pub(in crate::service::node) fn take_disks_again(&mut self) {
        if self.disks.giving_up.noted.take().is_none() {
            return;
        }
        // A note that stays ends again at the next start, in the same way.
        let _stays = std::fs::remove_file(self.state.join(NOTE));
        self.disks.custody.abstain(&mut self.node, clock(), false);
    }

    pub(in crate::service::node) fn mind_giving_up(&mut self) {
        // The copy of the new owner comes later than its lease, and until then this node knows only the old disks.
        let is_over = |noted: u64| {
            self.last_recovery() > noted
                || self.node.lease().acts(now()) && Custody::knows_an_owner(&self.node, clock())
        };
        if self.disks.giving_up.noted.is_some_and(is_over) {
            self.take_disks_again();
        }
        if self.disks.giving_up.answers.is_empty() {
            return;
        }
        for outcome in self.disks.giving_up.answers.over() {
            self.finish_giving_up(outcome);
        }
    }

    fn finish_giving_up(&mut self, outcome: Outcome<(Position, Option<String>)>) {
        let Outcome {
            ask,
            answers,
            silent,
        } = outcome;
        if let Some(node) = silent.first() {
            return ask.reply.fail(is_silent(&self.name_of(*node)));
        }
        let mut refusals = answers.iter();
        if let Some((node, why)) = refusals.find_map(|(node, (_, why))| Some((node, why.as_ref()?)))
        {
            let what = format!(
                "{} does not give the quorum disks up: {why}",
                self.name_of(*node)
            );
            return ask
                .reply
                .fail(Problem::new(code::REFUSED, what, "qctl status   (there)"));
        }
        let copies = answers.iter();
        let copies = copies.map(|(node, (copy, _))| (self.name_of(*node), copy.to_string()));
        ask.reply.answer(GivenUp {
            copies: copies.collect(),
        });
    }
}

fn is_silent(node: &str) -> Problem {
    let what =
        format!("{node} does not answer, and might go on with the old disks. Nothing was given up");
    let next = format!(
        "start its service. If it is off, and is emptied or invited anew before it sees a disk again: add --without {node}"
    );
    Problem::new(code::REFUSED, what, next)
}
