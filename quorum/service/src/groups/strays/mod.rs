//! Probes this node for the work of groups that it does not have. The core's `Prober` decides, and
//! each of its actions runs on a thread of its own.

mod delegation;
mod inventory;
mod replies;

use super::adoption::Adoption;
use crate::base::conditions::reported::stray::Fault;
use crate::base::event_text::new_event;
use crate::base::evidence::Evidence;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Results, Topics, Wait};
use crate::base::{Context, clock};
use delegation::Delegations;
use inventory::{Inventory, User};
use quorum_arbiter::host::now;
use quorum_core::conditions::Probe;
use quorum_core::level::Level;
use quorum_core::placement::Gap;
use quorum_core::strays::{ProbeAction, Prober, Sighting};
use quorum_core::{Instant, Timed};
use quorum_resources::kinds::{probe_agent, probe_service};
use replies::Replies;
use std::collections::BTreeMap;
use std::thread::Builder;
use std::time::Duration;

/// Shortest interval between two runs.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// The name of a piece of work, what was done with it, and the result.
type Ended = (String, ProbeAction, Sighting);

pub(crate) struct Strays {
    prober: Prober,
    inventory: Inventory,
    delegations: Delegations,
    replies: Replies,
    /// The running probes by their work, each with its evidence if the result still matters.
    running: BTreeMap<String, Option<Evidence>>,
    results: Results<Ended>,
    /// The time of the last run, if this node had a lease then.
    leased_at: Option<Instant>,
    /// The failed groups that may have a stray here, which must not be tried again yet.
    pub(crate) gaps: Vec<(Gap, String)>,
}

impl Strays {
    pub(crate) fn new(at: Instant) -> Self {
        Self {
            prober: Prober::new(at),
            inventory: Inventory::default(),
            delegations: Delegations::default(),
            replies: Replies::default(),
            running: BTreeMap::new(),
            results: Results::default(),
            leased_at: None,
            gaps: Vec::new(),
        }
    }

    fn find_gaps(&self) -> impl Iterator<Item = (Gap, String)> {
        let failed = self.inventory.failed.iter();
        let open = failed.filter(|(_, work)| !self.prober.is_ruled_out(work));
        open.map(|(group, work)| {
            let why = if self.prober.strays().contains_key(work) {
                format!("{work} may be running there")
            } else {
                format!("it has yet to probe for {work}")
            };
            (Gap::Remains(group.clone()), why)
        })
    }

    fn expect_results(&mut self, cx: &Context) {
        for (work, awaited) in &mut self.running {
            let is_elsewhere = self
                .inventory
                .target(work)
                .is_some_and(|one| !one.is_assigned);
            let user = self.inventory.main_user(work).filter(|_| is_elsewhere);
            let expect = |user: &User| cx.probes.expect(Probe::Stray, Some(&user.name()));
            *awaited = user.map(|user| awaited.take().unwrap_or_else(|| expect(user)));
        }
    }

    fn begin(&mut self, work: &str, action: ProbeAction) {
        let user = self.inventory.main_user(work).cloned();
        let (name, results) = (work.to_owned(), self.results.sender());
        let spawned = Builder::new().name("stray probe".into()).spawn(move || {
            let sighting = user.map_or(Sighting::Absent, |user| carry_out(&name, &user, action));
            results.send((name, action, sighting));
        });
        if let Err(why) = spawned {
            let sighting = Sighting::Failed(format!("cannot start a thread: {why}"));
            self.results
                .sender()
                .send((work.to_owned(), action, sighting));
        } else if action != ProbeAction::Stop {
            // A stop may take longer, and is reported from its beginning.
            self.running.insert(work.to_owned(), None);
        }
    }
}

impl Part for Strays {
    type Uses<'a> = Option<&'a Adoption>;

    fn handle(&mut self, cx: &mut Context, adoption: Self::Uses<'_>, wait: &mut Wait<'_>) {
        let at = now();
        let mut changed = self
            .inventory
            .update(cx, adoption.is_some_and(Adoption::has_systemd));
        // A service's sockets, timer and parts are known only after its adoption.
        changed.extend(adoption.into_iter().flat_map(|one| one.take_adopted(wait)));
        for work in changed {
            self.prober.set(at, &work, self.inventory.target(&work));
            self.replies.follow(&work, &self.inventory);
        }
        for (work, action, sighting) in self.results.take(wait) {
            if action == ProbeAction::Stop
                && sighting == Sighting::Absent
                && let Some(user) = self.inventory.main_user(&work)
            {
                let (name, place) = (user.name(), &user.place);
                let text = format!(
                    "stopped {name}, which was running on {} without its group",
                    place.node
                );
                let kind = if user.is_unit { "unit" } else { "trouble" };
                cx.journal
                    .log_event(new_event(kind, &[&name, &place.group], text));
            }
            self.running.remove(&work);
            self.prober.on_result(at, &work, sighting);
        }
        let has_lease = cx.node.lease().acts(at);
        if let Some(last) = std::mem::replace(&mut self.leased_at, has_lease.then_some(at)) {
            let lapse = Some(cx.lease_lapsed_at).filter(|lapse| *lapse > last);
            let held_until = at.min(cx.node.lease().acts_until);
            self.prober.on_lease_held(lapse.unwrap_or(held_until));
        }
        let is_in_use = |work: &str| {
            self.inventory
                .users(work)
                .any(|user| cx.node.may_be_running(&user.place.group))
        };
        for (work, action) in self.prober.poll(at, has_lease, is_in_use) {
            self.begin(&work, action);
        }
        self.expect_results(cx);
        let faults = self.prober.strays().iter().filter_map(|(work, stray)| {
            let user = self.inventory.main_user(work)?;
            Some(Fault::of(user.name(), stray, !user.is_unit))
        });
        cx.node_faults
            .set(Reporter::Strays, faults.map(NodeFault::Stray));
        self.delegations.poll(cx, wait);
        let gaps = Vec::from_iter(self.find_gaps());
        let replies = self.replies.update(&self.prober, &self.inventory);
        // A joiner's first report has the oldest encoding, which would drop the replies.
        if cx.node.views().cluster.has_level(Level::SEVEN) {
            cx.node.set_agent_replies(clock(), replies);
        }
        cx.changed |= Topics::GAPS.only_if(gaps != self.gaps);
        self.gaps = gaps;
        wait.until(self.prober.timers());
        wait.on(Topics::DATABASE | Topics::STANDING | Topics::REPORTS);
        wait.at_most_every(RUN_INTERVAL_MIN);
    }
}

fn carry_out(work: &str, user: &User, action: ProbeAction) -> Sighting {
    let result = if user.is_unit {
        probe_service(work, action)
    } else {
        probe_agent(&user.place, action, user.may_run_here)
    };
    result.unwrap_or_else(|why| Sighting::Failed(why.0))
}
