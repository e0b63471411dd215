//! Takes control of the systemd services that are cluster resources. This happens on every node,
//! not only where a service's group runs. These services start neither at boot nor outside
//! their groups. The module `strays` stops those that run anyway.
//!
//! A dedicated thread talks to systemd, which may be slow.

use crate::base::schedule::{ResultSender, Results, Wait};
use quorum_arbiter::host::now;
use quorum_core::SharedMap;
use quorum_core::change::Verb;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::{Group, Resource, Views, configured_name, instance_name};
use quorum_resources::kinds::unit::TimerUnits;
use quorum_resources::kinds::{Outcome, Trouble, unit};
use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// Delay before a failed step is retried: systemd may be briefly unavailable, or an operator may
/// fix the cause.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Interval between two searches for services that have been enabled again.
const RECHECK_INTERVAL: Duration = Duration::from_mins(1);

/// The group that a systemd service belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
struct UnitGroup {
    group: String,
    /// Whether the group is assigned to this node.
    is_here: bool,
    /// The timer that starts the service, if the resource is a timer.
    timer: Option<TimerUnits>,
}

type Services = BTreeMap<String, UnitGroup>;

/// The groups in the database, and this node's name.
type GroupsSnapshot = (SharedMap<String, Group>, String);

/// Adopts and releases systemd services as the database changes.
pub(crate) struct Adoption {
    known: GroupsSnapshot,
    /// The worker thread and its channel, or `None` on a host without systemd.
    orders: Option<(Sender<GroupsSnapshot>, JoinHandle<()>)>,
    adopted: Results<String>,
    /// Whether this machine is out of the cluster, and so controls no service.
    is_released: bool,
}

impl Adoption {
    /// Starts the thread. `report` receives messages for the operator.
    pub(crate) fn start(report: impl Fn(String) + Send + 'static) -> io::Result<Self> {
        let mut orders = None;
        let adopted = Results::default();
        let adopted_tx = adopted.sender();
        if quorum_host::systemd::is_running() {
            let (orders_in, inbox) = channel();
            let thread = std::thread::Builder::new()
                .name("adoption".into())
                .spawn(move || run(&inbox, &adopted_tx, &report))?;
            orders = Some((orders_in, thread));
        }
        Ok(Self {
            known: GroupsSnapshot::default(),
            orders,
            adopted,
            is_released: false,
        })
    }

    pub(super) const fn has_systemd(&self) -> bool {
        self.orders.is_some()
    }

    /// Returns the services that have been adopted since the last call.
    pub(super) fn take_adopted(&self, wait: &Wait<'_>) -> Vec<String> {
        self.adopted.take(wait).into()
    }

    /// Passes a change of the database on to the thread.
    pub(crate) fn update_groups(&mut self, views: &Views, own_name: &str) {
        let (groups, name) = &self.known;
        if name == own_name && views.groups.changed_since(groups).is_empty() {
            return;
        }
        self.known = (views.groups.clone(), own_name.to_owned());
        self.send_groups();
    }

    /// Releases all services, or adopts them again.
    pub(super) fn set_released(&mut self, is_released: bool) {
        if std::mem::replace(&mut self.is_released, is_released) != is_released {
            self.send_groups();
        }
    }

    fn send_groups(&self) {
        let groups = if self.is_released {
            GroupsSnapshot::default()
        } else {
            self.known.clone()
        };
        if let Some((orders, _)) = &self.orders {
            // Sending fails only if the thread has exited, and then the service is gone too.
            let _ended = orders.send(groups);
        }
    }

    /// Releases all services when this machine leaves the cluster. Otherwise systemd would keep
    /// refusing to start them.
    pub(crate) fn release_all(self) {
        if let Some((orders, thread)) = self.orders {
            let _ended = orders.send(GroupsSnapshot::default());
            drop(orders);
            let _ended = thread.join();
        }
    }
}

/// Returns the systemd services that are configured as cluster resources.
fn services_of((groups, own_name): &GroupsSnapshot) -> Services {
    let mut services = Services::new();
    for group in groups.values() {
        for (service, timer) in group.resources.values().filter_map(units_of) {
            if services.get(&service).is_some_and(|home| home.is_here) {
                continue;
            }
            // An instance writes its own key into the drop-in when it starts.
            let name = group.parent().map(|parent| instance_name(parent, ""));
            let home = UnitGroup {
                group: name.unwrap_or_else(|| group.name.clone()),
                is_here: group.node() == Some(own_name),
                timer,
            };
            services.insert(service, home);
        }
    }
    services
}

/// Returns the full name of a resource's systemd service, and the timer that starts it.
pub(super) fn units_of(resource: &Resource) -> Option<(String, Option<TimerUnits>)> {
    let facts = TypeFacts::of(&resource.kind);
    if facts.is_timer() {
        let units = TimerUnits::of(&resource.parameters).ok()?;
        return Some((units.service.clone(), Some(units)));
    }
    let name = resource
        .parameters
        .get("unit")
        .filter(|_| facts.is_systemd_unit())?;
    Some((unit::full_service_name(name.trim()).ok()?, None))
}

/// Returns a remark for each systemd unit that a deletion gives back to the nodes.
pub(crate) fn release_remarks(verb: &Verb, views: &Views) -> Vec<String> {
    let (group, only) = if let Verb::DeleteGroup { group, .. } = verb {
        (group, None)
    } else if let Verb::RemoveResource { group, resource } = verb {
        (group, Some(resource))
    } else {
        return Vec::new();
    };
    let resources = views
        .configured_group(group)
        .into_iter()
        .flat_map(|group| group.resources.values());
    let removed = resources.filter(|one| only.is_none_or(|name| *name == one.name));
    removed.filter_map(units_of).map(release_remark).collect()
}

/// Returns a remark for each systemd unit that is a resource in `before`, but not in `after`.
pub(crate) fn release_remarks_between(before: &Views, after: &Views) -> Vec<String> {
    let units = |views: &Views| -> BTreeMap<_, _> {
        let groups = views.configured_groups().filter(|group| !group.deleting);
        groups
            .flat_map(|group| group.resources.values())
            .filter_map(units_of)
            .collect()
    };
    let (mut released, kept) = (units(before), units(after));
    released.retain(|service, _| !kept.contains_key(service));
    released.into_iter().map(release_remark).collect()
}

fn release_remark((service, timer): (String, Option<TimerUnits>)) -> String {
    let unit = timer.map_or(service, |units| units.timer);
    format!(
        "{unit} is left stopped and disabled on every node. To run it without the cluster: \
         systemctl enable --now {unit}"
    )
}

fn run(
    inbox: &Receiver<GroupsSnapshot>,
    adopted_tx: &ResultSender<String>,
    report: &dyn Fn(String),
) {
    let mut services = Services::new();
    let mut adopted = Services::new();
    // The errors that have already been reported, by unit.
    let mut errors: BTreeMap<String, Trouble> = BTreeMap::new();
    let mut recheck_at = now() + RECHECK_INTERVAL;
    loop {
        let until_recheck = recheck_at.saturating_since(now());
        let pause = if errors.is_empty() {
            until_recheck
        } else {
            until_recheck.min(RETRY_INTERVAL)
        };
        match inbox.recv_timeout(pause) {
            // Only the latest snapshot matters.
            Ok(known) => services = services_of(&inbox.try_iter().last().unwrap_or(known)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        // Release first, because a timer may have passed from one service to another.
        let gone = adopted.keys().filter(|unit| !services.contains_key(*unit));
        for unit in gone.cloned().collect::<Vec<String>>() {
            let done = unit::release(&unit);
            if done.is_ok() {
                adopted.remove(&unit);
            }
            record_outcome(&mut errors, &unit, &unit, done, report);
        }
        let is_recheck = now() >= recheck_at;
        if is_recheck {
            recheck_at = now() + RECHECK_INTERVAL;
        }
        for (unit, home) in &services {
            if adopted.get(unit) == Some(home) && !errors.contains_key(unit) {
                if !is_recheck || !starts_at_boot(unit, home) {
                    continue;
                }
                let group = configured_name(&home.group);
                report(format!(
                    "{group}: {unit} was enabled again, and would run without its group at boot. \
                     Stop whatever enables it, such as a playbook"
                ));
            }
            let mut log = |text: &str| report(text.to_owned());
            let done = match &home.timer {
                Some(timer) => timer.adopt(&home.group, &mut log),
                None => unit::adopt(unit, &home.group, &mut log),
            };
            if adopted.insert(unit.clone(), home.clone()).as_ref() != Some(home) || done.is_ok() {
                adopted_tx.send(unit.clone());
            }
            record_outcome(
                &mut errors,
                unit,
                configured_name(&home.group),
                done,
                report,
            );
        }
    }
}

/// Returns whether the service or its timer is known to be enabled.
fn starts_at_boot(service: &str, home: &UnitGroup) -> bool {
    let timer = home.timer.as_ref();
    unit::is_enabled(service) == Ok(true) || timer.is_some_and(|one| one.is_enabled() == Ok(true))
}

/// Reports each failure once, and forgets it after a success.
fn record_outcome(
    errors: &mut BTreeMap<String, Trouble>,
    unit: &str,
    of: &str,
    done: Outcome,
    report: &dyn Fn(String),
) {
    match done {
        Ok(()) => drop(errors.remove(unit)),
        Err(why) => {
            if errors.get(unit) != Some(&why) {
                report(format!("{of}: {why}"));
            }
            errors.insert(unit.to_owned(), why);
        }
    }
}
