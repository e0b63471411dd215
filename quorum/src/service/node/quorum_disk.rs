//! What the quorum disk and its log say, and what they are told.

use super::{Service, clock, telling};
use crate::host::now;
use crate::service::disk::{Ended, Told};
use quorum_core::arbitration::{Event, KeyParts, Mode};
use quorum_core::membership::DiskNews;
use quorum_core::node::{DiskOrder, LogOrder};

impl Service {
    pub(super) fn disk(&mut self, told: Told) {
        match told {
            Told::Held(ownership) => {
                self.ownership = Some(ownership);
                self.no_disk.ends();
                // Under SCSI-2 an earlier owner is surely over only then.
                if self.seat.mode() != Some(Mode::Spc2) {
                    self.hold();
                }
            }
            Told::Owner => {
                if self.seat.mode() == Some(Mode::Spc2) {
                    self.held();
                }
            }
            Told::Ended(ended) => {
                self.term_is_over();
                let (news, why) = match ended {
                    Ended::Silent(why) => (DiskNews::Silent, why),
                    Ended::Lost(why) => (DiskNews::Lost, why),
                    Ended::GivenAway(why) => (DiskNews::Parked, why),
                };
                self.journal.tell(telling::term_over(&why));
                self.node.disk(clock(), news);
            }
            Told::CannotContend(why) => {
                if self.no_disk.is_news(now(), &why) {
                    self.journal.tell(telling::trouble("disk", why));
                }
            }
            Told::Opened {
                database,
                incarnation,
                claims,
                ticket,
            } => {
                // A term may have ended while its log was read.
                if self.waits_for_log(ticket) {
                    self.contender.claimed(incarnation);
                    self.opened(database, claims);
                }
            }
            Told::Durable(upto) => {
                self.node.durable(clock(), upto);
                self.is_durable(upto);
            }
            Told::LogEnded(why) => {
                self.journal.tell(telling::trouble("log", why.clone()));
                self.log_ended(why);
            }
            Told::LogFull(first) => self.node.log_full(clock(), first),
            Told::Checkpointed(upto) => self.node.checkpointed(clock(), upto),
            Told::WantsCheckpoint => self.node.wants_checkpoint(clock()),
            Told::MarkSent => self.node.mark_sent(clock()),
            Told::LogSeen(database) => self.node.log_seen(clock(), *database),
            Told::Event(event) => {
                if let Event::Removed { registration, .. } = &event
                    && let Some(parts) = KeyParts::decode(registration.key)
                    && parts.node != self.me
                {
                    self.node.challenged(clock(), parts.is_reached());
                }
                self.fences(&event);
                if let Some(happening) = telling::of_disk(&event) {
                    self.journal.tell(happening);
                }
            }
        }
    }

    /// What keeps this node from the quorum disk, or from its services.
    pub(super) fn troubles(&self) -> Vec<String> {
        let mut troubles = self.disks.troubles();
        if self.node.waits_for_link() {
            troubles.push(
                "no network leads to this machine, and none has done so since its boot: it starts nothing, since another machine may run the \
                 same. If every other machine is off and stays off: qctl cluster start --alone"
                    .to_owned(),
            );
        }
        if let Some(found) = self.node.contradiction() {
            let node = self.name_of(found.node);
            troubles.push(telling::contradiction(&found, &node));
        }
        troubles
    }

    /// Tells of the node that this one has taken the disk from, if that had not given it away.
    fn fences(&mut self, event: &Event) {
        if let Event::Taking {
            victim,
            handed_over,
        } = event
        {
            let parts = victim.filter(|_| !handed_over).and_then(KeyParts::decode);
            let victim = parts.map(|parts| parts.node);
            self.victim = victim.filter(|node| *node != self.me);
        } else if matches!(event, Event::Lost { .. }) {
            self.victim = None;
        } else if matches!(event, Event::Held { .. })
            && let Some(node) = self.victim.take()
        {
            let name = self.name_of(node);
            self.journal.tell(telling::fenced(&name));
        }
    }

    /// The node hears that the disk is its own.
    pub(super) fn held(&mut self) {
        if let Some(ownership) = &self.ownership {
            let proof = self.proof_at(ownership.last_proof());
            self.proof = Some(proof);
            let news = DiskNews::Held {
                earlier_until: ownership.earlier_owner_until(),
                after_mark: ownership.was_handed_over(),
                proof,
            };
            self.node.disk(clock(), news);
        }
    }

    /// The node lives, so the disk is defended; and whatever that has proved is news.
    pub(super) fn look_at_disk(&mut self) {
        self.contender.feed(self.node.is_reached(now()));
        let Some(ownership) = &self.ownership else {
            return;
        };
        self.disk_round = ownership.last_round();
        let round = ownership.last_proof();
        self.proved_at(round);
        let proof = self.proof_at(round);
        let before = self.proof.filter(|before| proof > *before);
        if let Some(proof) = before.and_then(|before| self.counted(proof, before)) {
            self.proof = Some(proof);
            self.node.disk(clock(), DiskNews::Proved { proof });
        }
    }

    pub(super) fn order_disk(&mut self, order: DiskOrder) {
        match order {
            DiskOrder::StandInLine => self.stand_in_line(),
            DiskOrder::Contend => self.contend(true),
            DiskOrder::Withdraw => self.contend(false),
            DiskOrder::Park => self.contender.park(),
            DiskOrder::LookForMark => self.contender.handed_over(),
            // The next round comes within a defence interval. What else a later core may ask for is none of this program's.
            DiskOrder::Prove | _ => {}
        }
    }

    pub(super) fn order_log(&mut self, order: LogOrder) {
        match order {
            LogOrder::Claim => self.wants_log(),
            LogOrder::Checkpoint { upto, database } => self.writer.checkpoint(upto, database),
            LogOrder::Park => self.writer.park(),
            LogOrder::Close => self.close_log(),
            LogOrder::Look => self.contender.look(),
            LogOrder::Append(_) | _ => {}
        }
    }
}
