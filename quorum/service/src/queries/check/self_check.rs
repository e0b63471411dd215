//! A node's self-check: its disk, clock, timers, networks, and the programs that its groups need.

use super::takeover;
use super::takeover::Timing;
use crate::base::Context;
use crate::disks::{Finder, is_wwid};
use crate::probes::certificate::CertificateDates;
use crate::probes::standby::CheckedDisks;
use qlog::Storage;
use quorum_arbiter::keeper::guard;
use quorum_arbiter::lun::Lun;
use quorum_arbiter::process::{memory, threads};
use quorum_core::arbitration::{Mode, NodeNumber};
use quorum_core::database::Database;
use quorum_core::views::{DiskPlace, Views};
use quorum_host::tools::locate_executable;
use quorum_net::hosted::DiskName;
use quorum_net::seat::Seat;
use scsi::disk::{Options, has_name};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// Timeout after which a disk counts as unresponsive.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// Deadline for timing the disk reads that a takeover would need. Counted from the start of the
/// self-check.
const SELF_CHECK_TIMEOUT: Duration = Duration::from_millis(3500);

/// Minimum time that must remain before the self-check starts timing a takeover's disk reads.
const REHEARSAL_TIME_MIN: Duration = Duration::from_secs(2);

/// Least and greatest number of reads that measure the disk's latency.
const LATENCY_READS: RangeInclusive<usize> = 3..=10;

/// Time after which the least number of reads is enough, so that a node with a slow disk still
/// replies in time.
const LATENCY_TIME_MAX: Duration = Duration::from_millis(300);

/// Number of one-millisecond timers that measure timer lateness.
const TIMER_SAMPLE_COUNT: usize = 50;

/// The result of a node's self-check. If another version omits a field, it defaults to "nothing
/// found".
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Look {
    /// The node's timing profile.
    pub(super) profile: String,
    /// The node's wall-clock time when it sent this result, in milliseconds since 1970.
    pub(super) clock_ms: u64,
    /// The worst timer lateness, in microseconds.
    pub(super) late_us: u64,
    /// The worst latencies of the last 30 days.
    pub(super) latencies: Option<crate::history::latency::WorstLatencies>,
    /// The world-wide name of the disk.
    pub(super) wwid: Option<String>,
    /// The disk's median response time, in microseconds.
    pub(super) disk_us: u64,
    /// Why the disk cannot be read.
    pub(super) disk_trouble: Option<String>,
    /// The quorum disks that the node cannot access, each with the reason.
    pub(super) unseen: BTreeMap<String, String>,
    /// How each voting disk has treated the node, if that is a member.
    pub(super) exclusion: BTreeMap<String, super::exclusion::Treatment>,
    /// What the node has rehearsed of the takeover of each voting disk.
    pub(super) rehearsals: Vec<super::rehearsal::Rehearsed>,
    /// The takeover timing of each voting disk.
    pub(super) takeover: BTreeMap<String, Timing>,
    /// The addresses of members from which the node receives no heartbeats.
    pub(super) silent: Vec<(u8, SocketAddr)>,
    /// The programs that groups need and the node lacks.
    pub(super) missing: BTreeSet<String>,
    /// Why the node cannot write to its state directory.
    pub(super) state_fault: Option<String>,
    /// Why the node's service could not lock its memory.
    pub(super) memory_lock_denial: Option<String>,
    /// Why the node cannot run a guard process.
    pub(super) guard_failure: Option<String>,
    /// Whether systemd would take over the node's watchdog at a forced reboot.
    pub(super) has_reboot_watchdog: bool,
    /// The node's HTTPS certificate, if access is open.
    pub(super) certificate: Option<CertificateDates>,
    /// Why the node cannot load or serve that certificate.
    pub(super) https_failure: Option<String>,
    /// The problems of alerts on the node, by alert name.
    pub(super) alerts: BTreeMap<String, String>,
    /// The node's addresses, by network prefix.
    pub(super) networks: BTreeMap<String, std::net::IpAddr>,
}

impl Look {
    pub(crate) fn checked_disks(&self, cx: &Context) -> CheckedDisks {
        let mut errors = self.unseen.clone();
        if cx.node.views().cluster.disks.is_none() {
            errors.extend(
                self.disk_trouble
                    .clone()
                    .map(|why| (cx.seat.disk.clone(), why)),
            );
        }
        CheckedDisks {
            errors,
            has_failed_rehearsal: self.rehearsals.iter().any(|one| one.fault.is_some()),
        }
    }
}

/// The inputs of a self-check.
pub(super) struct Task {
    pub(super) seat: Seat,
    /// The profile whose times the node uses.
    pub(super) profile: &'static str,
    pub(super) replica: Database,
    /// The cluster's set of quorum disks, and the finder that locates them on this host.
    pub(super) disks: (Vec<DiskPlace>, Finder),
}

impl Task {
    /// Runs the self-check. Blocks on disk I/O.
    pub(super) fn run(self) -> Look {
        let (until, views) = (Instant::now() + SELF_CHECK_TIMEOUT, self.replica.views());
        let programs = groups_by_program(views).into_keys();
        let mut result = Look {
            profile: self.profile.to_owned(),
            late_us: micros(measure_timer_lateness()),
            missing: programs
                .filter(|program| locate_executable(program).is_none())
                .collect(),
            memory_lock_denial: memory::denial(),
            guard_failure: guard::probe().err().map(|why| why.to_string()),
            has_reboot_watchdog: views
                .nodes
                .get(&self.seat.own_name)
                .is_some_and(|node| node.watchdog.is_some())
                && quorum_resources::watchdog::has_reboot_watchdog(),
            ..Look::default()
        };
        let (disks, finder) = &self.disks;
        let names = threads::map_concurrently(disks, |place| finder.find(place));
        let set = views.cluster.disks.as_ref();
        let mut voters = Vec::new();
        if set.is_none() {
            voters.push(("the quorum disk".to_owned(), finder.seat_disk()));
        }
        for (place, name) in disks.iter().zip(names) {
            match name {
                Ok(name) if set.is_some_and(|set| set.is_voter(&place.wwid)) => {
                    voters.push((place.short_name().to_string(), finder.seat_at(&name, place)));
                }
                Ok(_) => {}
                Err(why) => drop(result.unseen.insert(place.name.clone(), why)),
            }
        }
        match read_disk(&self.seat) {
            Ok((identity, took)) => {
                let recorded = views.cluster.disk.clone();
                let recorded = recorded.filter(|name| has_name(&identity, name) || !is_wwid(name));
                (result.wwid, result.disk_us) = (recorded.or(identity.wwid), micros(took));
                if set.is_none() && disks.iter().any(|place| !is_wwid(&place.wwid)) {
                    result.disk_trouble = result.unseen.values().next().cloned();
                }
            }
            Err(why) => result.disk_trouble = Some(why),
        }
        // Under SCSI-2 the owner's reservation keeps all other nodes from reading.
        if self.seat.mode() != Some(Mode::Spc2) && Instant::now() + REHEARSAL_TIME_MIN <= until {
            result.takeover = takeover::measure_disks(voters, &self.replica, until);
        }
        result
    }
}

pub(super) fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

/// Returns the disk's identity and its median response time.
fn read_disk(seat: &Seat) -> Result<(scsi::disk::Identity, Duration), String> {
    let options = Options {
        bound: DISK_TIMEOUT,
        initiator: seat.initiator.as_deref(),
        chap_file: seat.chap_file.as_deref(),
        ..Options::default()
    };
    let cluster = seat
        .id()
        .ok_or("this node's membership file has no cluster ID")?;
    let disk = match DiskName::parse(&seat.disk) {
        Some(_) => quorum_net::hosted::open(&seat.disk, &options, cluster, seat.number()),
        None => scsi::disk::open_promptly(&seat.disk, &options),
    };
    let mut disk = disk.map_err(|why| why.to_string())?;
    if seat.mode() == Some(Mode::Spc2) {
        // The owner's reservation keeps all other nodes from reading.
        return Ok((disk.identity, Duration::ZERO));
    }
    let reader = Lun::on_disk(&mut disk, DISK_TIMEOUT).map_err(|why| why.to_string())?;
    let reader = reader.reader();
    let (mut samples, until) = (Vec::new(), Instant::now() + LATENCY_TIME_MAX);
    while samples.len() < *LATENCY_READS.start()
        || samples.len() < *LATENCY_READS.end() && Instant::now() < until
    {
        let began = Instant::now();
        let read = reader.read_at(0, &mut [0; 4096]);
        read.map_err(|why| why.to_string())?;
        samples.push(began.elapsed());
    }
    samples.sort();
    Ok((disk.identity, samples[samples.len() / 2]))
}

fn measure_timer_lateness() -> Duration {
    const TIMER_DURATION: Duration = Duration::from_millis(1);
    let late = (0..TIMER_SAMPLE_COUNT).map(|_| {
        let began = Instant::now();
        std::thread::sleep(TIMER_DURATION);
        began.elapsed().saturating_sub(TIMER_DURATION)
    });
    late.max().unwrap_or_default()
}

/// Returns the programs that the groups' commands start, each with the groups that use it.
pub(super) fn groups_by_program(views: &Views) -> BTreeMap<String, BTreeSet<String>> {
    let mut programs: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for group in views.groups.values() {
        let commands = group.resources.values();
        let commands = commands.filter_map(|resource| resource.parameters.get("command"));
        for program in commands.filter_map(|command| shlex::split(command)?.into_iter().next()) {
            let groups = programs.entry(program).or_default();
            groups.insert(group.name.clone());
        }
    }
    programs
}

/// Returns the addresses of these members from which no heartbeats arrive.
pub(super) fn unreachable_addresses(
    views: &Views,
    members: &BTreeSet<NodeNumber>,
    reachable: &BTreeSet<(NodeNumber, SocketAddr)>,
) -> Vec<(u8, SocketAddr)> {
    let nodes = views.nodes.values();
    let nodes = nodes.filter(|node| members.contains(&node.number));
    let addresses = nodes.flat_map(|node| {
        let addresses = node.addresses.iter().filter_map(|text| text.parse().ok());
        addresses.map(|address| (node.number, address))
    });
    let addresses =
        addresses.filter(|(_, address): &(_, SocketAddr)| views.serves_cluster(address.ip()));
    let unreachable = addresses.filter(|address| !reachable.contains(address));
    unreachable
        .map(|(node, address)| (node.0, address))
        .collect()
}
