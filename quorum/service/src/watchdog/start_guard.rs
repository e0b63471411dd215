//! Keeps resources from running without the watchdog that their assignment relies on.
//!
//! A start waits for the keeper's confirmation. A thaw needs none: the assignment's entry still
//! exists, and the extended lease has voided its silence before any monitor learns of that lease.

use super::{own_watchdog, settings};
use crate::base::Context;
use quorum_arbiter::keeper::deadline::Deadline;
use quorum_core::Instant;
use quorum_core::fencing::FencingWait;
use quorum_core::resource::Unit;
use quorum_resources::watchdog::{Client, Watch};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How far beyond the current lease a confirmation is valid, in case the keeper replies slowly.
const CONFIRMATION_MARGIN: Duration = Duration::from_secs(3);

/// For each group that relies on the watchdog, the request to the keeper or why there is none.
type Requests = BTreeMap<String, Result<Watch, String>>;

pub(crate) struct StartGuard {
    client: Client,
    lease_end: io::Result<Deadline>,
    requests: Mutex<Requests>,
}

impl StartGuard {
    pub(crate) fn new(program: PathBuf, run_dir: &Path) -> Self {
        let client = Client::new(program, run_dir);
        // The first write allocates the file's memory, so that later writes cannot fail.
        let lease_end = client
            .files
            .lease_end()
            .and_then(|file| file.prolong(Instant::ZERO).map(|()| file));
        Self {
            client,
            lease_end,
            requests: Mutex::default(),
        }
    }

    fn requests(&self) -> MutexGuard<'_, Requests> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Extends the keeper's lease. Call this before extending any monitor's.
    pub(crate) fn extend_lease(&self, until: Instant) -> io::Result<()> {
        self.lease_end
            .as_ref()
            .map_or(Ok(()), |file| file.prolong(until))
    }

    /// Notes what the unit's assignment relies on. Call this before ordering its start.
    pub(crate) fn prepare(&self, cx: &Context, unit: &Unit) {
        let group = cx.node.views().groups.get(&unit.group);
        if let Some(FencingWait::Watchdog(wait)) = group.and_then(|group| group.fencing_wait) {
            self.requests()
                .insert(unit.group.clone(), request(cx, unit, wait));
        } else {
            self.requests().remove(&unit.group);
        }
    }

    /// Has the watchdog armed if the unit relies on it, and returns the deadline for its start.
    pub(crate) fn admit(
        &self,
        unit: &Unit,
        lease_end: impl Fn() -> Instant,
    ) -> Result<Instant, String> {
        let Some(request) = self.requests().get(&unit.group).cloned() else {
            return Ok(lease_end());
        };
        let starts_until = lease_end() + CONFIRMATION_MARGIN;
        let confirmed = request.and_then(|watch| {
            self.lease_end
                .as_ref()
                .map_err(|why| format!("cannot share the lease: {why}"))?;
            self.client.watch(Watch {
                starts_until: starts_until.elapsed_since_zero(),
                ..watch
            })
        });
        confirmed.map_err(|why| format!("this node's watchdog cannot protect it: {why}"))?;
        Ok(lease_end().min(starts_until))
    }
}

fn request(cx: &Context, unit: &Unit, wait: Duration) -> Result<Watch, String> {
    let (_, watchdog) = own_watchdog(cx).ok_or("none is set")?;
    if let Some(Err(why)) = &watchdog.check {
        return Err(why.clone());
    }
    let measured_ms = watchdog.test.clone().transpose()?.unwrap_or(0);
    Ok(Watch {
        group: unit.group.clone(),
        assignment: unit.assignment.to_string(),
        starts_until: Duration::ZERO,
        settings: settings(watchdog),
        driver: watchdog
            .facts()
            .ok_or("it has not been checked")?
            .driver
            .clone(),
        measured: Duration::from_millis(measured_ms.into()),
        wait,
    })
}
