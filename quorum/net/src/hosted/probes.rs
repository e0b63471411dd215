//! Probes hosted disks, with one thread per disk. Each probe carries the list of cluster nodes (the
//! roster), which is how witnesses learn that list.

use super::client::{Caller, failure_reason};
use super::link::Link;
use super::lock;
use super::name::{DiskName, HostKind};
use super::roster::Roster;
use super::wire::Request;
use crate::identity::Fingerprint;
use crate::version::Build;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The pauses after a successful and after a failed probe.
pub(super) const PAUSE_AFTER_SUCCESS: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(250);

/// How many times longer the pauses are on a node that is not about to need the disks.
const RELAXED_FACTOR: u32 = 20;

/// How long a failure is retried at the normal rate, so that one lost probe is not reported.
const RELAX_FAILURE_AFTER: Duration = Duration::from_secs(10);

/// Every Nth probe imitates a takeover. It reconnects, because a firewall may pass only established
/// connections. It also sends more data than fits in a jumbo frame, to detect a wrong MTU.
const THOROUGH_PROBE_PERIOD: u64 = 5;
const PADDED_BYTES: usize = 10_000;

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of consecutive failed connections after which a witness's address is unreachable.
const ADDRESS_FAILURES_MAX: u32 = 2;

/// One node's probes of hosted disks. Dropping this value stops the probe threads.
pub struct Probes {
    caller: Arc<Caller>,
    running: BTreeMap<Fingerprint, (SyncSender<()>, Arc<Mutex<Probe>>)>,
}

struct Probe {
    roster: Roster,
    is_relaxed: bool,
    /// The latest result, or `None` before the first. A failure includes the time at which probes
    /// began to fail.
    result: Option<Result<(), (Instant, String)>>,
    /// The host's build, from its last reply.
    build: Option<Build>,
    /// Whether the host's last reply announced a clean shutdown.
    is_stopping: bool,
    /// The consecutive failed connections to each address of a witness that has several.
    address_failures: BTreeMap<SocketAddr, u32>,
}

/// A host's reply to a probe. Older nodes read only the build.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct ProbeReply {
    #[serde(flatten)]
    build: Build,
    #[serde(default)]
    is_stopping: bool,
}

impl ProbeReply {
    pub(super) fn own(is_stopping: bool) -> Vec<u8> {
        let build = Build::own();
        serde_json::to_vec(&Self { build, is_stopping }).unwrap_or_default()
    }
}

impl Probes {
    /// Creates an empty set of probes, which will connect through `caller`.
    pub const fn new(caller: Arc<Caller>) -> Self {
        Self {
            caller,
            running: BTreeMap::new(),
        }
    }

    /// Sets the disks to probe, each with its roster. Does not block. Returns `false` if the host has
    /// denied a thread, in which case the next call tries again.
    pub fn watch(&mut self, disks: Vec<(DiskName, Roster)>) -> bool {
        let mut is_complete = true;
        self.running
            .retain(|key, _| disks.iter().any(|(name, _)| name.fingerprint == *key));
        for (name, roster) in disks {
            if let Some((wake, probe)) = self.running.get(&name.fingerprint) {
                let mut probe = lock(probe);
                if probe.roster.differs_from(&roster) {
                    let _woken_already = wake.try_send(());
                }
                probe.roster = roster;
                continue;
            }
            let (key, result, build) = (name.fingerprint, None, None);
            let probe = Arc::new(Mutex::new(Probe {
                roster,
                result,
                build,
                is_relaxed: false,
                is_stopping: false,
                address_failures: BTreeMap::new(),
            }));
            let (wake, woken) = sync_channel(1);
            let (caller, shared) = (Arc::clone(&self.caller), Arc::clone(&probe));
            let thread = std::thread::Builder::new().name("qctl-probe".into());
            if thread
                .spawn(move || run(&caller, &name, &shared, &woken))
                .is_ok()
            {
                self.running.insert(key, (wake, probe));
            } else {
                is_complete = false;
            }
        }
        is_complete
    }

    /// Sends a roster once, and blocks until the host has replied or the time is over.
    pub fn send_roster(&self, name: DiskName, roster: &Roster) {
        let request = Request::Roster(serde_json::to_vec(roster).unwrap_or_default());
        let mut link = Link::new(Arc::clone(&self.caller), name);
        let _best_effort = link.send_request(&request, Instant::now() + REPLY_TIMEOUT);
    }

    /// Slows all probes down, or returns them to their normal rate at once.
    pub fn set_relaxed(&self, is_relaxed: bool) {
        for (wake, probe) in self.running.values() {
            if std::mem::replace(&mut lock(probe).is_relaxed, is_relaxed) && !is_relaxed {
                let _woken_already = wake.try_send(());
            }
        }
    }

    /// Returns whether the first probe of this host has completed.
    pub fn has_result(&self, host: Fingerprint) -> bool {
        let probe = self.running.get(&host);
        probe.is_some_and(|(_, probe)| lock(probe).result.is_some())
    }

    /// Returns the build that this host reported in its last reply.
    pub fn build(&self, host: Fingerprint) -> Option<Build> {
        lock(&self.running.get(&host)?.1).build.clone()
    }

    /// Returns whether this host announced a clean shutdown in its last reply.
    pub fn has_announced_stop(&self, host: Fingerprint) -> bool {
        self.running
            .get(&host)
            .is_some_and(|(_, probe)| lock(probe).is_stopping)
    }

    /// Returns whether this host's disk responded to the last probe.
    pub fn responds(&self, host: Fingerprint) -> bool {
        let probe = self.running.get(&host);
        probe.is_some_and(|(_, probe)| matches!(lock(probe).result, Some(Ok(()))))
    }

    /// Returns whether each address works, for a witness that responds and has several.
    pub fn addresses(&self, host: Fingerprint) -> Vec<(SocketAddr, bool)> {
        let Some((_, probe)) = self.running.get(&host).filter(|_| self.responds(host)) else {
            return Vec::new();
        };
        let probe = lock(probe);
        let failures = probe.address_failures.iter();
        // After fewer failures, the address is in doubt.
        let decided = failures.filter(|(_, count)| !(1..ADDRESS_FAILURES_MAX).contains(*count));
        decided.map(|(at, count)| (*at, *count == 0)).collect()
    }

    /// Returns why this host's disk does not respond, if it has been failing for at least `lasted`.
    pub fn failure(&self, host: Fingerprint, lasted: Duration) -> Option<String> {
        let result = lock(&self.running.get(&host)?.1).result.clone()?;
        let (since, why) = result.err()?;
        (since.elapsed() >= lasted).then_some(why)
    }
}

fn run(caller: &Arc<Caller>, name: &DiskName, probe: &Mutex<Probe>, woken: &Receiver<()>) {
    let mut link = Link::new(Arc::clone(caller), name.clone());
    let mut spare_checks = 0;
    for round in 0u64.. {
        // Heartbeats check the networks between nodes.
        if name.kind == HostKind::Witness
            && round.is_multiple_of(THOROUGH_PROBE_PERIOD)
            && let Some(in_use) = link.address()
        {
            spare_checks += 1;
            if check_spare_address(&caller.addresses(name), in_use, spare_checks, probe) {
                caller.wake_observer();
            }
        }
        let mut roster = serde_json::to_vec(&lock(probe).roster).unwrap_or_default();
        let has_answered = matches!(lock(probe).result, Some(Ok(())));
        if !has_answered || round.is_multiple_of(THOROUGH_PROBE_PERIOD) {
            roster.resize(roster.len().max(PADDED_BYTES), b' ');
        }
        if has_answered && round.is_multiple_of(THOROUGH_PROBE_PERIOD) {
            link.disconnect();
        }
        let asked = Instant::now();
        let answer = link.send_request(&Request::Roster(roster), asked + REPLY_TIMEOUT);
        let mut pause = answer
            .as_ref()
            .map_or(PAUSE_AFTER_FAILURE, |_| PAUSE_AFTER_SUCCESS);
        let mut probe = lock(probe);
        let mut has_changed = !has_answered || answer.is_err();
        if let Ok(Some(done)) = &answer {
            let reply: ProbeReply = serde_json::from_slice(&done.data).unwrap_or_default();
            probe.build = Some(reply.build.checked());
            has_changed |= probe.is_stopping != reply.is_stopping;
            probe.is_stopping = reply.is_stopping;
        }
        let failed = probe.result.take().and_then(Result::err);
        let since = failed.map_or(asked, |(since, _)| since);
        let is_settled = answer.is_ok() || since.elapsed() >= RELAX_FAILURE_AFTER;
        probe.result = Some(answer.map(drop).map_err(|why| (since, failure_reason(why))));
        let is_relaxed = probe.is_relaxed && is_settled;
        drop(probe);
        if has_changed {
            caller.wake_observer();
        }
        if is_relaxed {
            link.disconnect();
            pause *= RELAXED_FACTOR;
        }
        if woken.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
            return;
        }
    }
}

/// Connects to one of the addresses that are not in use, chosen by `turn`. Returns whether the
/// findings have changed.
fn check_spare_address(
    addresses: &[SocketAddr],
    in_use: SocketAddr,
    turn: usize,
    probe: &Mutex<Probe>,
) -> bool {
    let mut spares = Vec::from_iter(addresses.iter().copied().filter(|one| *one != in_use));
    spares.sort();
    let spare = turn.checked_rem(spares.len()).map(|index| spares[index]);
    let result = spare.map(|at| (at, TcpStream::connect_timeout(&at, REPLY_TIMEOUT).is_ok()));
    let failures = &mut lock(probe).address_failures;
    let before = failures.clone();
    failures.retain(|one, _| spares.contains(one));
    if let Some((spare, works)) = result {
        failures.insert(in_use, 0);
        let count = failures.entry(spare).or_default();
        *count = if works {
            0
        } else {
            ADDRESS_FAILURES_MAX.min(*count + 1)
        };
    }
    *failures != before
}
