//! Turns the arguments into arbiter settings: opens the disk, and resolves the names.

use super::Args;
use super::node_number::DefaultNode;
use super::quorum_log::LogAccess;
use super::record::What;
use super::session::failure_from_start_error;
use crate::common::Context;
use crate::common::clock::ms;
use crate::common::exit::{Exit, Failure};
pub(crate) use crate::common::named::ProfileArg;
use crate::common::output::print_warning;
use quorum_arbiter::arbiter::{Settings, WatchdogOptions};
use quorum_arbiter::disk::exclusion::{PendingProof, WITNESS_ADVICE};
use quorum_arbiter::host::epoch_file::EpochFile;
use quorum_arbiter::setup;
use quorum_arbiter::setup::{
    ExpectedDisk, Guards, KnownDisks, LocalUse, OPEN_TIMEOUT, ReadyDisk, SessionLocks, SetupError,
    SharedContent,
};
use quorum_arbiter::site::mount::{Mount, protection};
use quorum_arbiter::site::{LeftoverError, Leftovers, Site};
use quorum_arbiter::text::advice::unmount_caution;
use quorum_protocol::arbitration::{Config, Mode, NodeNumber, Policy};
use scsi::disk::{ArbiterPreview, Disk, Options, Purpose, preview_arbiter};
use scsi::reservation::{Answer, Verb};
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Returns the advice for a file system that is still active.
pub(super) fn still_in_use_hint() -> String {
    format!(
        "stop the processes that use the file system, or unmount it in their namespace (`nsenter \
         -t PID -m umount DIR`); {}",
        unmount_caution("this host")
    )
}

/// Everything needed to start an arbitration.
pub(super) struct Setup {
    /// The open disk.
    pub(super) disk: ReadyDisk,
    /// The arbiter's settings.
    pub(super) settings: Settings,
    /// The node's number, unless `--node` has given it.
    pub(super) default_node: Option<DefaultNode>,
    /// Where the mount and the command are recorded.
    pub(super) site: Site,
    /// The quorum log.
    pub(super) log: Option<LogAccess>,
    /// The highest epoch that this host has seen in that log.
    pub(super) epochs: EpochFile,
    /// The first event.
    pub(super) started: What,
    /// Notes to show the user at the start.
    pub(super) remarks: Vec<String>,
    /// SCSI-2 only: whether the disk enforces its reservation.
    pub(super) exclusion: PendingProof,
    /// SCSI-2 only: the device's name in the kernel's reset messages.
    pub(super) device: Option<String>,
    /// Time between TERM and KILL when the disk is lost, capped by the timings' stop time.
    pub(super) loss_grace: Duration,
}

/// Opens the disk, removes what a killed `qctl` has left on it, and resolves the settings that the
/// arguments omit. Neither registers nor reserves.
pub(super) fn setup(args: &Args, context: &Context) -> Result<Setup, Failure> {
    refuse_real_watchdog(args)?;
    // Check the log first, because opening an emulated disk may create it. Files under --mount are
    // visible only once this node holds the disk.
    if let (Some(place), None) = (&args.log, &args.mount) {
        place.ensure_exists(&args.cluster)?;
    }
    let to_mount = args.mount.as_ref().map(|mount| mount.source());
    let known = super::again::known_disk();
    let host = simulated_host_dir(args);
    let known_disks = known_disks(
        &args.cluster,
        args.identity.wwid.as_deref(),
        host.as_deref(),
    );
    let mut guards = guards(to_mount);
    guards.known_disks = Some(&known_disks);
    if let Some(wwid) = &args.identity.wwid {
        guards.expected = ExpectedDisk::Wwid(wwid);
    }
    if let Some(name) = &known {
        guards.expected = ExpectedDisk::UniqueName(name);
    }
    if args.consents.accept_shared_content {
        guards.shared_content = SharedContent::Unchecked;
    }
    let running = Cell::new(None);
    let sessions = match preview(&args.disk, context)? {
        Some(preview) => {
            guards.check_identity(&preview.disk).map_err(refusal)?;
            // The old command holds the locks.
            let site = site(args, &preview.disk)?;
            remove_leftovers(&site)?;
            SessionLocks::take(&preview, &site.runtime_dir).map_err(refusal)?
        }
        None => SessionLocks::NOT_NEEDED,
    };
    let mut checked = guards.open(
        sessions,
        |purpose| open_without_leftovers(args, context, purpose, &running),
        |error| refusal_beside(error, &args.disk, running.get()),
    )?;
    let mode = Mode::from(args.mode);
    if args.freeze_for.is_some() {
        refuse_unsafe_freeze(mode)?;
    }
    refuse_unprotected(args, &site(args, checked.disk())?)?;
    let mut exclusion = PendingProof::default();
    if mode == Mode::Spc2 {
        remove_dead_paths(checked.disk());
        exclusion = crate::disk::exclusion::require_for_arbiter(checked.disk(), &context.global)?;
    }
    let times = args.times.resolve(mode)?;
    let (mut ready, warnings) = checked.drain().map_err(refusal)?;
    let disk = ready.disk();
    let mut remarks = std::mem::take(&mut disk.remarks);
    remarks.extend(warnings);
    if disk.identity.wwid.is_none() {
        remarks.push(setup::no_wwid_warning(disk));
    }
    let (node, default_node) = match args.identity.node {
        Some(node) => (NodeNumber(node), None),
        None => {
            let default = DefaultNode::of(disk, host.as_deref());
            let (node, origin) = (default.number, default.origin);
            remarks.push(format!(
                "this is node {}, {origin}; use --node to override",
                node.0
            ));
            (node, Some(default))
        }
    };
    super::log_placement::check(args, disk, simulated_host_dir(args).is_some())?;
    let mut config = Config::new(mode, &args.cluster, node, times);
    ready.check_enforcement(&config).map_err(refusal)?;
    let disk = ready.disk();
    config.policy = policy(args);
    // This reads blocks, so it precedes the log, which takes the disk's devices.
    super::eviction::plan(args, disk, &mut config)?;
    let log = args
        .log
        .as_ref()
        .map(|place| LogAccess::new(place, disk, &args.cluster, node.0, times))
        .transpose()?;
    let count = u16::try_from(disk.paths.len()).map_err(|_| too_many_paths_error(disk))?;
    config.paths = count;
    // With --mount, skip this check. Files on that file system are readable only once this node
    // holds the disk.
    if let (Some(contender), Some(log)) = (args.contender(&config), &log) {
        log.validate(&contender)?;
    }
    let mut settings = setup::settings(disk, config, host.as_deref()).map_err(refusal)?;
    settings.watchdog = args.watchdog.as_ref().map(|path| WatchdogOptions {
        path: path.clone(),
        accept_no_way_out: args.watchdog_nowayout_ok,
    });
    Ok(Setup {
        started: start_event(args, disk, &settings),
        site: site(args, disk)?,
        epochs: EpochFile::of(disk, &args.cluster, &settings, host.is_some()),
        settings,
        default_node,
        log,
        remarks,
        exclusion,
        device: disk
            .identity
            .address
            .filter(|_| mode == Mode::Spc2)
            .map(|address| address.to_string()),
        loss_grace: args.grace.min(times.stop_time / 2),
        disk: ready,
    })
}

pub(super) const fn guards(to_mount: Option<&Path>) -> Guards<'_> {
    Guards {
        expected: ExpectedDisk::Any,
        known_disks: None,
        local_use: LocalUse::Refused { to_mount },
        shared_content: SharedContent::Refused,
    }
}

/// Returns this host's record of a cluster's disks. `wwid` is the value of `--wwid`.
pub(super) fn known_disks(cluster: &str, wwid: Option<&str>, host: Option<&Path>) -> KnownDisks {
    KnownDisks {
        state_dir: setup::state_dir_of(host),
        cluster: cluster.to_owned(),
        accepted: wwid.map(str::to_owned),
    }
}

pub(super) fn site(args: &Args, disk: &Disk) -> Result<Site, Failure> {
    site_on(simulated_host_dir(args).as_deref(), disk)
}

pub(super) fn site_on(simulated_host: Option<&Path>, disk: &Disk) -> Result<Site, Failure> {
    let (_, runtime_dir) = setup::directories(disk, simulated_host).map_err(refusal)?;
    let nexuses = disk.paths.iter().flat_map(|path| path.lock_names.clone());
    let names = disk.paths.iter().map(|path| &path.name).chain([&disk.name]);
    Ok(Site {
        wwid: setup::name_in_files(disk, &runtime_dir),
        runtime_dir,
        nexuses: nexuses.collect(),
        device_names: names.cloned().collect(),
    })
}

/// Opens the disk, and removes the old command and mount of a process that is gone. Sets `running`
/// to a process that has a mount and is not gone.
fn open_without_leftovers(
    args: &Args,
    context: &Context,
    purpose: Purpose,
    running: &Cell<Option<u32>>,
) -> Result<Disk, Failure> {
    let disk = open(args, context, purpose)?;
    let leftovers = remove_leftovers(&site(args, &disk)?)?;
    running.set(leftovers.running);
    if leftovers.removed.is_empty() {
        return Ok(disk);
    }
    // The disk's uses are found when it is opened.
    drop(disk);
    open(args, context, purpose)
}

pub(super) fn remove_leftovers(site: &Site) -> Result<Leftovers, Failure> {
    let mut leftovers = Leftovers::default();
    let result = leftovers.remove(site);
    // These are no events, because a guard may still refuse the start.
    for note in &leftovers.removed {
        print_warning(note);
    }
    result.map(|()| leftovers).map_err(leftover_failure)
}

/// Identifies an iSCSI disk without ending the session of an arbiter that is running.
pub(super) fn preview(name: &str, context: &Context) -> Result<Option<ArbiterPreview>, Failure> {
    let options = Options {
        bound: OPEN_TIMEOUT,
        ..Options::default()
    };
    crate::disk::opening::open_by(name, &context.global, &options, preview_arbiter)
}

fn leftover_failure(error: LeftoverError) -> Failure {
    match error {
        LeftoverError::Lock(error) => failure_from_start_error(&error.into()),
        LeftoverError::Hangs(what) => Failure::new(
            Exit::TimedOut,
            format!("not started: timed out detaching the old mount of {what}"),
            "check the kernel log; repair or remove the path, then try again",
        ),
        LeftoverError::Unknown(error) => Failure::new(
            Exit::Unsafe,
            format!("not started: cannot clean up after an earlier qctl arbitrate: {error}"),
            "run the same command again as root; if that fails too, reset this host without a \
             shutdown, which would write old data back",
        ),
    }
}

/// Like [`refusal`]. The mount of a `running` arbitration is not for the operator to remove.
fn refusal_beside(error: SetupError, disk: &str, running: Option<u32>) -> Failure {
    match (&error, running) {
        (SetupError::InUse(_) | SetupError::HiddenMount(_), Some(pid)) => Failure::new(
            Exit::Unsafe,
            error.to_string(),
            format!(
                "qctl disk held   (process {pid} already arbitrates for this disk, and has mounted \
                 it)"
            ),
        ),
        (SetupError::SharedContent(content), _) => Failure::new(
            Exit::Foreign,
            error.to_string(),
            super::erasing::advice(disk, *content),
        ),
        _ => refusal(error),
    }
}

fn open(args: &Args, context: &Context, purpose: Purpose) -> Result<Disk, Failure> {
    let options = Options {
        bound: OPEN_TIMEOUT,
        purpose,
        ..Options::default()
    };
    let patience = args.freeze_for.unwrap_or_default();
    let open =
        |name: &str, options: &Options<'_>| scsi::disk::open_patiently(name, options, patience);
    let mut disk = crate::disk::opening::open_by(&args.disk, &context.global, &options, open)?;
    if let Some(mount) = &args.mount {
        protection::admit_plain_volumes(&mut disk, mount.source());
    }
    Ok(disk)
}

/// Refuses the start, unless the device is protected or the operator has accepted the risk. A
/// device that does not exist yet is checked before it is mounted.
pub(super) fn refuse_unprotected(args: &Args, site: &Site) -> Result<(), Failure> {
    let Some(device) = args.mount.as_ref().map(Mount::source) else {
        return Ok(());
    };
    if protection::lies_on_disk(device, site) {
        return Ok(());
    }
    let (name, disk) = (device.display(), &args.disk);
    match (args.freeze_for, device.exists()) {
        (Some(_), exists) => Err(Failure::new(
            if exists { Exit::Usage } else { Exit::NoSuch },
            format!(
                "--freeze-for cannot be used with --mount of {name}, which is not part of {disk}: \
                 the kernel would keep writing to it after another node has taken over"
            ),
            "mount the arbitrated disk or one of its partitions, or omit --freeze-for",
        )),
        (None, true) if !args.accept_unfenced_mount => Err(Failure::new(
            Exit::Unsafe,
            format!("not started: {}", protection::unprotected(device)),
            "arbitrate over the disk that has the file system, by its name in /dev; or accept \
             the loss of synced data with --accept-unfenced-mount",
        )),
        (None, _) => Ok(()),
    }
}

/// Refuses `--freeze-for` where a thaw could not be proved safe.
fn refuse_unsafe_freeze(mode: Mode) -> Result<(), Failure> {
    if mode == Mode::Spc2 {
        return Err(Failure::usage(
            "--freeze-for needs persistent reservations, because a SCSI-2 disk does not show \
             whether another node has held it",
            "omit --freeze-for, or use a disk that supports --mode pr",
        ));
    }
    Ok(())
}

/// Adds the exit code and the next step to a guard's refusal.
pub(super) fn refusal(error: SetupError) -> Failure {
    let message = error.to_string();
    match error {
        SetupError::OtherDisk(_) => Failure::new(
            Exit::Unsafe,
            message,
            "qctl disk list   (the disks of this host)",
        ),
        SetupError::MovedDisk(_) => Failure::new(
            Exit::Unsafe,
            message,
            "name that disk by its link in /dev/disk/by-id, or restore the path to it; if all \
             hosts have changed to the new disk, pass --wwid with its whole WWID",
        ),
        SetupError::Record { .. } => Failure::new(
            Exit::CannotOpen,
            message,
            "make that file readable, or pass --wwid with the disk's whole WWID",
        ),
        SetupError::InUse(_) => Failure::new(
            Exit::Unsafe,
            message,
            format!(
                "prevent this use at boot, and end it (umount, swapoff, vgchange -an, mdadm \
                 --stop); {}",
                unmount_caution("this host")
            ),
        ),
        SetupError::HiddenMount(_) => Failure::new(Exit::Unsafe, message, still_in_use_hint()),
        SetupError::OpenForWriting(_) => Failure::new(
            Exit::Unsafe,
            message,
            "end that process, and let qctl start it as the command after --",
        ),
        SetupError::OpenHangs(_) | SetupError::FlushHangs(_) => Failure::new(
            Exit::TimedOut,
            message,
            "check the kernel log; repair or remove the path, then try again",
        ),
        SetupError::Attached(devices) => {
            let next = format!(
                "arbitrate over the block device ({}), or detach that device (iscsiadm --logout); \
                 if these are really two different disks, give them different world-wide names on \
                 their targets",
                devices[0]
            );
            Failure::new(Exit::Unsafe, message, next)
        }
        SetupError::SharedContent(_) => Failure::new(
            Exit::Foreign,
            message,
            "choose another disk; if no host uses this content any more, pass \
             --accept-shared-content",
        ),
        SetupError::NotEnforced(_) => Failure::new(Exit::Unsupported, message, WITNESS_ADVICE),
        SetupError::Unfit(_) => Failure::new(
            Exit::Unsupported,
            message,
            "choose another disk, or connect all hosts through the same single gateway",
        ),
        SetupError::Lock(error) => failure_from_start_error(&error.into()),
        SetupError::SessionInUse(_) => Failure::new(
            Exit::Conflict,
            message,
            "remove ?session= from the URL, or choose another number",
        ),
        SetupError::NotSimulated => {
            Failure::usage(message, "omit the option and unset the variable")
        }
    }
}

fn policy(args: &Args) -> Policy {
    Policy {
        wait: args.wait.is_some() || args.again,
        no_preempt: args.no_preempt,
        no_abort: args.no_abort,
        accept_no_aptpl: args.consents.accept_no_aptpl,
        accept_no_barrier: args.consents.accept_no_barrier,
        evict_foreign: args.evict_foreign,
        eviction_wait: Duration::ZERO,
        others_are_down: false,
        has_log: args.log.is_some(),
    }
}

/// Removes paths that do not work. A SCSI-2 reservation belongs to one path, and the user should
/// not have to choose between a working path and a dead one.
pub(super) fn remove_dead_paths(disk: &mut Disk) {
    // Paths that failed when the disk was opened come last.
    let mut is_first = true;
    disk.paths.retain_mut(|path| {
        let mut is_dead = || {
            let exchange = path
                .reservations
                .perform(&Verb::ReadCapabilities, OPEN_TIMEOUT);
            matches!(
                exchange.answer,
                Answer::NotSent(_) | Answer::OutcomeUnknown(_)
            )
        };
        std::mem::take(&mut is_first) || !is_dead()
    });
}

pub(super) fn simulated_host_dir(args: &Args) -> Option<PathBuf> {
    args.host_files
        .clone()
        .or_else(quorum_arbiter::host::host_files)
}

/// Keeps a simulated host from resetting the real one. It may name only `/dev/null`, which behaves
/// like a watchdog that cannot be armed.
fn refuse_real_watchdog(args: &Args) -> Result<(), Failure> {
    let may_be_real = args
        .watchdog
        .as_ref()
        .is_some_and(|path| path.as_os_str() != "/dev/null");
    if may_be_real && simulated_host_dir(args).is_some() {
        return Err(Failure::usage(
            "--watchdog cannot be used with --host-files or QCTL_HOST_FILES, because a simulated \
             host must not reset the real one",
            "omit --watchdog",
        ));
    }
    Ok(())
}

fn start_event(args: &Args, disk: &Disk, settings: &Settings) -> What {
    let Config { times, mode, .. } = settings.config;
    let why = match mode {
        Mode::Persistent => "the default",
        Mode::Spc2 => "as requested",
    };
    What::Started {
        disk: disk.name.clone(),
        wwid: settings.wwid.clone(),
        mode: mode.name().to_owned(),
        why: why.to_owned(),
        cluster: args.cluster.clone(),
        profile: args
            .times
            .takeover
            .is_none()
            .then(|| args.times.profile.0.name().to_owned()),
        takeover_ms: args.times.takeover.map(ms),
        paths: settings.config.paths,
        defend_interval_ms: ms(times.defend_interval),
        challenge_wait_ms: ms(times.challenge_wait),
        self_stop_ms: ms(times.self_stop),
        stop_time_ms: ms(times.stop_time),
    }
}

fn too_many_paths_error(disk: &Disk) -> Failure {
    Failure::new(
        Exit::Unsupported,
        format!("{} has more paths than an arbiter can use", disk.name),
        "specify a single path to the disk",
    )
}

/// The reservation protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum ModeArg {
    /// Persistent reservations (SCSI-3, NVMe)
    #[value(alias = "auto")]
    Pr,
    /// SCSI-2 RESERVE and LUN reset
    Scsi2,
}

impl From<ModeArg> for Mode {
    fn from(mode: ModeArg) -> Self {
        match mode {
            ModeArg::Pr => Self::Persistent,
            ModeArg::Scsi2 => Self::Spc2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scsi::disk::{Usage, UsageKind};
    use test_support::Scratch;

    fn disk() -> (Scratch, Disk) {
        let directory = Scratch::dir();
        let url = format!("emu:{}?nexus=a", directory.join("q").display());
        let disk = scsi::disk::open(&url, &Options::default()).unwrap();
        (directory, disk)
    }

    #[test]
    fn disk_in_use_by_this_host_is_refused_with_107() {
        let (_directory, mut disk) = disk();
        assert!(guards(None).check(&disk).is_ok());
        let mounted = UsageKind::Mounted {
            at: "/srv".to_owned(),
            file_system: "ext4".to_owned(),
        };
        let held = UsageKind::HeldBy {
            is_lvm: true,
            holder: "/dev/dm-3".to_owned(),
            what: "lvm vg-lv".to_owned(),
        };
        for kind in [mounted, held, UsageKind::Swap, UsageKind::Root] {
            let usage = Usage {
                node: "/dev/sdb1".to_owned(),
                kind,
            };
            disk.usages = vec![usage.clone()];
            let failure = refusal(guards(None).check(&disk).unwrap_err());
            assert_eq!(failure.exit, Exit::Unsafe);
            assert!(failure.message.contains(&usage.to_string()));
            assert!(failure.next.contains(&unmount_caution("this host")));
        }
    }

    #[test]
    fn attached_disk_is_refused_with_107_naming_its_devices() {
        let (_directory, mut disk) = disk();
        assert!(guards(None).check(&disk).is_ok());
        disk.attached = vec!["/dev/sdb".to_owned(), "/dev/sdc".to_owned()];
        let failure = refusal(guards(None).check(&disk).unwrap_err());
        assert_eq!(failure.exit, Exit::Unsafe);
        assert!(failure.message.contains("/dev/sdb, /dev/sdc"));
    }
}
