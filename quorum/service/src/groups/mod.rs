//! Runs and watches this node's groups.

pub(crate) mod adoption;
pub(crate) mod copies;
pub(crate) mod data_disks;
pub(crate) mod departure;
pub(crate) mod experimental;
pub(crate) mod failures;
pub(crate) mod fitness;
pub(crate) mod followed;
pub(crate) mod guests;
pub(crate) mod health_checks;
pub(crate) mod held;
pub(crate) mod monitors;
mod resource_events;
pub(crate) mod rights;
mod steps;
pub(crate) mod strays;
pub(crate) mod tolerance;
pub(crate) mod unfenced;

use crate::base::schedule::Scheduled;
use crate::base::{Context, clock, event_text};
use crate::groups::resource_events::report_resource_event;
use crate::membership::links;
use crate::membership::versions::Reports;
use adoption::Adoption;
use fitness::Fitness;
use followed::Follower;
use health_checks::HealthChecks;
use held::HeldGroupFiles;
use monitors::MonitorEvent;
use monitors::Monitors;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::resource::{Order, ResourceUpdate};
use quorum_resources::kinds::ParameterUpdates;
use rights::Rights;
use std::collections::BTreeMap;

/// Everything that runs and watches this node's resources.
pub(crate) struct Resources {
    pub(crate) monitors: Monitors,
    pub(crate) data_disks: Scheduled<data_disks::DataDisks>,
    pub(crate) storage: Scheduled<unfenced::StorageGuard>,
    pub(crate) health_checks: HealthChecks,
    pub(crate) held: HeldGroupFiles,
    pub(crate) parameter_updates: ParameterUpdates,
    pub(crate) rights: Scheduled<Rights>,
    pub(crate) fitness: Fitness,
    pub(crate) failures: failures::LocalFailures,
    pub(crate) follower: Scheduled<Follower>,
    /// Controls the systemd services that are resources. `None` if this node does not use the
    /// host's standard directories, in which case it must not touch the host's systemd.
    pub(crate) adoption: Option<Adoption>,
    pub(crate) departure: Scheduled<departure::Departure>,
    pub(crate) strays: Scheduled<strays::Strays>,
    /// When each pending start or stop was requested, by group name and resource name.
    pub(crate) pending_since: BTreeMap<(String, String), Instant>,
}

impl Resources {
    /// Applies a change of the groups or their settings.
    pub(crate) fn on_database_change(&mut self, cx: &Context) {
        self.rights.invalidate();
        self.data_disks.invalidate();
        self.storage.on_database_change(cx);
        if let Some(name) = cx.node.name_of(cx.me) {
            let views = cx.node.views();
            self.fitness.update_groups(&cx.seat.name, name, views);
        }
        self.follower.invalidate();
        let (node, groups) = (cx.name_of(cx.me), &cx.node.views().groups);
        if let Err(why) = self.parameter_updates.publish(&cx.seat.name, &node, groups) {
            cx.journal
                .log_event(event_text::trouble_event("monitor", why.0));
        }
        if let Err(why) = self
            .held
            .update(&cx.name_of(cx.me), &cx.node.views().groups)
        {
            let why = format!("cannot suspend the health checks of a held group: {why}");
            cx.journal
                .log_event(event_text::trouble_event("monitor", why));
        }
    }

    /// Passes an order to the monitors.
    pub(crate) fn execute(&mut self, cx: &Context, order: Order) {
        match &order {
            Order::Prolong(until) => {
                self.data_disks.extend_lease(*until);
                self.storage.extend_lease(cx, *until);
            }
            Order::Start(unit, _) => {
                self.rights.publish_before_order(cx);
                self.monitors
                    .set_unreachable_peers(links::unreachable_peer_addresses(cx));
                self.monitors.watchdog.prepare(cx, unit);
            }
            Order::Stop(unit, _) => {
                self.rights.publish_before_order(cx);
                let name = (unit.group.clone(), unit.resource.clone());
                self.pending_since.insert(name, now());
            }
            Order::Thaw(group, _) => {
                if !self.storage.reopen(cx, group) {
                    return;
                }
            }
            Order::End(group, assignment) => self.data_disks.on_terminated(group, *assignment),
        }
        self.monitors.send_order(order);
    }

    /// Releases all systemd services from the cluster's control.
    pub(crate) fn release_units(&mut self) {
        if let Some(adoption) = self.adoption.take() {
            adoption.release_all();
        }
    }

    /// Logs a monitor's event, and passes it to the node.
    pub(crate) fn on_monitor_event(
        &mut self,
        cx: &mut Context,
        versions: &mut Reports,
        event: MonitorEvent,
    ) {
        self.data_disks.on_monitor_event(cx);
        match event {
            MonitorEvent::Freezer(has_freezer) => {
                cx.node.set_has_freezer(clock(), has_freezer);
            }
            MonitorEvent::FoundSome(found) => cx.node.on_partial_inventory(clock(), found),
            MonitorEvent::Found(found) => cx.node.on_final_inventory(clock(), found),
            MonitorEvent::ResourceUpdate(update) => {
                report_resource_event(cx, self, &update);
                if let ResourceUpdate::Failed(unit, _)
                | ResourceUpdate::Failing(unit, _)
                | ResourceUpdate::Unfit(unit, _) = &update
                {
                    self.fitness.on_group_failure(&unit.group);
                }
                if let ResourceUpdate::Online(unit) = &update {
                    self.storage.on_resource_online(&unit.group);
                }
                let group = update.group().to_owned();
                self.failures.update(cx, &group);
                cx.node.on_monitor_event(clock(), update);
                self.failures.update(cx, &group);
            }
            MonitorEvent::Unlogged(update) => cx.node.on_monitor_event(clock(), update),
            MonitorEvent::LogOnly(update) => report_resource_event(cx, self, &update),
            MonitorEvent::Hung(units, why) => {
                cx.journal
                    .log_event(event_text::hung_monitor_event(&units, why));
            }
            MonitorEvent::OldMonitorGroups(groups) => {
                versions.set_old_monitor_groups(groups);
            }
            MonitorEvent::Error(why) => {
                cx.journal
                    .log_event(event_text::trouble_event("monitor", why));
            }
        }
    }

    /// Updates the systemd services that are under the cluster's control.
    pub(crate) fn update_adoption(&mut self, cx: &Context) {
        if let Some(adoption) = &mut self.adoption {
            let own_name = cx.node.name_of(cx.me);
            adoption.update_groups(cx.node.views(), own_name.unwrap_or(&cx.seat.own_name));
        }
    }
}
