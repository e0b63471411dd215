//! Turns the quorum disk manager's reports into journal events and conditions.

use crate::base::throttle::ReportThrottle;
use crate::base::{Context, event_text};
use crate::disks::Disks;
use quorum_arbiter::host::now;
use quorum_core::arbitration::{Event, KeyParts, NodeNumber};
use quorum_core::disks::LogFault;
use quorum_core::disks::manager::Report;
use quorum_core::node::PeerWait;
use quorum_core::verdict::{Condition, DiskDetails, NodeDetails};
use quorum_core::views::DiskPlace;
use quorum_net::hosted::DiskName;

/// What has already been reported, so that retries do not report it again.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// Why this node cannot contend for the quorum disk.
    no_disk: ReportThrottle,
    /// Why the current quorum disk cannot be found.
    unseen: Option<Condition>,
    /// Why the cluster cannot move to the requested disk.
    move_error: String,
    /// The previous owner from which this node is taking the disk. `None` if that owner handed the
    /// disk over.
    victim: Option<NodeNumber>,
}

impl Disks {
    /// Returns what keeps this node from using the quorum disk or running its groups.
    pub(crate) fn conditions(&self, cx: &Context) -> Vec<Condition> {
        let of_disk = |details: DiskDetails| details.about(&cx.seat.disk);
        let contradiction = cx.node.contradiction();
        // An empty shared disk may only mean that the cluster has moved on without this node.
        let is_hosted = DiskName::parse(&cx.seat.disk).is_some();
        let needs_recovery = is_hosted
            && cx.is_seeking()
            && !self.custody.has_given_up_disks()
            && self.custody.has_lost_logs(&cx.node);
        let all = [
            needs_recovery.then(|| of_disk(DiskDetails::LogsLost)),
            self.outage.condition(),
            self.reports.unseen.clone(),
            self.custody
                .has_given_up_disks()
                .then(|| of_disk(DiskDetails::GivenUp)),
            self.seat_writer.trouble().map(of_disk),
            cx.node
                .waits_for_link()
                .then(|| NodeDetails::NeverConnected.about(&cx.name_of(cx.me))),
            cx.node.waits_for_peer().map(|why| {
                let details = match why {
                    PeerWait::SoleVoter => NodeDetails::SoleVoterWaits,
                    PeerWait::OtherHardware => NodeDetails::OtherHardware,
                };
                details.about(&cx.seat.own_name)
            }),
            contradiction
                .map(|found| of_disk(DiskDetails::contradiction(&found, &cx.name_of(found.node)))),
        ];
        all.into_iter().flatten().collect()
    }

    /// Returns whether damage keeps this node from claiming the only log. A condition says so, and
    /// the journal leaves out the failure of each attempt.
    pub(crate) fn refuses_log(&self, cx: &Context) -> bool {
        let faults = self.custody.log_faults(&cx.node, now());
        matches!(
            faults[..],
            [(None, LogFault::Unrecoverable(_) | LogFault::LacksKey)]
        )
    }

    pub(super) fn report(&mut self, cx: &Context, report: Report) {
        if matches!(report, Report::LogEnded(_)) && self.refuses_log(cx) {
            return;
        }
        let reports = &mut self.reports;
        let happening = match report {
            Report::Event(event) => return self.report_event(cx, &event),
            Report::Holds => {
                self.obstacles.on_term_began();
                return reports.no_disk.reset();
            }
            Report::TermOver(why) => {
                self.obstacles.on_term_ended(now());
                event_text::term_ended_event(&why)
            }
            Report::CannotContend(why) if reports.no_disk.should_report(now(), &why) => {
                event_text::trouble_event("disk", why)
            }
            Report::LogEnded(why) => event_text::trouble_event("log", why),
            Report::HasLeftFor(place) => event_text::quorum_disk_event(format!(
                "the log on this disk shows that the cluster has moved to another quorum disk, {} ({})",
                place.name, place.wwid
            )),
            Report::NotSeen(place, why) => {
                let (disk, wwid) = (place.name.clone(), place.wwid.clone());
                let unseen = DiskDetails::NotSeen { disk, wwid, why }.about(place.short_name());
                let text = unseen.text();
                if reports
                    .unseen
                    .replace(unseen)
                    .is_some_and(|last| last.text() == text)
                {
                    return;
                }
                event_text::quorum_disk_event(text)
            }
            Report::NextFails(why) if reports.move_error != why => {
                let Some(next) = &cx.node.views().cluster.next_disk else {
                    return;
                };
                let text = format!(
                    "the cluster cannot switch to the quorum disk {} yet: {why}. To keep the \
                     current disk: qctl cluster disk {}",
                    next.name, cx.seat.disk
                );
                reports.move_error = why;
                event_text::quorum_disk_event(text)
            }
            Report::OfTheSet(place, trouble) => {
                reports.unseen = None;
                let name = place.short_name();
                event_text::quorum_disk_event(match trouble {
                    Some(why) => format!("this machine cannot use the quorum disk {name}: {why}"),
                    None => format!("this machine can use the quorum disk {name} again"),
                })
            }
            Report::CannotContend(_) | Report::NextFails(_) => return,
        };
        cx.journal.log_event(happening);
    }

    pub(super) fn report_disk_in_use(&mut self, cx: &Context, place: &DiskPlace) {
        self.reports.unseen = None;
        let (name, wwid) = (&cx.seat.disk, &place.wwid);
        let text = format!("this machine uses the quorum disk {name} ({wwid})");
        cx.journal.log_event(event_text::quorum_disk_event(text));
    }

    /// Logs an arbitration event. After a takeover without a hand-over, also logs that the previous
    /// owner was fenced.
    fn report_event(&mut self, cx: &Context, event: &Event) {
        let victim = &mut self.reports.victim;
        if let Event::Taking {
            victim: key,
            handed_over,
        } = event
        {
            let parts = key.filter(|_| !handed_over).and_then(KeyParts::decode);
            *victim = parts.map(|parts| parts.node).filter(|node| *node != cx.me);
        } else if matches!(event, Event::Lost { .. }) {
            *victim = None;
        } else if matches!(event, Event::Held { .. })
            && let Some(node) = victim.take()
        {
            cx.journal
                .log_event(event_text::fenced_event(&cx.name_of(node)));
        }
        if let Some(happening) = event_text::disk_event(event) {
            cx.journal.log_event(happening);
        }
    }
}
