//! A hosted disk as a [`Disk`], which the arbiter and the log use like any other.

use super::link::Link;
use super::name::{self, DiskName};
use super::unit::{self, HostedUnit};
use super::wire::{Request, RequestResult, TRANSFER_BYTES_MAX};
use super::{file, lock};
use crate::identity::{Fingerprint, Identity};
use quorum_core::ids::{ClusterId, NodeNumber};
use scsi::device::bounded::{BoundedDevice, BoundedReservations, HANDLES_MAX};
use scsi::device::{Completion, Data, Device, DeviceError, ResetError};
use scsi::disk::{AccessMethod, Disk, OpenError, Options, Path, Purpose};
use scsi::logical_unit::{BLOCK_BYTES, Outcome};
use scsi::reservation::{ResetScope, Unsent};
use scsi::reservations::{OverDevice, Reservations};
use scsi::wire::cdb::Cdb;
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::Waker;
use std::time::{Duration, Instant};

/// A registry of the nodes that run in this process. It supplies the node's key, which is not in
/// the membership record from which a disk is opened.
static CALLERS: Mutex<Vec<Weak<Caller>>> = Mutex::new(Vec::new());

/// A node in its role as a client of hosted disks.
pub struct Caller {
    cluster: ClusterId,
    node: NodeNumber,
    identity: Arc<Identity>,
    own: OnceLock<Arc<HostedUnit>>,
    /// Whether the node has tried to open its own disk before serving it.
    is_own_requested: AtomicBool,
    /// Woken for that request, and when a probe has failed or found a change.
    observer: OnceLock<Waker>,
    hosts: Mutex<BTreeMap<Fingerprint, HostState>>,
}

/// What a node remembers about one host.
#[derive(Default)]
struct HostState {
    /// The host's addresses from the database; empty until the database lists the host.
    addresses: Vec<SocketAddr>,
    /// The index of the address to try first.
    first: usize,
    /// The address at which a request last failed, until a new connection to it succeeds.
    failed: Option<SocketAddr>,
    /// Whether a connection to another address has succeeded since that failure.
    has_detour: bool,
    /// The highest change count seen on the host's disk.
    seen: u64,
}

impl HostState {
    fn addresses_by_preference(&self, name: &DiskName) -> Vec<SocketAddr> {
        let mut addresses = self.addresses.clone();
        if addresses.is_empty() {
            addresses.clone_from(&name.addresses);
        }
        let first = self.first.checked_rem(addresses.len());
        addresses.rotate_left(first.unwrap_or(0));
        addresses
    }
}

impl Caller {
    /// Registers a node, so that [`open`] works for it until the result is dropped.
    pub fn register(
        cluster: ClusterId,
        node: NodeNumber,
        identity: Arc<Identity>,
        own: Option<Arc<HostedUnit>>,
    ) -> Arc<Self> {
        let caller = Arc::new(Self {
            cluster,
            node,
            identity,
            own: own.map(OnceLock::from).unwrap_or_default(),
            is_own_requested: AtomicBool::new(false),
            observer: OnceLock::new(),
            hosts: Mutex::default(),
        });
        let mut callers = lock(&CALLERS);
        callers.retain(|one| one.strong_count() > 0);
        callers.push(Arc::downgrade(&caller));
        caller
    }

    /// Records the current addresses of the disk's host. They override the addresses embedded in
    /// older disk names.
    pub fn update_addresses(&self, disk: &DiskName) {
        let mut hosts = lock(&self.hosts);
        let known = hosts.entry(disk.fingerprint).or_default();
        known.addresses.clone_from(&disk.addresses);
    }

    /// Sets the disk that this node serves. Only the first call has an effect.
    pub fn set_own_disk(&self, unit: Arc<HostedUnit>) {
        self.own.get_or_init(|| unit);
    }

    /// Returns whether [`open`] has missed this node's own disk since the last call.
    pub fn take_own_disk_request(&self) -> bool {
        self.is_own_requested.swap(false, Ordering::Relaxed)
    }

    /// Has `observer` woken whenever [`open`] misses this node's own disk, a probe fails, or a probe
    /// finds a change. Only the first call has an effect.
    pub fn set_observer(&self, observer: &Waker) {
        self.observer.get_or_init(|| observer.clone());
    }

    pub(super) fn wake_observer(&self) {
        self.observer.get().into_iter().for_each(Waker::wake_by_ref);
    }

    pub(super) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(super) fn own_disk(&self, host: Fingerprint) -> Option<&HostedUnit> {
        let own = self.own.get().map(Arc::as_ref);
        own.filter(|unit| unit.label().host == host)
    }

    pub(super) fn addresses(&self, name: &DiskName) -> Vec<SocketAddr> {
        let mut hosts = lock(&self.hosts);
        hosts
            .entry(name.fingerprint)
            .or_default()
            .addresses_by_preference(name)
    }

    /// Records that this address has failed, so that the next connection tries another first.
    pub(super) fn avoid(&self, name: &DiskName, address: SocketAddr) {
        let mut hosts = lock(&self.hosts);
        let known = hosts.entry(name.fingerprint).or_default();
        if known.addresses_by_preference(name).first() == Some(&address) {
            known.first = known.first.wrapping_add(1);
        }
    }

    /// Records that this address works, so that the next connection tries it first.
    pub(super) fn prefer(&self, name: &DiskName, address: SocketAddr) {
        let mut hosts = lock(&self.hosts);
        let known = hosts.entry(name.fingerprint).or_default();
        let place = known
            .addresses_by_preference(name)
            .iter()
            .position(|one| *one == address);
        known.first = known.first.wrapping_add(place.unwrap_or(0));
    }

    pub(super) fn record_failed_request(&self, host: Fingerprint, address: SocketAddr) {
        let mut hosts = lock(&self.hosts);
        let known = hosts.entry(host).or_default();
        known.has_detour &= known.failed.replace(address) == Some(address);
    }

    pub(super) fn record_connection(&self, host: Fingerprint, address: SocketAddr) {
        let mut hosts = lock(&self.hosts);
        let known = hosts.entry(host).or_default();
        known.failed.take_if(|failed| *failed == address);
        known.has_detour = known.failed.is_some();
    }

    /// Returns whether the host has failed at this address, and has responded at another since.
    /// All connections then leave that network, and do not each wait for a timeout of their own.
    pub(super) fn is_abandoned(&self, host: Fingerprint, address: SocketAddr) -> bool {
        let is_left = |known: &HostState| known.has_detour && known.failed == Some(address);
        lock(&self.hosts).get(&host).is_some_and(is_left)
    }

    pub(super) fn record_change_count(&self, host: Fingerprint, count: u64) {
        let mut hosts = lock(&self.hosts);
        let known = hosts.entry(host).or_default();
        known.seen = known.seen.max(count);
    }

    pub(super) fn hello_request(&self, host: Fingerprint) -> Request {
        Request::Hello {
            cluster: self.cluster,
            seen: lock(&self.hosts).get(&host).map_or(0, |known| known.seen),
            takes_sparse: Some(true),
        }
    }
}

/// Opens a quorum disk of any kind for this node of this cluster.
pub fn open(
    name: &str,
    options: &Options<'_>,
    cluster: ClusterId,
    node: NodeNumber,
) -> Result<Disk, OpenError> {
    let Some(hosted) = DiskName::parse(name) else {
        return scsi::disk::open(name, options);
    };
    let failed = |why: String| OpenError::Transport {
        name: format!("the quorum disk of {}", hosted.machine()),
        why,
    };
    let caller = lock(&CALLERS)
        .iter()
        .rev()
        .filter_map(Weak::upgrade)
        .find(|caller| (caller.cluster, caller.node) == (cluster, node));
    let caller = caller.ok_or_else(|| failed("only a running node can open it".into()))?;
    if hosted.fingerprint == caller.identity.fingerprint() && caller.own.get().is_none() {
        caller.is_own_requested.store(true, Ordering::Relaxed);
        caller.wake_observer();
        return Err(failed("the node does not serve it yet".into()));
    }
    let barriers = Arc::new(AtomicU64::new(0));
    let handle = || Handle {
        link: Link::new(Arc::clone(&caller), hosted.clone()),
        barriers: Arc::clone(&barriers),
    };
    let (mut first, mut for_blocks) = (handle(), handle());
    if caller.own_disk(hosted.fingerprint).is_none() {
        for_blocks.link.dial_ahead();
        let connected = first.link.connect(Instant::now() + options.bound);
        connected.map_err(failed)?;
    }
    let further = std::iter::repeat_with(handle).take(HANDLES_MAX - 1);
    let verbs = std::iter::once(first).chain(further).map(|device| {
        let verbs = OverDevice::new(device);
        Box::new(match options.purpose {
            Purpose::Arbitrate => verbs.for_an_arbiter(),
            Purpose::Verb | Purpose::Change | Purpose::Look => verbs,
        }) as Box<dyn Reservations>
    });
    let verbs = BoundedReservations::over_handles(&hosted.machine(), verbs.collect());
    let device = BoundedDevice::start(&hosted.machine(), Box::new(for_blocks));
    let nexus = unit::nexus(caller.identity.fingerprint()).id();
    let path = Path {
        name: name.to_owned(),
        way: AccessMethod::Emulated,
        lock_names: vec![format!("node-{}", node.0)],
        nexus: Some(nexus),
        reservations: Box::new(verbs.map_err(|why| failed(why.to_string()))?),
        device: Some(Box::new(device.map_err(|why| failed(why.to_string()))?)),
    };
    Ok(Disk {
        name: name.to_owned(),
        identity: scsi::disk::Identity {
            wwid: Some(name::wwid(cluster, hosted.fingerprint)),
            transport: Some("hosted".to_owned()),
            block_count: Some(file::BLOCK_COUNT),
            block_bytes: Some(BLOCK_BYTES),
            ..scsi::disk::Identity::default()
        },
        paths: vec![path],
        usages: Vec::new(),
        attached: Vec::new(),
        remarks: Vec::new(),
        unopened_paths: Vec::new(),
    })
}

/// Returns the cause of a failed request, without the wording that is specific to SCSI commands.
pub(super) fn failure_reason(why: DeviceError) -> String {
    match why {
        DeviceError::NotSent(Unsent::NoPath(why)) | DeviceError::Transport(why) => why,
        DeviceError::TimedOut => "the request timed out".to_owned(),
        DeviceError::NotSent(why) => why.to_string(),
    }
}

/// One handle of an open disk. All handles share one nexus.
struct Handle {
    link: Link,
    /// How many barriers the handles of this open disk have begun.
    barriers: Arc<AtomicU64>,
}

impl Handle {
    fn ask(&mut self, request: &Request, bound: Duration) -> Result<RequestResult, DeviceError> {
        // Time out slightly before the caller does, so that the handle is free for the next
        // command.
        let until = Instant::now() + (bound - bound / 16);
        let barriers = self.barriers.load(Ordering::Acquire);
        loop {
            if let Some(done) = self.link.send_request(request, until)? {
                return Ok(done);
            }
            // Do not resend if this sender has issued a barrier in the meantime, because the
            // barrier was meant to abort this command.
            if self.barriers.load(Ordering::Acquire) != barriers || Instant::now() >= until {
                let why = "the command was aborted by a reset or a preemption".to_owned();
                return Err(DeviceError::NotSent(Unsent::NoPath(why)));
            }
        }
    }

    fn send_barrier(&mut self, request: &Request, bound: Duration) -> Result<(), ResetError> {
        self.barriers.fetch_add(1, Ordering::AcqRel);
        self.ask(request, bound)?;
        Ok(())
    }
}

impl Device for Handle {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let out = match &data {
            Data::Out(bytes) if bytes.len() > TRANSFER_BYTES_MAX => {
                let why = format!("the write exceeds the limit of {TRANSFER_BYTES_MAX} bytes");
                return Err(DeviceError::NotSent(Unsent::NoPath(why)));
            }
            Data::Out(bytes) => bytes.to_vec(),
            Data::None | Data::In(_) => Vec::new(),
        };
        let cdb = cdb.as_bytes().to_vec();
        let done = self.ask(&Request::Command { cdb, data: out }, bound)?;
        let outcome = Outcome {
            status: Status(done.status),
            sense: Sense::parse(&done.sense),
            data_in: done.data,
        };
        Ok(outcome.deliver(data))
    }

    /// The target has a single logical unit, so all scopes have the same effect.
    fn reset(&mut self, _: ResetScope, _: bool, bound: Duration) -> Result<(), ResetError> {
        self.send_barrier(&Request::Reset, bound)
    }

    fn clear_task_set(&mut self, bound: Duration) -> Result<(), ResetError> {
        self.send_barrier(&Request::ClearTaskSet, bound)
    }
}
