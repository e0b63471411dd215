//! Connects the service to the libvirt [watch](super::watch). Forwards notices about guests to the
//! other nodes, and guest state records to the cluster's owner.

use super::returning;
use super::watch::{Notices, Report, Reporter, Snapshot, Watch, initial_guest_notices};
use crate::base::event_text::new_event;
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, EventSender, clock};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::{Setting, Verb};
use quorum_core::database::Database;
use quorum_core::guest::Notice;
use quorum_core::ids::Position;
use quorum_core::views::Subset;
use std::collections::{BTreeMap, HashMap};
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::time::Duration;

/// Delay before the service repeats a request that has had no effect.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The service's state for the cluster's guests.
pub(crate) struct Guests {
    reporter: Reporter,
    /// The libvirt watcher, and the database snapshot that it last received. `None` while the
    /// cluster has no guest.
    watched: Option<(Watch, Database)>,
    /// The groups that this node cannot run. The node publishes them together with its notices
    /// about guests.
    unfit: BTreeMap<String, String>,
    notices: Notices,
    /// The last request of each kind for each group, and when it was made.
    last_requests: HashMap<(String, Discriminant<Verb>), (Verb, Instant)>,
}

impl Guests {
    pub(crate) fn new(inbox: EventSender<Report>) -> Self {
        Self {
            reporter: Arc::new(move |report| drop(inbox.send(report))),
            watched: None,
            unfit: BTreeMap::new(),
            notices: Notices::default(),
            last_requests: HashMap::new(),
        }
    }

    /// Starts watching guests. Called before the node's first state report, because that report
    /// must already list any manually started guests.
    pub(crate) fn start_watching(&mut self, cx: &mut Context) {
        self.watch_guests(cx, cx.node.replica().position());
        if self.watched.is_some() {
            self.on_report(
                cx,
                Report::Notices(initial_guest_notices(&guest_snapshot(cx))),
            );
        }
    }

    /// Passes the database changes since position `before` to the libvirt watcher.
    pub(crate) fn watch_guests(&mut self, cx: &mut Context, before: Position) {
        let replica = cx.node.replica();
        let (watch, database) = self.watched.take().unzip();
        if let Some((database, records)) = database.zip(replica.records_after(before)) {
            let deleted = returning::deleted_guest_groups(&database, records);
            if !deleted.is_empty() {
                let (snapshot, report) = (guest_snapshot(cx), Arc::clone(&self.reporter));
                returning::spawn_return_to_libvirt(
                    deleted,
                    snapshot,
                    cx.places.state.clone(),
                    report,
                );
            }
        }
        let groups = &replica.database().views().groups;
        let asked = &mut self.last_requests;
        asked.retain(|(group, _), _| groups.contains_key(group));
        if replica
            .database()
            .views()
            .groups_in(Subset::WithGuest)
            .next()
            .is_none()
        {
            return self.on_report(cx, Report::Notices(Notices::new()));
        }
        match watch.map_or_else(|| Watch::start(&cx.probes, Arc::clone(&self.reporter)), Ok) {
            Ok(watch) => {
                watch.update(guest_snapshot(cx));
                self.watched = Some((watch, replica.database().reader_snapshot()));
            }
            Err(why) => {
                let trouble = crate::base::event_text::trouble_event("guests", why.to_string());
                cx.journal.log_event(trouble);
            }
        }
    }

    /// Publishes the groups that this node cannot run.
    pub(crate) fn report_unfit(&mut self, cx: &mut Context, groups: BTreeMap<String, String>) {
        self.unfit.clone_from(&groups);
        let groups = cx.unfit_for_profile.clone().into_iter().chain(groups);
        let groups = groups.chain(cx.secrets.unfit.clone());
        let groups = groups.chain(cx.unfit_for_copies.clone());
        cx.node
            .set_obstacles(clock(), groups.collect(), self.notices.clone());
    }

    pub(crate) fn on_report(&mut self, cx: &mut Context, report: Report) {
        match report {
            Report::Notices(notices) => self.report_notices(cx, notices),
            Report::Record((group, resource), assignment, record) => {
                let changes_disks = record
                    .settings
                    .iter()
                    .any(|(name, _)| name.starts_with("definition"));
                let reason = if changes_disks {
                    format!("the definition of {group} was updated because its disks changed")
                } else {
                    format!("the guest state of {group} was recorded")
                };
                let settings = record.settings.into_iter();
                let verb = Verb::RecordGuest {
                    group: group.clone(),
                    resource,
                    assignment,
                    seen: record.seen,
                    settings: settings
                        .map(|(name, value)| Setting::new(name, value))
                        .collect(),
                    running: record.running,
                };
                self.submit_guest_change(cx, group, verb, reason);
            }
            Report::Off((group, _), assignment) => {
                let present = cx.node.views().groups.get(&group);
                let present = present.and_then(|group| group.assignment.as_ref());
                if present.is_some_and(|one| one.at == assignment && !one.released) {
                    let reason = format!("the guest of {group} shut itself down and will stay off");
                    let name = group.clone();
                    // An older owner understands only `StopGroup`.
                    let verb = if cx.node.views().dependents(&group).is_empty() {
                        Verb::StopGroup { group }
                    } else {
                        Verb::RecordShutdown { group }
                    };
                    self.submit_guest_change(cx, name, verb, reason);
                }
            }
            Report::Foreign(group, update) => {
                let (verb, reason) = (
                    update.to_verb(&group),
                    update.describe(cx.node.views(), &group),
                );
                self.submit_guest_change(cx, group, verb, reason);
            }
            Report::Event(group, text) => {
                cx.journal.log_event(new_event("guest", &[&group], text));
            }
        }
    }

    fn report_notices(&mut self, cx: &mut Context, mut notices: Notices) {
        if self.watched.is_none() {
            // Discard notices from a libvirt watcher that has already stopped.
            notices.clear();
        }
        if self.notices == notices {
            return;
        }
        let new = notices
            .iter()
            .filter(|(key, text)| self.notices.get(*key) != Some(text));
        for ((group, notice), text) in new {
            if matches!(notice, Notice::Foreign | Notice::Fault) {
                cx.journal.log_event(new_event(
                    "trouble",
                    &["guest", group],
                    format!("{group}: {text}"),
                ));
            }
        }
        self.notices = notices;
        self.report_unfit(cx, self.unfit.clone());
    }

    /// Submits a change for a guest. Sends a new request immediately. Repeats an identical request
    /// only if no reply is pending.
    fn submit_guest_change(&mut self, cx: &mut Context, group: String, verb: Verb, reason: String) {
        let key = (group, discriminant(&verb));
        let last = self.last_requests.get(&key);
        let last = last.filter(|(last, _)| *last == verb);
        if last.is_some_and(|(_, at)| now() < *at + RETRY_INTERVAL || cx.changes.has_proposals()) {
            return;
        }
        self.last_requests.insert(key, (verb.clone(), now()));
        let name = cx.name_of(cx.me);
        cx.propose(verb, name, reason);
    }
}

fn guest_snapshot(cx: &Context) -> Snapshot {
    let node = cx.node.name_of(cx.me).unwrap_or(&cx.seat.own_name);
    Snapshot {
        views: cx.node.replica().database().views().clone(),
        cluster: cx.seat.name.clone(),
        node: node.to_owned(),
    }
}

impl Part for Guests {
    type Uses<'a> = ();

    /// Publishes the groups that this node cannot run because of its secrets or copies.
    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        if wait.has_changed(Topics::FITNESS) {
            self.report_unfit(cx, self.unfit.clone());
        }
        wait.on(Topics::FITNESS);
    }
}

/// Returns all guests to libvirt, because the cluster is being destroyed.
pub(crate) fn give_guests_back(cx: &Context) {
    let snapshot = guest_snapshot(cx);
    for group in snapshot.views.groups.values() {
        for text in returning::return_to_libvirt(group, &snapshot, None) {
            cx.journal
                .log_event(new_event("guest", &[&group.name], text));
        }
    }
}
