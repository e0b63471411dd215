//! Arbiters in this process that take a disk, defend it and hand it over.

use crate::TIMEOUT;
use qlog::{Aligned, Cluster, Format, Log, Storage};
use quorum_arbiter::arbiter::{Arbiter, ArbiterEvent, Settings};
use quorum_arbiter::lun::{Lun, LunStorage};
use quorum_core::arbitration::{Config, Event, Mode, NodeNumber, Policy};
use quorum_core::times::{Profile, Times};
use scsi::device::Device;
use scsi::device::trace::Trace;
use scsi::disk::{Disk, Options, Purpose};
use std::path::Path;
use std::time::{Duration, Instant};

const CLUSTER: &str = "criterion";

/// The size of the log at the start of the disk.
pub(crate) const LOG_BYTES: u64 = 8 << 20;

pub(crate) fn times() -> Times {
    Profile::Default.times(Mode::Persistent)
}

/// A disk, and how its nodes reach it.
#[derive(Clone, Copy)]
pub(crate) struct Site<'a> {
    /// The disk's name, in which `{node}` stands for a node's number.
    pub(crate) disk: &'a str,
    pub(crate) dir: &'a Path,
    /// The time added to each command and reset.
    pub(crate) delay: Duration,
}

impl Site<'_> {
    pub(crate) fn open(self, node: u8) -> Disk {
        let delay = self.delay;
        let slow_down = |device: Box<dyn Device>| -> Box<dyn Device> {
            let clock = Box::new(Duration::default);
            Box::new(Trace::new(
                device,
                clock,
                Box::new(move |_| std::thread::sleep(delay)),
            ))
        };
        let wrap = |_: &str, all: Vec<Box<dyn Device>>| all.into_iter().map(slow_down).collect();
        let initiator = format!("iqn.2026-01.local.qctl:criterion-{node}");
        let options = Options {
            bound: TIMEOUT,
            purpose: Purpose::Arbitrate,
            initiator: Some(&initiator),
            wrap_device: if delay.is_zero() { None } else { Some(&wrap) },
            ..Options::default()
        };
        scsi::disk::open(&self.disk.replace("{node}", &node.to_string()), &options).unwrap()
    }

    /// Starts an arbiter. It skips the challenge wait if `is_alone`.
    pub(crate) fn start(self, node: u8, disk: Disk, lun: Option<&Lun>, is_alone: bool) -> Arbiter {
        let mut config = Config::new(Mode::Persistent, CLUSTER, NodeNumber(node), times());
        config.policy = Policy {
            wait: true,
            others_are_down: is_alone,
            no_preempt: is_alone,
            ..Policy::default()
        };
        let settings = Settings {
            config,
            wwid: disk.identity.wwid.clone().unwrap_or_default(),
            nexuses: Vec::new(),
            state_dir: self.dir.join("state"),
            runtime_dir: self.dir.join("run"),
            watchdog: None,
        };
        Arbiter::start_on_disk(disk, lun, settings).unwrap()
    }

    /// Returns whether the log's place has only zeros, or the log of an earlier run.
    pub(crate) fn is_blank(self) -> bool {
        let reader = self.open_with_log(1).1.reader();
        if let Ok(root) = qlog::peek(&reader) {
            return root.cluster.name == CLUSTER;
        }
        let mut bytes = Aligned::zeroed(usize::try_from(LOG_BYTES).unwrap());
        reader.read_at(0, &mut bytes).unwrap();
        bytes.iter().all(|byte| *byte == 0)
    }

    fn open_with_log(self, node: u8) -> (Disk, Lun) {
        let mut disk = self.open(node);
        let lun = Lun::on_disk(&mut disk, TIMEOUT).unwrap();
        (disk, lun.part(0..LOG_BYTES).unwrap())
    }
}

/// Keeps the arbiter fed until it reports a wanted event.
pub(crate) fn wait_for(arbiter: &Arbiter, is_wanted: impl Fn(&Event) -> bool) {
    let (notices, began) = (arbiter.notices(), Instant::now());
    loop {
        let notice = notices
            .next()
            .expect("the arbiter runs; is this host too busy?");
        arbiter.feed();
        if matches!(&notice.what, ArbiterEvent::Arbitration(event) if is_wanted(event)) {
            return;
        }
        assert!(began.elapsed() < TIMEOUT, "the arbiter makes no progress");
    }
}

pub(crate) fn release(arbiter: Arbiter) {
    arbiter.release_and_open();
    arbiter.join().unwrap();
}

/// The node that owns the disk and its log.
pub(crate) struct Owner<'a> {
    site: Site<'a>,
    node: u8,
    arbiter: Arbiter,
    log: Log<LunStorage>,
}

impl<'a> Owner<'a> {
    /// Overwrites the disk with a new log, and takes it.
    pub(crate) fn first(site: Site<'a>) -> Self {
        let (disk, lun) = site.open_with_log(1);
        let storage = lun.unfenced();
        let format = Format::for_region(LOG_BYTES, storage.block_bytes()).unwrap();
        let cluster = Cluster {
            name: CLUSTER.to_owned(),
            ..Cluster::default()
        };
        qlog::create(&storage, format, cluster, &mut |_| {}).unwrap();
        Self::claim(site, 1, site.start(1, disk, Some(&lun), true), &lun)
    }

    fn claim(site: Site<'a>, node: u8, arbiter: Arbiter, lun: &Lun) -> Self {
        wait_for(&arbiter, |event| matches!(event, Event::Owner { .. }));
        let ownership = arbiter.ownership().unwrap();
        let storage = || Ok(lun.owned_by(ownership.clone()));
        let claimed = quorum_arbiter::log::claim(storage, &ownership, CLUSTER, node.into(), || ());
        let log = claimed.unwrap().log;
        Self {
            site,
            node,
            arbiter,
            log,
        }
    }

    /// Returns the time from the decision to park until the other node holds the disk. That node's
    /// key has been removed, which is both the usual and the slowest case.
    pub(crate) fn hand_over(&mut self, is_announced: bool) -> Duration {
        let (site, node) = (self.site, self.node % 3 + 1);
        let (disk, lun) = site.open_with_log(node);
        let next = site.start(node, disk, Some(&lun), false);
        wait_for(&self.arbiter, |event| {
            matches!(event, Event::Removed { .. })
        });
        // The successor's next poll consumes the unit attention of that removal.
        std::thread::sleep(times().defend_interval / 5);
        let ownership = self.arbiter.ownership().unwrap();

        let began = Instant::now();
        if is_announced {
            next.notify_handover();
        }
        // As in `qctl arbitrate`, a successor that overtakes the flush has been handed the disk.
        let _may_be_overtaken = quorum_arbiter::log::park(&self.log, &ownership);
        next.notify_handover();
        self.arbiter.park();
        wait_for(&next, |event| matches!(event, Event::Held { .. }));
        let took = began.elapsed();

        assert!(next.ownership().unwrap().was_handed_over());
        let old = std::mem::replace(self, Self::claim(site, node, next, &lun));
        old.arbiter.join().unwrap();
        took
    }

    pub(crate) fn release(self) {
        release(self.arbiter);
    }
}
