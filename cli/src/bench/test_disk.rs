//! The disk under test: a locally served disk, an emulated disk or, after confirmation, a real
//! disk.
//!
//! A benchmark registers, reserves, preempts and resets, but writes only to a quorum log. On a
//! real disk, it therefore makes the same safety checks as other dangerous commands. It refuses a
//! disk that this host uses or that has registrations. Without `--yes`, it only prints its plan.

use super::Contended;
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::contest::served::{EMULATED_DISK_NOTE, ServedTarget};
use crate::contest::temp_dir::TempDir;
use crate::disk::admission::{Depth, Requirements};
use crate::disk::change::{Change, Step};
use crate::disk::condition::{Admission, Condition};
use crate::disk::guard;
use crate::disk::plan::Plan;
use crate::disk::session::{DiskArg, Session};
use quorum_core::arbitration::Mode;
use scsi::disk::{AccessMethod, Identity};
use scsi::reservation::{ResetScope, Verb};
use std::path::PathBuf;
use std::time::Duration;

/// The contenders' cluster.
pub(super) const CLUSTER: &str = "bench";

/// The default prefix of initiator names.
const INITIATOR: &str = "iqn.2026-01.local.qctl:bench";

/// Timeout for each command sent before the benchmark starts.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The disk under test.
pub(super) struct TestDisk {
    /// The disk's name for each contender.
    names: Vec<String>,
    initiator: String,
    /// The transport to the disk.
    pub(super) way: AccessMethod,
    /// The disk's identity.
    pub(super) identity: Identity,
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
    serve(TempDir::in_memory("bench-disk")?)
        .or_else(|_: Failure| serve(TempDir::new("bench-disk")?))
}

impl TestDisk {
    /// Opens the disk for the contenders. Returns `None` if the user only asked for the plan.
    pub(super) fn open_for_contest(
        args: &Contended,
        context: &mut Context,
    ) -> Result<Option<Self>, Failure> {
        let count = usize::from(args.contenders);
        let site = Self::open(&args.disks, count, context)?;
        let mut session = site.open_session(context)?;
        if !site.is_emulated_here() && !ask_consent(args, &mut session, context)? {
            return Ok(None);
        }
        let requirements = Requirements {
            mode: args.mode()?,
            accept_no_aptpl: args.accept_no_aptpl,
            holds_log: args.writes_log_on_disk(),
        };
        requirements.admit(session.disk, Depth::RegisterKey)?;
        Ok(Some(site))
    }

    /// Opens a disk for `count` contenders, each with its own nexus.
    pub(super) fn open(
        disks: &[String],
        count: usize,
        context: &mut Context,
    ) -> Result<Self, Failure> {
        let dir = TempDir::new("bench")?;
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
                    "specify the disk once per contender; --contenders sets their number",
                ));
            }
        };
        let initiator = context.global.initiator.clone();
        let mut site = Self {
            names,
            initiator: initiator.unwrap_or_else(|| INITIATOR.to_owned()),
            way: AccessMethod::Iscsi,
            identity: Identity::default(),
            remarks: served
                .iter()
                .map(|_| EMULATED_DISK_NOTE.to_owned())
                .collect(),
            simulated_hosts: false,
            dir,
            served,
        };
        let session = site.open_session(context)?;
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
        Ok(site)
    }

    /// Returns the disk's display name.
    pub(super) fn name(&self) -> &str {
        &self.names[0]
    }

    /// Returns the disk name that `node` uses.
    pub(super) fn name_of(&self, node: u8) -> &str {
        &self.names[usize::from(node - 1)]
    }

    /// Returns the contenders' default `--log` value, if the disk comes with a quorum log.
    pub(super) fn log(&self) -> Option<&'static str> {
        self.served.as_ref().map(|_| "disk")
    }

    /// Returns the iSCSI initiator name of `node`.
    pub(super) fn initiator_of(&self, node: u8) -> String {
        format!("{}-{node}", self.initiator)
    }

    /// Returns the directory for the files of `node`, if it simulates a separate host.
    pub(super) fn host_files_dir(&self, node: u8) -> Option<PathBuf> {
        self.simulated_hosts
            .then(|| self.dir.path().join(format!("host{node}")))
    }

    /// Opens a session under an initiator name that no contender uses.
    pub(super) fn open_session(&self, context: &mut Context) -> Result<Session, Failure> {
        let arg = DiskArg {
            disk: self.name().to_owned(),
            timeout: TIMEOUT,
            via: None,
        };
        let before = context.global.initiator.replace(self.initiator_of(0));
        let session = Session::open(&arg, context);
        context.global.initiator = before;
        session
    }

    /// Returns whether the disk is emulated locally, so that no other host can be affected.
    const fn is_emulated_here(&self) -> bool {
        self.served.is_some() || matches!(self.way, AccessMethod::Emulated)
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

fn ask_consent(
    args: &Contended,
    session: &mut Session,
    context: &mut Context,
) -> Result<bool, Failure> {
    let condition = Condition::with_admission(session, 0);
    let mut refusals = guard::in_use_refusals(&session.disk);
    if condition.admission == Some(Admission::ShutOut) {
        refusals.push("another nexus has an SPC-2 reservation on it".to_owned());
    }
    match condition.reading() {
        Some(reading) => {
            let state = &reading.state;
            if state.reservation.is_some() || !state.registrations.is_empty() {
                refusals.push("the disk has registered keys or a reservation".to_owned());
            }
        }
        None if args.mode()? == Mode::Persistent => {
            refusals.push("its persistent reservations cannot be read".to_owned());
        }
        None => {}
    }
    let writes = if args.writes_log_on_disk() {
        "each owner writes a new epoch to the log on the disk"
    } else {
        "nothing is written to the medium"
    };
    let change = Change {
        name: "BENCH",
        steps: vec![Step {
            path: 0,
            verb: Verb::Reset {
                scope: ResetScope::Lun,
                escalate: false,
            },
        }],
        expectation: Box::new(|_| Ok(())),
        spc2: true,
        remarks: vec![format!(
            "{} contenders repeatedly register, reserve, preempt, reset the LUN and release; \
             {writes}, and no keys or reservations remain afterwards",
            args.contenders
        )],
    };
    let losses = vec![
        "every host's queued commands on this disk are aborted repeatedly".to_owned(),
        "no other host can use the disk during the benchmark".to_owned(),
    ];
    let plan = Plan::new(session, &condition, &change, losses, refusals);
    args.consent.confirm(session, context, plan)
}

/// Returns the error for an interrupted benchmark.
pub(super) fn interrupted_error() -> Failure {
    Failure::new(
        Exit::Command(130),
        "interrupted",
        "on a real disk, check for leftover keys and reservations with `qctl disk show`",
    )
}
