//! The disk under test: a locally served disk, an emulated disk or, after confirmation, a real
//! disk.
//!
//! A benchmark registers, reserves, preempts and resets, but writes only to a quorum log. On a
//! real disk, it therefore makes the same safety checks as other dangerous commands. It refuses a
//! disk that this host uses or that has registrations. Without `--yes`, it only prints its plan.

use super::leftovers::Leftovers;
use super::node::ContenderOptions;
use super::remote::{Destination, LOCAL_NODE, Remote};
use super::{Contended, plan, speed};
use crate::common::exit::{Exit, Failure};
use crate::common::output::{self, SlowNotice};
use crate::common::words::quoted;
use crate::common::{Context, Global};
use crate::contest::served::{EMULATED_DISK_NOTE, ServedTarget};
use crate::contest::temp_dir::TempDir;
use crate::disk::admission::Depth;
use crate::disk::session::Session;
use scsi::disk::{AccessMethod, Identity, Purpose};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The contenders' cluster.
pub const CLUSTER: &str = "bench";

/// The default prefix of initiator names.
const INITIATOR: &str = "iqn.2026-01.local.qctl:bench";

/// Timeout for each command sent before the benchmark starts.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The disk under test. Dropping it removes what the contenders have left on it.
pub struct TestDisk {
    /// The disk's name for each contender.
    names: Vec<String>,
    global: Global,
    /// The node whose initiator name is used to inspect and clean the disk.
    inspector: u8,
    /// The other host, with `--with`.
    pub(super) remote: Option<Remote>,
    /// What to remove at the end, or `None` until the disk is admitted.
    leftovers: Option<Leftovers>,
    /// The transport to the disk.
    pub way: AccessMethod,
    /// The disk's identity.
    pub identity: Identity,
    /// Notes on what was omitted and why.
    pub(super) remarks: Vec<String>,
    /// Whether each contender simulates a separate host.
    simulated_hosts: bool,
    dir: TempDir,
    /// The local target and its directory, which is dropped after the target.
    served: Option<(ServedTarget, TempDir)>,
}

/// Serves a new disk with a quorum log. Keeps the disk's files on an in-memory file system if the
/// log can be created there.
fn serve_new_disk() -> Result<(ServedTarget, TempDir), Failure> {
    let serve = |dir: TempDir| Ok((ServedTarget::with_log(dir.path(), CLUSTER)?, dir));
    TempDir::in_memory("bench-disk")
        .and_then(serve)
        .or_else(|_: Failure| serve(TempDir::new("bench-disk")?))
}

impl TestDisk {
    /// Opens the disk for the contenders. Returns `None` if the user only asked for the plan.
    pub(super) fn open_for_contest(
        args: &Contended,
        other: Option<Destination<'_>>,
        context: &mut Context,
    ) -> Result<Option<Self>, Failure> {
        let options = args.contender_options(args.log.as_deref());
        let (mut site, mut session) = match other {
            None => Self::open_with_session(&args.disks, usize::from(args.contenders), context)?,
            Some(other) => {
                let site = Self::open_on_both_hosts(&args.disks, other, &options, &context.global)?;
                let session = site.open_session(context)?;
                (site, session)
            }
        };
        if !site.is_temporary() {
            let (profile, is_dry_run) = (args.profile.0, args.consent.dry_run);
            speed::check(&mut session, profile, args.mode(), is_dry_run, context)?;
        }
        let plan = plan::build(args, &site, &mut session)?;
        let mut consent = args.consent.clone();
        consent.yes |= site.is_emulated_here() && other.is_none();
        if !consent.confirm(&session, context, plan)? {
            return Ok(None);
        }
        drop(session);
        site.admit(&options)?;
        if let Some(remote) = &site.remote {
            remote.admit(&mut site.open_session(context)?, &options)?;
        }
        Ok(Some(site))
    }

    /// Runs the admission test on this host, after which contenders may use the disk.
    pub(super) fn admit(&mut self, options: &ContenderOptions) -> Result<(), Failure> {
        let session = self.inspect(self.name())?;
        options
            .requirements()
            .admit(session.opened.disk, Depth::RegisterKey)?;
        self.leftovers = Some(Leftovers::of(options)?);
        Ok(())
    }

    fn open_on_both_hosts(
        disks: &[String],
        other: Destination<'_>,
        options: &ContenderOptions,
        global: &Global,
    ) -> Result<Self, Failure> {
        let [disk] = disks else {
            return Err(Failure::usage(
                "--with needs exactly one DISK",
                "if the disk has another name on that host, specify it with --second",
            ));
        };
        // A URL is valid on every host, whereas the name of a device node differs.
        let names = derive_disk_names(disk, 2).unwrap_or_else(|_| vec![disk.clone()]);
        let mut site = Self::open_on_one_of_two_hosts(&names[0], LOCAL_NODE, global)?;
        let other = Destination {
            disk: other.disk.or(names.get(1).map(String::as_str)),
            ..other
        };
        let session = site.inspect(site.name())?;
        site.remote = Some(Remote::open(other, &session, options, global)?);
        Ok(site)
    }

    /// Opens the disk on a host that runs only `node`, and uses only that node's initiator name.
    pub(super) fn open_on_one_of_two_hosts(
        name: &str,
        node: u8,
        global: &Global,
    ) -> Result<Self, Failure> {
        Self::open_names(vec![name.to_owned(); 2], None, node, global).map(|(site, _)| site)
    }

    /// Opens a disk for `count` contenders, each with its own nexus.
    pub fn open(disks: &[String], count: usize, context: &mut Context) -> Result<Self, Failure> {
        Self::open_with_session(disks, count, context).map(|(site, _)| site)
    }

    /// Also returns the session that identified the disk, because a slow disk takes long to open.
    fn open_with_session(
        disks: &[String],
        count: usize,
        context: &Context,
    ) -> Result<(Self, Session), Failure> {
        let served = disks.is_empty().then(serve_new_disk).transpose()?;
        let names = match (&served, disks) {
            (Some((target, _)), _) => vec![target.url().to_owned(); count],
            (None, [one]) => derive_disk_names(one, count)?,
            (None, several) if several.len() == count => several.to_vec(),
            (None, several) => {
                return Err(Failure::usage(
                    format!(
                        "{} disk names were given for {count} contenders",
                        several.len()
                    ),
                    format!("specify the disk once per contender, {count} times in all"),
                ));
            }
        };
        Self::open_names(names, served, 0, &context.global)
    }

    fn open_names(
        names: Vec<String>,
        served: Option<(ServedTarget, TempDir)>,
        inspector: u8,
        global: &Global,
    ) -> Result<(Self, Session), Failure> {
        let mut site = Self {
            names,
            global: global.clone(),
            inspector,
            remote: None,
            leftovers: None,
            way: AccessMethod::Iscsi,
            identity: Identity::default(),
            remarks: served
                .iter()
                .map(|_| EMULATED_DISK_NOTE.to_owned())
                .collect(),
            simulated_hosts: false,
            dir: TempDir::new("bench")?,
            served,
        };
        let session = site.inspect(site.name())?;
        if let Some(path) = session.disk.paths.first() {
            site.way = path.way;
        }
        site.identity = session.disk.identity.clone();
        let loopback = ["iscsi://127.", "iscsi://[::1]"];
        site.simulated_hosts = match site.way {
            AccessMethod::Emulated => true,
            AccessMethod::Iscsi => loopback
                .iter()
                .any(|start| session.disk.paths[0].name.starts_with(start)),
            AccessMethod::SgIo | AccessMethod::IocPr | AccessMethod::Nvme => false,
        };
        Ok((site, session))
    }

    /// Returns the disk's display name.
    pub fn name(&self) -> &str {
        &self.names[0]
    }

    /// Returns the disk name that `node` uses.
    pub fn name_of(&self, node: u8) -> &str {
        &self.names[usize::from(node - 1)]
    }

    /// Returns the contenders' default `--log` value, if the disk comes with a quorum log.
    pub(super) fn log(&self) -> Option<&'static str> {
        self.served.as_ref().map(|_| "disk")
    }

    /// Returns the iSCSI initiator name of `node`.
    pub fn initiator_of(&self, node: u8) -> String {
        let prefix = self.global.initiator.as_deref().unwrap_or(INITIATOR);
        format!("{prefix}-{node}")
    }

    /// Returns the file with the CHAP secrets.
    pub(super) fn chap_file(&self) -> Option<&Path> {
        self.global.chap_file.as_deref()
    }

    /// Returns the directory for the files of `node`, if it simulates a separate host.
    pub(super) fn host_files_dir(&self, node: u8) -> Option<PathBuf> {
        self.simulated_hosts
            .then(|| self.dir.path().join(format!("host{node}")))
    }

    /// Opens a session on the disk's first name.
    pub(super) fn open_session(&self, context: &mut Context) -> Result<Session, Failure> {
        self.open_with(self.name(), &context.global)
    }

    /// Opens a session on one of the disk's names. Over iSCSI, no contender uses its nexus.
    pub(super) fn inspect(&self, name: &str) -> Result<Session, Failure> {
        self.open_with(name, &self.global)
    }

    fn open_with(&self, name: &str, global: &Global) -> Result<Session, Failure> {
        let global = Global {
            initiator: Some(self.initiator_of(self.inspector)),
            ..global.clone()
        };
        let _notice = SlowNotice::new("waiting for the disk to respond".to_owned());
        let arg = Session::disk_arg(name.to_owned(), TIMEOUT);
        Session::open_for(Purpose::Verb, None, &arg, &global)
    }

    /// Removes the keys and the reservation of the contenders, which must have stopped.
    pub(super) fn remove_leftovers(&self) -> Result<(), Failure> {
        let Some(leftovers) = self.leftovers else {
            return Ok(());
        };
        let mut session = self.inspect(self.name())?;
        let _notice = SlowNotice::new("removing the benchmark's reservations".to_owned());
        leftovers.remove(&mut session)
    }

    /// Returns whether the benchmark has created the disk itself.
    pub(super) const fn is_temporary(&self) -> bool {
        self.served.is_some()
    }

    /// Returns whether the disk is emulated locally, so that no other host can be affected.
    const fn is_emulated_here(&self) -> bool {
        self.served.is_some() || matches!(self.way, AccessMethod::Emulated)
    }
}

impl Drop for TestDisk {
    fn drop(&mut self) {
        // The other host's contender must end first, or it would register again.
        self.remote = None;
        if self.served.is_none()
            && let Err(failure) = self.remove_leftovers()
        {
            output::print_warning(&format!(
                "keys or a reservation may remain: {}; check with `qctl disk show {}`",
                failure.message,
                quoted(self.name())
            ));
        }
    }
}

/// Derives a disk name for each of `count` contenders from a single name.
fn derive_disk_names(name: &str, count: usize) -> Result<Vec<String>, Failure> {
    if name.starts_with("iscsi://") {
        return Ok(vec![name.to_owned(); count]);
    }
    if let Some(file) = name.strip_prefix("emu:") {
        let file = file.split_once('?').map_or(file, |(file, _)| file);
        return Ok((1..=count)
            .map(|node| format!("emu:{file}?nexus=bench{node}"))
            .collect());
    }
    if count == 1 {
        return Ok(vec![name.to_owned()]);
    }
    Err(Failure::usage(
        format!("{name} provides only one nexus, but each of the {count} contenders needs its own"),
        "specify the disk once per contender, each through a different nexus (LIO's \
         tcm_loop, or several HBAs), or use an iscsi:// URL",
    ))
}

/// Returns the error for an interrupted benchmark.
pub(super) fn interrupted_error() -> Failure {
    Failure::new(
        Exit::Command(130),
        "interrupted",
        "on a real disk, check for leftover keys and reservations with `qctl disk show`",
    )
}
