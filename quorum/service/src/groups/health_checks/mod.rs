//! Carries out the core's [health checks](quorum_core::health_check).
//!
//! One thread runs all checks, each as an async task, so a check that hangs delays no other. The
//! node's thread receives an event only when a verdict changes. Response bodies and program output
//! never reach that thread: they go to files that only the service's user can read.

mod network;
mod program;
mod readiness;
mod request_first;
mod resolver;
mod results;
mod tls;
mod watcher;

use super::Resources;
use crate::base::evidence::Probes;
use crate::base::journal::time_text;
use crate::base::{Context, EventSender, clock, event_text};
use crate::groups::resource_events::report_resource_event;
use program::ProgramRunner;
use quorum_arbiter::host::node_files::Places;
use quorum_core::health_check::CheckOutput;
use quorum_core::node::Node;
use quorum_core::resource::{ResourceUpdate, Unit};
use quorum_core::times::text::whole_ms;
use quorum_resources::kinds::Place;
use readiness::ReadinessFiles;
pub(crate) use results::{CheckResult, Results};
use std::io;
use std::path::PathBuf;
use tokio::sync::mpsc::UnboundedSender;
pub(crate) use watcher::OUTPUT_SUFFIXES;
use watcher::Request;

/// The node's handle to the thread that runs the checks. Dropping it cancels them.
pub(crate) struct HealthChecks {
    requests: UnboundedSender<Request>,
    readiness: ReadinessFiles,
    pub(crate) results: Results,
}

impl HealthChecks {
    /// Starts the thread, and gives `node` the readiness that an earlier service stored.
    pub(crate) fn start(
        probes: &Probes,
        program: PathBuf,
        places: &Places,
        node: &mut Node,
        inbox: EventSender,
    ) -> io::Result<Self> {
        let readiness = ReadinessFiles::open(places.run.join("readiness"))?;
        for (unit, stored) in readiness.load()? {
            node.restore_readiness(unit, stored);
        }
        let (monitor, results) = (places.monitor(), Results::default());
        let programs = ProgramRunner { program, monitor };
        Ok(Self {
            requests: watcher::start(probes.clone(), programs, results.clone(), inbox)?,
            readiness,
            results,
        })
    }
}

impl Resources {
    /// Executes or logs one output of the core.
    pub(crate) fn on_check_output(&mut self, cx: &Context, output: CheckOutput) {
        let checks = &self.health_checks;
        match output {
            CheckOutput::Watch(unit, watch) => {
                let watch = place_of(cx, &unit).map(|place| (watch, place));
                let _ended = checks.requests.send((unit, watch));
            }
            CheckOutput::Unwatch(unit) => {
                let _ended = checks.requests.send((unit, None));
            }
            CheckOutput::Store(unit, readiness) => {
                if let Err(why) = checks.readiness.store(&unit, readiness) {
                    let name = format!("{}.{}", unit.group, unit.resource);
                    let why = format!("cannot store the state of its health check: {why}");
                    cx.journal.log_event(event_text::trouble_event(&name, why));
                }
            }
            CheckOutput::Online(unit) => {
                // Without a pending start, the event would be dropped as a repetition.
                let name = (unit.group.clone(), unit.resource.clone());
                self.pending_since.entry(name).or_insert(cx.started);
                report_resource_event(cx, self, &ResourceUpdate::Online(unit));
            }
            CheckOutput::Failed {
                unit,
                why,
                since,
                interval,
            } => {
                self.fitness.on_group_failure(&unit.group);
                let update = ResourceUpdate::Failing(unit, why);
                let Some((_, mut event)) = event_text::resource_event(&update, &cx.name_of(cx.me))
                else {
                    return;
                };
                let now = clock();
                let since = now
                    .clock
                    .wall_ms
                    .saturating_sub(whole_ms(now.at.saturating_since(since)));
                event.details.extend([
                    ("failing_since".into(), time_text(since).into()),
                    match interval {
                        Some(interval) => ("interval_ms".into(), whole_ms(interval).into()),
                        None => ("task".into(), "start".into()),
                    },
                ]);
                cx.journal.log_event(event);
            }
        }
    }
}

fn place_of(cx: &Context, unit: &Unit) -> Option<Place> {
    let group = cx.node.views().groups.get(&unit.group)?;
    let resource = group.resources.get(&unit.resource)?;
    let (cluster, node) = (&cx.seat.name, cx.name_of(cx.me));
    let mut place = Place::of_resource(cluster, &node, &group.name, &resource.name, &resource.kind);
    place.parameters.clone_from(&resource.parameters);
    if !resource.secrets().is_empty() {
        let root = cx.places.delivered_secrets();
        place.secrets = Some(root.join(&group.name).join(&resource.name));
    }
    Some(place)
}
