//! Freezes resources as a fallback. This is needed when a resource's deadline has passed and its
//! monitor has not confirmed a freeze.
//!
//! Both the keeper process and the monitor freeze a resource at its deadline. This thread freezes
//! the resource if both hang. It is separate from the supervisor thread, which may be blocked on
//! the hung monitor.
//!
//! Invariants:
//! * it acts only after the deadline that the monitor was last given, so it never stops what may
//!   run;
//! * a resource stays overdue until a search has either found it or shown that it is gone;
//! * a restarted service takes the lease that its predecessor has published as the deadline, until
//!   the monitor has reported its own. A restart therefore gives a hung monitor no second lease;
//! * the monitor is ordered to freeze whatever was frozen from here. Otherwise it could wake up to
//!   a renewed lease and take a frozen resource for a running one. The usual thaw then applies.

use super::links::{ConnectedMonitors, socket_in};
use quorum_arbiter::host::now;
use quorum_arbiter::host::realtime::make_thread_preferred;
use quorum_arbiter::process::{descriptors, periodic};
use quorum_core::Instant;
use quorum_core::times::ClusterTimes;
use quorum_resources::monitor::{State, Status, outside};
use quorum_resources::watchdog;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The supervisor's handle to the backstop thread. Dropping it stops the thread.
pub(super) struct Backstop {
    shared: Arc<Shared>,
    wake: SyncSender<()>,
    /// The end of the lease that the previous service has published.
    inherited: Instant,
}

struct Shared {
    /// The backstop thread holds this lock while it freezes resources, so that the supervisor
    /// cannot send a start or thaw meanwhile.
    unconfirmed: Mutex<GuardedResources>,
    monitors: ConnectedMonitors,
    /// The directory of the monitors' sockets.
    dir: PathBuf,
}

/// The resources that may be running, by the names of the monitor and of the resource.
#[derive(Default)]
struct GuardedResources(BTreeMap<(String, String), Phase>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// The monitor has not replied to this service yet. Contains the previous service's deadline.
    Inherited(Instant),
    /// The resource may run until this time, or until the common deadline if that is later.
    Leased(Instant),
    /// The backstop has frozen the resource in part, and repeats that up to this many times.
    Unfinished(u32),
    /// The backstop has frozen the resource as far as it can.
    Frozen,
}

/// The number of passes that fit into the time that the other nodes allow for a freeze.
const PASSES: u32 = 4;

impl Phase {
    fn deadline(self, common: Instant) -> Option<Instant> {
        match self {
            Self::Inherited(until) => Some(until),
            Self::Leased(until) => Some(until.max(common)),
            Self::Unfinished(_) => Some(common),
            Self::Frozen => None,
        }
    }

    const fn after_freeze(self, is_complete: bool) -> Self {
        match (self, is_complete) {
            (_, true) | (Self::Frozen | Self::Unfinished(..=1), _) => Self::Frozen,
            (Self::Unfinished(left), _) => Self::Unfinished(left - 1),
            (Self::Inherited(_) | Self::Leased(_), _) => Self::Unfinished(PASSES - 1),
        }
    }
}

impl Backstop {
    /// Starts the thread. `report` gets a text for the journal after each freeze.
    pub(super) fn start(
        monitors: ConnectedMonitors,
        dir: PathBuf,
        times: &ClusterTimes,
        inherited: Instant,
        report: impl Fn(String) + Send + 'static,
    ) -> std::io::Result<Self> {
        descriptors::reserve(descriptors::FOR_MANY_THREADS)?;
        periodic::reserve()?;
        let shared = Arc::new(Shared {
            unconfirmed: Mutex::default(),
            monitors,
            dir,
        });
        let (wake, woken) = sync_channel(1);
        // The other nodes allow `times.freeze` for freezing after the deadline. Keep the grace
        // period short, to leave most of that time for the freeze itself.
        let (for_thread, grace) = (Arc::clone(&shared), times.freeze / PASSES);
        std::thread::Builder::new()
            .name("backstop".into())
            .spawn(move || for_thread.run(&woken, grace, report))?;
        Ok(Self {
            shared,
            wake,
            inherited,
        })
    }

    /// Starts guarding the resources that this monitor was already running when the service
    /// started.
    pub(super) fn guard_inherited_resources(&self, monitor: &str) {
        for name in outside::names(&socket_in(&self.shared.dir, monitor)) {
            self.set_phase(monitor, &name, Phase::Inherited(self.inherited));
        }
    }

    /// Call this before a resource is started or thawed.
    pub(super) fn guard_resource(&self, monitor: &str, name: &str) {
        // An earlier freeze may have used the spares.
        let _still_short = descriptors::reserve(descriptors::FOR_MANY_THREADS);
        self.set_phase(monitor, name, Phase::Leased(Instant::ZERO));
    }

    /// Records the status of every resource that a newly connected monitor lists.
    pub(super) fn observe_all(&self, monitor: &str, list: &[Status]) {
        let is_listed = |name: &String| list.iter().any(|status| status.group == *name);
        (self.shared.lock().0).retain(|(of, name), _| of != monitor || is_listed(name));
        for status in list {
            self.observe(monitor, status);
        }
    }

    /// Records a monitor's report on one resource.
    pub(super) fn observe(&self, monitor: &str, status: &Status) {
        let key = (monitor.to_owned(), status.group.clone());
        let mut unconfirmed = self.shared.lock();
        // Older monitors do not report `is_silent`.
        let is_silent = status.is_silent.unwrap_or(status.state == State::Frozen);
        if is_silent || !status.state.is_there() {
            unconfirmed.0.remove(&key);
        } else if let Some(Phase::Frozen | Phase::Unfinished(_)) = unconfirmed.0.get(&key) {
            // Repeat the freeze order. The first order was issued while the monitor was
            // disconnected, or had no effect because it arrived during a thaw.
            self.shared.order_freeze(monitor, &status.group);
        } else {
            let until = Instant::since_zero(Duration::from_nanos(status.until_ns));
            unconfirmed.0.insert(key, Phase::Leased(until));
            self.wake();
        }
    }

    fn set_phase(&self, monitor: &str, name: &str, phase: Phase) {
        let key = (monitor.to_owned(), name.to_owned());
        self.shared.lock().0.insert(key, phase);
        self.wake();
    }

    fn wake(&self) {
        // A full channel will wake the thread anyway.
        let _full = self.wake.try_send(());
    }
}

impl GuardedResources {
    fn next_deadline(&self, common: Instant) -> Option<Instant> {
        let phases = self.0.values();
        phases.filter_map(|phase| phase.deadline(common)).min()
    }

    /// Returns the resources whose deadline had passed by `at`, by monitor.
    fn overdue(&self, at: Instant, common: Instant) -> BTreeMap<String, BTreeSet<String>> {
        let mut overdue: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for ((monitor, name), phase) in &self.0 {
            if phase.deadline(common).is_some_and(|until| until <= at) {
                overdue
                    .entry(monitor.clone())
                    .or_default()
                    .insert(name.clone());
            }
        }
        overdue
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, GuardedResources> {
        let unconfirmed = self.unconfirmed.lock();
        unconfirmed.unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, woken: &Receiver<()>, grace: Duration, report: impl Fn(String)) {
        // Best effort, as in the monitor.
        let _unprivileged = make_thread_preferred();
        loop {
            let (due, at) = (
                self.lock().next_deadline(self.monitors.common_deadline()),
                now(),
            );
            let left = due.map_or(Duration::MAX, |due| due.saturating_since(at));
            if left.is_zero() {
                // Count the grace period from now, not from the deadline. If the host was
                // suspended, the monitors woke up late too.
                std::thread::sleep(grace);
                self.freeze_overdue(at).into_iter().for_each(&report);
            } else if woken.recv_timeout(left) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    }

    /// Freezes the overdue resources. Returns the text for the journal, if there were any.
    fn freeze_overdue(&self, at: Instant) -> Option<String> {
        let mut unconfirmed = self.lock();
        if !descriptors::make_room() {
            return None;
        }
        let overdue = unconfirmed.overdue(at, self.monitors.common_deadline());
        let (mut resources, mut monitors) = (Vec::new(), Vec::new());
        for (monitor, names) in &overdue {
            // Another thread may have taken the free descriptors. The next pass tries again.
            let Ok(found) = outside::try_find(&socket_in(&self.dir, monitor), names) else {
                continue;
            };
            // A refused start leaves nothing behind and produces no report.
            let is_absent = |name: &&String| !found.iter().any(|one| one.name == **name);
            for name in names.iter().filter(is_absent) {
                unconfirmed.0.remove(&(monitor.clone(), name.clone()));
            }
            monitors.extend(found.iter().map(|_| monitor));
            resources.extend(found);
        }
        let outcomes = outside::freeze(&resources);
        for (one, _) in resources
            .iter()
            .zip(&outcomes)
            .filter(|(_, outcome)| outcome.is_ok())
        {
            // Without this record, an armed watchdog would reset the host for its hung monitor.
            let _best_effort = watchdog::Files::new(&self.dir).record_freeze(&one.name, at);
        }
        for ((monitor, one), outcome) in monitors.into_iter().zip(&resources).zip(&outcomes) {
            if let Some(phase) = unconfirmed.0.get_mut(&(monitor.clone(), one.name.clone())) {
                *phase = phase.after_freeze(outcome.is_ok());
            }
            self.order_freeze(monitor, &one.name);
        }
        let titles = resources.iter().zip(outcomes);
        let titles = titles.map(|(one, outcome)| match outcome {
            Ok(()) => one.title(),
            Err(why) => format!("{} (incomplete: {why})", one.title()),
        });
        let titles = titles.collect::<Vec<_>>().join(", ");
        (!resources.is_empty()).then(|| {
            format!(
                "the lease expired and no monitor confirmed the freeze, so the service froze {titles}"
            )
        })
    }

    fn order_freeze(&self, monitor: &str, name: &str) {
        if let Some(client) = self.monitors.client(monitor) {
            // If the connection is lost, `observe` repeats the command when the next connection
            // lists the monitor's resources.
            let _disconnected = client.send_freeze(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Backstop, ConnectedMonitors, GuardedResources, Phase, Shared, now};
    use quorum_core::Instant;
    use quorum_core::ids::Mode;
    use quorum_core::times::{ClusterTimes, Profile};
    use std::time::Duration;
    use test_support::Scratch;

    #[test]
    fn resource_is_overdue_only_after_its_monitors_deadline() {
        let at = |ms| Instant::since_zero(Duration::from_millis(ms));
        let phases = [
            ("started", Phase::Leased(Instant::ZERO)),
            ("adopted", Phase::Leased(at(200))),
            ("unreached", Phase::Inherited(at(300))),
            ("frozen", Phase::Frozen),
        ];
        let phases = phases.map(|(name, phase)| (("monitor".into(), name.into()), phase));
        let unconfirmed = GuardedResources(phases.into());
        let overdue = |now, common| {
            let overdue = unconfirmed.overdue(at(now), at(common));
            overdue.into_values().flatten().collect::<Vec<_>>()
        };
        assert!(overdue(99, 100).is_empty());
        assert_eq!(overdue(100, 100), ["started"]);
        assert!(overdue(200, 900).is_empty(), "the lease was renewed");
        assert_eq!(overdue(300, 900), ["unreached"], "it got no renewal");
        assert_eq!(overdue(900, 900), ["adopted", "started", "unreached"]);
    }

    #[test]
    fn a_restart_gives_a_hung_monitor_no_second_lease() {
        let dir = Scratch::vacant();
        let files = dir.join("monitor.sock.groups");
        std::fs::create_dir_all(&files).unwrap();
        std::fs::write(files.join("web"), "").unwrap();
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        let published = now() + Duration::from_secs(3600);
        let monitors = ConnectedMonitors::default();
        let backstop = Backstop::start(monitors, dir.clone(), &times, published, drop).unwrap();
        backstop.guard_inherited_resources("monitor");
        // The lease that the new service gets does not reach that monitor.
        let renewed = published + times.lease;
        assert_eq!(
            backstop.shared.lock().next_deadline(renewed),
            Some(published)
        );
    }

    #[test]
    fn unreadable_files_and_unknown_processes_do_not_count_as_a_freeze() {
        let dir = Scratch::vacant();
        let phases = ["gone", "there"].map(|name| {
            let key = ("monitor".into(), name.into());
            (key, Phase::Leased(Instant::ZERO))
        });
        let shared = Shared {
            unconfirmed: GuardedResources(phases.into()).into(),
            monitors: ConnectedMonitors::default(),
            dir: dir.clone(),
        };
        let phases = || shared.lock().0.values().copied().collect::<Vec<_>>();
        // Unlike missing permissions, a file in place of the directory also stops root.
        let files = dir.join("monitor.sock.groups");
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(&files, "").unwrap();
        assert_eq!(shared.freeze_overdue(Instant::ZERO), None);
        assert_eq!(phases(), [Phase::Leased(Instant::ZERO); 2]);

        std::fs::remove_file(&files).unwrap();
        std::fs::create_dir(&files).unwrap();
        std::fs::write(files.join("there"), "").unwrap();
        for _ in 0..super::PASSES {
            let report = shared.freeze_overdue(Instant::ZERO).unwrap();
            let end = "froze there (incomplete: its processes were not found)";
            assert!(report.ends_with(end), "{report}");
        }
        assert_eq!(phases(), [Phase::Frozen]);
    }
}
