//! Routes events from worker threads, and messages from other nodes, to the parts of the service.

use super::Service;
use crate::base::client::Ask;
use crate::base::peer_query::{Outcome, Purpose};
use crate::base::question::{Question, ReplyTo};
use crate::base::{Event, clock, event_text, node_faults, question};
use crate::groups::followed::FilesEvent;
use crate::groups::monitors::MonitorEvent;
use crate::groups::{copies, guests};
use crate::membership::links::Links;
use crate::power;
use crate::queries::check::Look;
use crate::queries::pulse::FACTS_TICKET;
use crate::queries::{
    check, output, preflight, profile, pulse, recheck, reload, report, visibility,
};
use crate::requests::{access, changed_checks, joiners};
use crate::status::alerts;
use quorum_arbiter::host::now;
use quorum_core::arbitration::NodeNumber;
use quorum_core::node::Message;
use quorum_core::resource::{StepAnswer, Stepping};
use quorum_core::update::ReplicationMessage;
use quorum_net::comms::RecordEvent;

/// An entry of the inbox: a common event, or one whose type belongs to a part.
pub(super) enum Input {
    Common(Event),
    /// Another thread has woken a part in the timer table.
    PartWoken,
    /// The HTTPS server has checked its certificate and its addresses.
    HttpsChecked,
    /// The thread that stores the replica has failed or recovered.
    StoreNoticed,
    Monitor(MonitorEvent),
    DataDisks(Box<crate::groups::data_disks::DiskEvent>),
    /// The followed files of a resource were read or restored.
    Files(Box<FilesEvent>),
    Secrets(Box<crate::secrets::StoreEvent>),
    Guests(Box<guests::Report>),
    /// An event from the thread that manages this node's copies of the named group.
    Copies(String, Box<copies::CopyEvent>),
    /// This node's self-check has finished.
    SelfCheckDone(Box<Look>),
    /// The version and the memory of this machine have been read.
    Facts(pulse::Facts),
}

/// A notification from another node whose type belongs to a part.
#[derive(serde::Deserialize)]
#[serde(tag = "question", rename_all = "kebab-case")]
pub(super) enum Notification {
    Addresses(crate::membership::introductions::Notification),
    Copies(copies::Notification),
    LogKey(crate::secrets::log_key::Notification),
    Secrets(crate::secrets::Notification),
    Version(crate::membership::versions::Notification),
}

impl Service {
    pub(super) fn handle_event(&mut self, received: Input) {
        match received {
            Input::Common(event) => self.on_common_event(event),
            Input::PartWoken => {}
            Input::HttpsChecked => self.gaps.wake(),
            Input::StoreNoticed => self.stored.wake(),
            Input::Monitor(event) => {
                self.history.on_monitor_event(&self.cx, &event);
                self.resources
                    .on_monitor_event(&mut self.cx, &mut self.versions, event);
            }
            Input::DataDisks(event) => self.resources.data_disks.on_event(&mut self.cx, *event),
            Input::Files(event) => self.resources.follower.on_event(&mut self.cx, *event),
            Input::Secrets(event) => self.secrets.on_store_event(&mut self.cx, *event),
            Input::Guests(report) => {
                self.guests.on_report(&mut self.cx, *report);
            }
            Input::Copies(group, note) => {
                self.copies
                    .on_copy_event(&mut self.cx, group.clone(), *note);
                if let Some(lost) = self.copies.lost_data(&self.cx, &group) {
                    self.history.on_data_loss(&group, &lost);
                }
            }
            Input::SelfCheckDone(look) => {
                let found = look.checked_disks(&self.cx);
                self.gaps.on_self_check(&self.cx, &self.disks, &found);
                self.self_check.on_self_check_done(
                    *look,
                    self.history.latency.worst(),
                    &self.https,
                );
            }
            Input::Facts(facts) => self.machine_facts.send_facts(&mut self.cx, &facts),
        }
    }

    fn on_common_event(&mut self, received: Event) {
        match received {
            Event::BeatsQueued => self.handle_queued_beats(),
            Event::Beat(event) => self.links.on_beat_event(&mut self.cx, event),
            Event::Record(event) => self.on_record_event(event),
            Event::Disk(slot, update, ownership) => {
                // Both parts learn of any change that concerns them from a topic.
                self.destroy.without_waking().on_disk_update(slot, &update);
                self.disks
                    .without_waking()
                    .on_disk_update(&mut self.cx, slot, *update, ownership);
            }
            Event::DiskFound(slot, place, found) => {
                self.disks
                    .on_disk_search_done(&mut self.cx, slot, &place, found);
            }
            Event::QuorumDiskProbed { asked, answers } => {
                self.disks
                    .on_quorum_disk_probe(&mut self.cx, asked, answers);
            }
            Event::CheckVerdict(verdict) => {
                let (unit, serial, verdict) = *verdict;
                self.cx
                    .node
                    .on_check_verdict(clock(), &unit, serial, verdict);
            }
            Event::StorageProgress => self.resources.storage.wake(),
            Event::SeatNotWritten => self.disks.wake(),
            Event::StepFailed(id, why) => {
                self.cx
                    .node
                    .answer_step(clock(), &id, StepAnswer::Failed(why));
            }
            Event::Readiness(found) => {
                self.gaps.report_rehearsals(&mut self.cx, &found);
                self.guests.report_unfit(&mut self.cx, found.unfit);
            }
            Event::Interfaces(on_host) => {
                self.links
                    .on_interfaces(&mut self.cx, self.gaps.findings(), on_host);
                access::apply_access(&self.cx, &self.links, &self.https);
            }
            Event::Request(ask) => self.handle_request(*ask),
            Event::AgentEnded(run, result) => {
                self.fence_agents.on_agent_ended(&mut self.cx, run, result);
            }
            Event::AlertFailed(why) => {
                self.cx
                    .journal
                    .log_event(event_text::trouble_event(alerts::COMPONENT, why));
            }
            Event::PeerReply(to, reply) => self.queries.send_reply(&mut self.cx, to, *reply),
            Event::Stop => self.cx.exit.requested = true,
        }
    }

    pub(super) fn handle_queued_beats(&mut self) {
        for beat in self.beat_queue.take() {
            // What a datagram changes in the node reaches the parts as a topic.
            self.history
                .without_waking()
                .on_heartbeat(&self.cx, beat.from);
            let (links, versions) = (self.links.without_waking(), self.versions.without_waking());
            links.on_beat(&mut self.cx, versions, &beat);
        }
    }

    fn on_record_event(&mut self, event: RecordEvent) {
        match event {
            RecordEvent::Received { from, bytes } => match Message::from_bytes(&bytes) {
                Ok(message) => self.on_message(from, message),
                Err(why) => {
                    let from = self.cx.name_of(from);
                    self.cx
                        .journal
                        .log_event(event_text::unreadable_message_event(
                            &from,
                            &why.to_string(),
                        ));
                }
            },
            // A peer misses messages while its send queue is full, and must then start over. Treat
            // a link that has room again as a new link.
            RecordEvent::Up { to } | RecordEvent::Room { to } => {
                self.cx.refused_by.clear(to);
                self.links.on_reconnected(to);
                self.alarms.on_reconnected(to);
                self.versions.on_reconnected(to);
                self.secrets.on_reconnected(&mut self.cx, to);
                self.copies.on_reconnected(to);
                self.history.on_reconnected(to);
                self.cx.node_faults.on_reconnected(to);
                self.cx.node.link(clock(), to, true);
                for bytes in self.cx.unsent.take(now(), to) {
                    self.cx.send_bytes(to, bytes);
                }
            }
            RecordEvent::Down { to, .. } => self.cx.node.link(clock(), to, false),
            RecordEvent::Refused { node, why } => Links::on_peer_refusal(&mut self.cx, node, &why),
            RecordEvent::Guest(guest) => joiners::on_join_request(
                &mut self.cx,
                &mut self.pending,
                &self.invitations,
                &mut self.hosting,
                guest,
            ),
        }
    }

    fn on_message(&mut self, from: NodeNumber, message: Message) {
        // An evicted node gets no secrets and makes no changes. It only reports what it has applied.
        let is_progress = matches!(message, Message::Replication(ReplicationMessage::Report(_)));
        if self.links.is_departing(from) && !is_progress {
            return;
        }
        match message {
            Message::Look {
                ticket: FACTS_TICKET,
            } => self.machine_facts.read_facts(from),
            Message::Looked {
                ticket: FACTS_TICKET,
                look,
            } => self.machine_facts.record_facts(from, &look),
            Message::Look { ticket } => {
                self.self_check
                    .start_self_check(&self.cx, &self.alerts, &self.disks, from, ticket);
            }
            Message::Question { ticket, question } => {
                if let Ok(question) = serde_json::from_slice(&question) {
                    self.on_question(ReplyTo { node: from, ticket }, question);
                } else if let Ok(notification) = serde_json::from_slice(&question) {
                    self.on_notification(from, notification);
                }
            }
            Message::Have {
                ticket,
                units,
                prospects,
            } => preflight::on_preflight_query(&self.cx, from, ticket, units, &prospects),
            Message::GiveUp {
                ticket,
                binds,
                recovered_ms,
            } => self.disks.on_give_up_query(
                &mut self.cx,
                &mut self.queries,
                from,
                ticket,
                binds,
                recovered_ms.unwrap_or(0),
            ),
            Message::See { ticket, disk } => {
                visibility::on_visibility_query(&self.cx, &self.disks, from, ticket, disk);
            }
            Message::Looked { .. }
            | Message::Reply { .. }
            | Message::Has { .. }
            | Message::GivenUp { .. }
            | Message::Seen { .. } => self.queries.on_reply(from, message),
            Message::Replication(_)
            | Message::Reports(_)
            | Message::EarlyReport
            | Message::EarlyDelta
            | Message::WantState
            | Message::WantStates(_)
            | Message::Ask { .. }
            | Message::WantClock { .. }
            | Message::Clock { .. }
            | Message::AskConfirmed { .. }
            | Message::Answer { .. }
            | Message::Everywhere { .. }
            | Message::Profile { .. }
            | Message::HandedOver
            | Message::Greeting => self.cx.node.message(clock(), from, message),
        }
    }

    fn on_notification(&mut self, from: NodeNumber, notification: Notification) {
        match notification {
            Notification::Addresses(one) => self.links.on_addresses(&one),
            Notification::Copies(one) => self.copies.on_copy_reports(&mut self.cx, from, one),
            Notification::LogKey(one) => self.log_key.on_message(&mut self.cx, from, one),
            Notification::Secrets(one) => self.secrets.on_message(&mut self.cx, from, one.message),
            Notification::Version(one) => self.versions.receive(from, one.report),
        }
    }

    fn on_question(&mut self, reply_to: ReplyTo, question: Question) {
        match question {
            Question::Output { group } => {
                question::reply_later(
                    &self.cx,
                    reply_to,
                    output::local_output_reader(&self.cx, group),
                );
            }
            Question::Recheck { group } => {
                question::reply_later(&self.cx, reply_to, self.resources.fitness.recheck(group));
            }
            Question::Reload { group } => {
                question::reply_later(&self.cx, reply_to, reload::local_reloader(&self.cx, group));
            }
            Question::CheckResults { checks, within } => {
                let results = self.resources.health_checks.results.clone();
                let wait = changed_checks::local_results(&self.cx, results, checks, within);
                question::reply_later(&self.cx, reply_to, wait);
            }
            Question::ProbePower { words } => {
                let probe = power::preflight::probe(&self.cx, &self.fence_agents, &words);
                question::reply_later(&self.cx, reply_to, probe);
            }
            Question::Report => question::reply_later(
                &self.cx,
                reply_to,
                report::own_report_builder(self.sources()),
            ),
            Question::Outages { snapshot } => {
                self.history.on_snapshot(&self.cx, reply_to.node, &snapshot);
            }
            Question::NodeFaults { report } => {
                node_faults::on_report(&mut self.cx, reply_to.node, report);
            }
            Question::TestAlerts { alert, by } => {
                question::reply_later(
                    &self.cx,
                    reply_to,
                    self.alerts
                        .test_event_sender(alert, self.cx.name_of(self.cx.me), by),
                );
            }
            Question::Alarms { ledger } => self.alarms.on_ledger(&ledger),
            Question::Episodes { record } => self.alarms.on_episodes(&record),
            Question::MayEnd { stopped } => {
                let obstacle = self.destroy.objection(&self.cx, stopped);
                self.queries.reply_now(&mut self.cx, reply_to, &obstacle);
            }
            Question::Profile => {
                let latencies = self.history.latency.worst();
                let speed = self.disk_health.speed(&self.cx);
                let readiness = profile::Readiness::of(&self.cx, &self.disks, latencies, speed);
                self.queries.reply_now(&mut self.cx, reply_to, &readiness);
            }
            Question::End { by } => self.destroy.on_end(
                &mut self.cx,
                &mut self.disks,
                &mut self.queries,
                reply_to,
                &by,
            ),
        }
    }

    /// Delivers the questions that this node has sent to itself.
    pub(super) fn answer_own_queries(&mut self) {
        for question in self.queries.without_waking().take_own_questions() {
            self.on_message(self.cx.me, question);
        }
    }

    /// Continues a request whose query has finished.
    pub(super) fn finish_query(&mut self, ask: Ask, purpose: Purpose, outcome: Outcome) {
        match purpose {
            Purpose::ClusterCheck => {
                check::finish_cluster_check(self.sources(), &self.versions, ask, outcome);
            }
            Purpose::Preflight(verb, goal) => preflight::finish_preflight(
                &mut self.cx,
                &mut self.pending,
                &self.copies,
                ask,
                *verb,
                goal,
                outcome,
            ),
            Purpose::Recheck(verb, goal) => {
                let remarks = recheck::remarks(&self.cx, outcome);
                self.pending
                    .submit_change(&mut self.cx, ask, *verb, goal, remarks);
            }
            Purpose::PowerPreflight(node, verb) => {
                power::preflight::finish(&mut self.cx, ask, &node, *verb, outcome);
            }
            Purpose::DiskVisibility => {
                visibility::finish_visibility_query(&self.cx, ask, outcome);
            }
            Purpose::GiveUpDisks => self.disks.on_give_up_replies(&self.cx, ask, outcome),
            Purpose::Output => {
                let replies = question::named_replies(&self.cx, outcome);
                ask.reply
                    .answer_in_background(move || output::latest_failures(&replies));
            }
            Purpose::CheckResults(changed, checks) => {
                changed_checks::finish(&self.cx, ask, *changed, &checks, outcome);
            }
            Purpose::Profile(to, request) => {
                profile::finish(&mut self.cx, ask, to, &request, outcome);
            }
            Purpose::Reload(group) => reload::finish(&self.cx, ask, &group, outcome),
            Purpose::Report => {
                let replies = question::named_replies(&self.cx, outcome);
                ask.reply
                    .answer_in_background(report::support_report(&self.cx, replies));
            }
            Purpose::TestAlerts => {
                let replies = question::named_replies(&self.cx, outcome);
                ask.reply
                    .answer_in_background(move || alerts::test_results(&replies));
            }
            Purpose::Destroy => {
                let replies = question::named_replies(&self.cx, outcome);
                self.destroy
                    .on_replies(&mut self.cx, &mut self.queries, ask, replies);
            }
        }
    }
}
