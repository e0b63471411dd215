//! Compares the identity that the kernel has cached with the one that the device reports.

use super::disturbances::Disturbances;
use super::resolve::{ResolvedDevice, ScsiDisk, resolve};
use super::scsi_paths::ScsiPath;
use super::sysfs::{self, Roots};
use crate::disk::attempt::{Attempt, Progress, gather};
use crate::disk::same_unit::{SameUnit, Unconfirmed};
use crate::disk::{Disk, Identity, OpenError, Wait};
use crate::reservation::{Answer, Capabilities, Exchange, Verb};
use crate::reservations::Reservations;
use crate::wire::vpd::DeviceIdentification;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long opening waits for a reply. Commands can get round a silent controller, but this query
/// cannot.
const IDENTIFY_WAIT: Duration = Duration::from_secs(1);

/// Reads a unit's names from the device, through a handle of its own.
pub(super) type ReadNames = Arc<dyn Fn(Duration) -> Result<Vec<String>, Unconfirmed> + Send + Sync>;

/// A path's check, with the means to end its doubts.
#[derive(Clone)]
pub(super) struct Query {
    pub(super) check: Arc<SameUnit>,
    pub(super) read_names: ReadNames,
}

impl Query {
    fn run(&self, bound: Duration) -> Result<Duration, Unconfirmed> {
        self.check.confirm(bound, &*self.read_names)
    }

    fn start(&self, bound: Duration) -> Attempt<Result<Duration, Unconfirmed>> {
        let query = self.clone();
        Attempt::start(&self.check.path, move |_| Ok(query.run(bound)))
    }

    /// Applies the check to operations that do not pass through a device of ours.
    pub(super) fn guard(self, verbs: Box<dyn Reservations>) -> Box<dyn Reservations> {
        Box::new(Guarded { verbs, query: self })
    }
}

/// Returns the check that `name`, which sends through `paths`, leads to the unit that the kernel
/// has found at `unit`. A unit without a WWID has none.
pub(super) fn scsi_check(name: &str, unit: &ScsiDisk, paths: &[ScsiDisk]) -> Option<Arc<SameUnit>> {
    let page = sysfs::read_bytes(&unit.device.join("vpd_pg83"))?;
    let expected = DeviceIdentification::parse(&page).ok()?.wwid()?;
    let wwid = sysfs::read_text(&unit.device.join("wwid"));
    let paths = Vec::from_iter(paths.iter().map(|path| Disturbances::of(&path.device)));
    let errors = move || paths.iter().map(Disturbances::count).sum();
    let wwid = wwid.as_ref().unwrap_or(&expected);
    Some(SameUnit::new(name, wwid, &expected, Some(Box::new(errors))))
}

/// Queries all paths of a disk that is being opened, until one confirms the cached identity. If
/// they find another unit instead, the disk gets that unit's WWID, and refuses all commands.
pub(super) fn identify(disk: &mut Disk, queries: Vec<Query>, bound: Duration) {
    let bound = bound.min(IDENTIFY_WAIT);
    let attempts = queries.iter().map(|query| query.start(bound)).collect();
    let mut other = None;
    for result in gather(attempts, bound, Wait::OnePath, Result::is_ok) {
        match result {
            Progress::Done(Ok(Ok(_))) => return,
            Progress::Done(Ok(Err(Unconfirmed::Replaced(wwid)))) => other = Some(wwid),
            // The path stays in doubt, so its first command repeats the query.
            Progress::Done(_) | Progress::Running(_) => {}
        }
    }
    if other.is_some() {
        disk.identity = Identity {
            wwid: other,
            transport: disk.identity.transport.take(),
            address: disk.identity.address,
            ..Identity::default()
        };
    }
}

/// Asks every SCSI path below the block device `name`, and describes those that lead to another
/// unit, by device node. Our commands avoid such a path, but the kernel would write through it.
#[must_use]
pub fn foreign_paths(name: &str) -> BTreeMap<String, String> {
    find_foreign(queries_below(name, &Roots::default()), IDENTIFY_WAIT)
}

fn queries_below(name: &str, roots: &Roots) -> Vec<Query> {
    let paths = match resolve(name, roots) {
        Ok(ResolvedDevice::Scsi(path)) => vec![path],
        Ok(ResolvedDevice::Multipath { paths, .. }) => paths,
        Err(OpenError::Partition { disk, .. }) => return queries_below(&disk, roots),
        Err(OpenError::NotADisk { instead, .. }) => {
            return instead
                .iter()
                .flat_map(|below| queries_below(below, roots))
                .collect();
        }
        // The kernel itself compares a namespace's identifiers on each controller.
        Ok(ResolvedDevice::Nvme { .. }) | Err(_) => Vec::new(),
    };
    paths
        .iter()
        .filter_map(|path| ScsiPath::to_unit(path, &paths[0], name, roots).query())
        .collect()
}

pub(super) fn find_foreign(queries: Vec<Query>, bound: Duration) -> BTreeMap<String, String> {
    let attempts = queries.iter().map(|query| query.start(bound)).collect();
    let results = gather(attempts, bound, Wait::AllPaths, Result::is_ok);
    let mut found = BTreeMap::new();
    for (Query { check, .. }, result) in queries.into_iter().zip(results) {
        if let Progress::Done(Ok(Err(Unconfirmed::Replaced(other)))) = result {
            found.insert(check.path.clone(), check.describe_replacement(&other));
        }
    }
    found
}

struct Guarded {
    verbs: Box<dyn Reservations>,
    query: Query,
}

impl Reservations for Guarded {
    fn capabilities(&self) -> Capabilities {
        self.verbs.capabilities()
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        let exchange = match self.query.run(bound) {
            Ok(left) => self.verbs.perform(verb, left),
            Err(why) => return Answer::NotSent(self.query.check.unsent(why)).into(),
        };
        if crate::procedures::is_path_failure(&exchange.answer) {
            self.query.check.doubt();
        }
        exchange
    }
}
