//! The thread that makes the attempts of all checks, at the times that their tallies choose.

use super::network::Network;
use super::program::ProgramRunner;
use super::results::Results;
use crate::base::evidence::Probes;
use crate::base::{Event, EventSender};
use quorum_arbiter::host::now;
use quorum_core::conditions::Probe;
use quorum_core::health_check::{Attempt, Target, Watch};
use quorum_core::resource::Unit;
use quorum_host::process::pre_exec::raise_file_limit;
use quorum_resources::kinds::Place;
use quorum_resources::monitor::output;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// The suffixes of a resource's name for the files with the output of a failed check. The second
/// file exists only during a start, so that a restart keeps the output of the failure that caused
/// it.
pub(crate) const OUTPUT_SUFFIXES: [&str; 2] = ["@check", "@start"];

/// The number of checks at which the limit on open files is raised. Each check that hangs holds a
/// socket, and the usual limit is 1,024.
const MANY_CHECKS: usize = 128;

/// A resource with its new watch, or with `None` to stop checking it.
pub(super) type Request = (Unit, Option<(Watch, Place)>);

struct Watcher {
    probes: Probes,
    network: Network,
    programs: ProgramRunner,
    results: Results,
    inbox: EventSender,
}

/// Starts the thread, which runs until the returned sender is dropped.
pub(super) fn start(
    probes: Probes,
    programs: ProgramRunner,
    results: Results,
    inbox: EventSender,
) -> io::Result<UnboundedSender<Request>> {
    let (sender, mut requests) = unbounded_channel::<Request>();
    let network = Network::new()?;
    let watcher = Arc::new(Watcher {
        probes,
        network,
        programs,
        results,
        inbox,
    });
    quorum_net::runtime::thread("health-checks", async move || {
        let mut tasks = BTreeMap::new();
        while let Some((unit, watch)) = requests.recv().await {
            watcher.results.forget(&unit);
            let previous = match watch {
                Some((watch, place)) => {
                    let task = Arc::clone(&watcher).watch(unit.clone(), watch, place);
                    tasks.insert(unit, tokio::spawn(task))
                }
                None => tasks.remove(&unit),
            };
            if let Some(task) = previous {
                task.abort();
            } else if tasks.len() == MANY_CHECKS {
                raise_file_limit();
            }
        }
    })?;
    Ok(sender)
}

impl Watcher {
    async fn watch(self: Arc<Self>, unit: Unit, watch: Watch, place: Place) {
        let mut tally = watch.tally(now());
        let check = &watch.check;
        let name = format!("{}.{}", unit.group, unit.resource);
        let evidence = self.probes.expect(Probe::HealthCheck, Some(&name));
        while let Some(due) = tally.next_attempt() {
            let pause = due.saturating_since(now());
            evidence.renew(pause.saturating_add(check.timeout));
            tokio::time::sleep(pause).await;
            let (began, mut output) = (now(), Vec::new());
            let attempt = match &check.target {
                Target::Tcp(host, port) => self.network.check_tcp(host, *port, check).await,
                // Boxed, so that an idle task does not hold the memory of a TLS connection.
                Target::Http(url) => {
                    Box::pin(self.network.check_http(url, check, &mut output)).await
                }
                Target::Program(line) => {
                    let task = self.programs.task(line, check.timeout, &unit, &place);
                    self.programs.run(&task, &mut output).await
                }
            };
            self.keep_output(&unit, tally.is_starting(), &attempt, &output);
            if let Some(verdict) = tally.record(began, now(), attempt.clone()) {
                self.results
                    .record(&unit, check.digest(), tally.is_starting(), attempt);
                let verdict = Box::new((unit.clone(), watch.serial, verdict));
                let _ended = self.inbox.send(Event::CheckVerdict(verdict));
            }
        }
    }

    /// Saves the output of a failed attempt for `qctl why`. No verdict depends on these files, so
    /// errors are ignored.
    fn keep_output(&self, unit: &Unit, is_starting: bool, attempt: &Attempt, bytes: &[u8]) {
        let file = || {
            let name = unit.resource.clone() + OUTPUT_SUFFIXES[usize::from(is_starting)];
            output::file(
                &output::directory(&self.programs.monitor),
                &unit.group,
                &name,
            )
        };
        match attempt {
            Attempt::Passed if is_starting => drop(file().map(std::fs::remove_file)),
            Attempt::Failed(_) if !is_starting || !bytes.is_empty() => {
                let bytes = &bytes[..bytes.len().min(output::TAIL_BYTES)];
                drop(file().map(|file| output::save(&file, bytes)));
            }
            Attempt::Passed | Attempt::Failed(_) | Attempt::Inconclusive(_) => {}
        }
    }
}
