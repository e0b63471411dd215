//! Reads a log and its disk, refuses those that are not a contender's, and resolves the arguments.

use super::evidence;
use crate::arbitrate::node_number::DefaultNode;
use crate::arbitrate::outcome::refusal_error;
use crate::arbitrate::quorum_log::LogLocation;
use crate::arbitrate::setup;
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::disk::session::{DiskInfo, Session};
use crate::disk::times::{DEFAULT_CLUSTER_NAME, has_cluster_id};
use crate::disk::{contents, opening};
use crate::log::moving::STORE_NAME;
use crate::log::taking::Taking;
use crate::log::{failure, location, retime, unit};
use qlog::{Cluster, Epoch, Inactive, OpenError, Root};
use quorum_arbiter::disk::classify::Contents;
use quorum_arbiter::retime::times_in;
use quorum_arbiter::setup::{OPEN_TIMEOUT, SetupError, unique_name};
use quorum_protocol::arbitration::retime::{Goal, Guards, Survey};
use quorum_protocol::arbitration::{KeyParts, Mode, NodeNumber, Refused};
use quorum_protocol::times::{Choice, Demand, Profile, Times, describe_label, from_label};
use scsi::disk::Disk;
use scsi::reservation::{Answer, Key, PersistentState, Verb};
use std::path::{Path, PathBuf};

/// The beginning of the name in an election's log.
const ELECTION_PREFIX: &str = "election:";

/// The log that gets other times, and its disk.
pub(super) struct Subject {
    pub(super) path: PathBuf,
    pub(super) location: LogLocation,
    pub(super) disk: DiskInfo,
    /// The name by which each stage recognises the disk.
    pub(super) unique_name: String,
    /// The WWID that the operator has typed, which may replace the one that this host remembers.
    pub(super) typed_wwid: Option<String>,
    /// The log as the plan has found it.
    pub(super) root: Root,
    /// The name behind the contenders' keys.
    pub(super) name: String,
    pub(super) contents: Contents,
    /// The node that holds the disk, if that is on another host.
    pub(super) remote_holder: Option<NodeNumber>,
}

impl Subject {
    /// Reads the log and the disk, and changes neither. Without `retime`, the times stay.
    pub(super) fn open(
        args: &Taking,
        retime: Option<&retime::Args>,
        context: &Context,
    ) -> Result<(Self, Goal, Survey), Failure> {
        let (root, inactive, past_nodes) = read_log(&args.path, context)?;
        if let (Some(why), Some(_)) = (inactive, retime) {
            return Err(failure::from_open(&args.path, &OpenError::Inactive(why)));
        }
        let (disk, location) = locate(args)?;
        let mut session = open_disk(disk, context)?;
        if let Some(retime) = retime {
            retime.consent.check_wwid_prefix(&session)?;
        }
        (setup::guards(None).check(&session.disk)).map_err(setup::refusal)?;
        let contents = contents::read(&mut session);
        if let Some(content) = contents.shared().filter(|_| !args.accept_shared_content) {
            return Err(setup::refusal(SetupError::SharedContent(content)));
        }
        let mut subject = Self {
            path: args.path.clone(),
            location,
            disk: session.disk_info(),
            unique_name: unique_name(&session.disk),
            typed_wwid: retime.and_then(|retime| retime.consent.wwid.clone()),
            name: choose_name(args, &root.cluster)?,
            root,
            contents,
            remote_holder: None,
        };
        evidence::check_mode(args, &subject)?;
        let mode = args.mode.unwrap_or(Mode::Persistent);
        let logs_times = subject.check_times(mode)?;
        let survey = survey(&subject.root, &mut session.disk, mode)?;
        subject.remote_holder = evidence::remote_holder(&session.disk, &survey.state);
        let given = args.from.map(|choice| resolve(choice, mode)).transpose()?;
        let goal = Goal {
            name: subject.name.clone(),
            mode,
            node: subject.choose_node(args, &session.disk, mode, &survey, past_nodes)?,
            times: match retime {
                Some(retime) => resolve(retime.choice(), mode)?,
                None => (given.or(logs_times)).unwrap_or(Profile::Default.times(mode)),
            },
            // The times in a log without a name bind its contenders, but do not make one tag.
            old_times: logs_times.filter(|_| survey.label.is_none()).or(given),
            guards: Guards::ALL_ON,
        };
        evidence::check_name(args, &subject, &goal, &survey)?;
        if let Some(given) = &given {
            evidence::check_old_times(given, logs_times, &goal, &survey)?;
        }
        Ok((subject, goal, survey))
    }

    /// Reads the log and the disk after a stage. Also returns the log's epoch.
    pub(super) fn survey_again(
        &self,
        mode: Mode,
        context: &Context,
    ) -> Result<(Survey, Epoch), Failure> {
        let (root, ..) = read_log(&self.path, context)?;
        if root.id != self.root.id {
            let message = format!("{} now has another log", self.path.display());
            let next = format!("qctl log show {}", quoted(self.path.display()));
            return Err(Failure::new(Exit::Foreign, message, next));
        }
        let mut session = open_disk(self.disk.name.clone(), context)?;
        Ok((survey(&root, &mut session.disk, mode)?, root.epoch))
    }

    pub(super) fn is_election(&self) -> bool {
        self.name.starts_with(ELECTION_PREFIX)
    }

    /// Returns the log's times, unless no contender could use them in `mode`.
    fn check_times(&self, mode: Mode) -> Result<Option<Times>, Failure> {
        let bytes = &self.root.cluster.times;
        if bytes.is_empty() {
            return Ok(None);
        }
        let is_chosen = |times: &Times, mode| Choice::of(times, mode).is_some();
        let fits = |times: &Times| {
            times.is_sound(mode)
                && (is_chosen(times, mode) || !Mode::ALL.iter().any(|it| is_chosen(times, *it)))
        };
        let times = from_label(bytes).filter(fits).ok_or_else(|| {
            Failure::new(
                Exit::Unsupported,
                format!(
                    "the log has {}, which cannot be used in mode {}",
                    describe_label(bytes, mode),
                    mode.name()
                ),
                "pass the contenders' --mode, and use their version of qctl or a later one",
            )
        })?;
        Ok(Some(times))
    }

    /// Returns the number of this host's contender. Under any other, the command would leave a key
    /// on this host's nexus that the contender cannot replace.
    fn choose_node(
        &self,
        args: &Taking,
        disk: &Disk,
        mode: Mode,
        survey: &Survey,
        mut known: Vec<u32>,
    ) -> Result<NodeNumber, Failure> {
        if let Some(node) = args.node {
            return Ok(NodeNumber(node));
        }
        let host = quorum_arbiter::host::host_files();
        let default = DefaultNode::of(disk, host.as_deref()).number;
        let keys = survey.state.registrations.iter();
        known.extend(keys.filter_map(|one| Some(u32::from(KeyParts::attribute(one.key)?.node.0))));
        let mut next = "pass --node with the number of this host's contender".to_owned();
        if !self.is_election() {
            if mode == Mode::Spc2 || known.contains(&u32::from(default.0)) {
                return Ok(default);
            }
            next += &format!(", or --node {} if it runs without that option", default.0);
        }
        Err(Failure::usage(
            "the log does not show which node number this host has",
            next,
        ))
    }
}

/// Reads the newest superblock, why the log accepts no owner, and the nodes of the recent terms.
fn read_log(path: &Path, context: &Context) -> Result<(Root, Option<Inactive>, Vec<u32>), Failure> {
    require_existing(&path.display().to_string())?;
    let (place, storage) = location::open(path, context)?;
    let unreadable = |error| failure::from_open(path, &error);
    let (root, inactive) = qlog::maintenance::peek_any(&storage).map_err(unreadable)?;
    let name = &root.cluster.name;
    if place.offset > 0 || has_cluster_id(name) {
        return Err(Failure::new(
            Exit::Foreign,
            format!("{} is the quorum disk of a cluster", path.display()),
            "qctl cluster set profile=NAME, or qctl cluster disk   (on one of its nodes)",
        ));
    }
    if name == STORE_NAME {
        let message = format!("{} is a `Store`, which has no times", path.display());
        let next = "name the log of `qctl arbitrate` or of an election";
        return Err(Failure::new(Exit::Foreign, message, next));
    }
    let terms = qlog::maintenance::history(&storage)
        .map_err(unreadable)?
        .terms;
    let nodes = terms.iter().map(|term| term.claimant.node);
    let nodes = nodes.chain([root.owner.node]).collect();
    Ok((root, inactive, nodes))
}

/// Returns the name of the disk, and where the log is.
fn locate(args: &Taking) -> Result<(String, LogLocation), Failure> {
    let name = args.path.display().to_string();
    match &args.disk {
        Some(disk) if *disk == name => Ok((name, LogLocation::Disk)),
        Some(_) if unit::is_unit_name(&args.path) => Err(Failure::usage(
            "a log that is not on the contenders' disk must be a file or a block device",
            "omit --disk",
        )),
        Some(disk) => Ok((disk.clone(), LogLocation::Path(args.path.clone()))),
        None if args.path.is_file() => Err(Failure::usage(
            format!("{name} is a file, so its contenders reserve some other disk"),
            "pass that disk with --disk",
        )),
        None => Ok((name, LogLocation::Disk)),
    }
}

fn open_disk(name: String, context: &Context) -> Result<Session, Failure> {
    require_existing(&name)?;
    Session::open(&Session::disk_arg(name, OPEN_TIMEOUT), context)
}

/// Refuses a missing emulated disk, without the usual advice to create it.
fn require_existing(name: &str) -> Result<(), Failure> {
    opening::reject_missing_disk(name).map_err(|missing| {
        let next = "use the name that the contenders use, from the same directory";
        Failure::new(missing.exit, format!("{name} does not exist"), next)
    })
}

fn choose_name(args: &Taking, label: &Cluster) -> Result<String, Failure> {
    match (label.name.as_str(), args.cluster.as_deref()) {
        ("", Some("")) => Err(Failure::usage(
            "the times of contenders without a cluster name cannot be changed",
            "create a new log, and give the contenders a name with --cluster",
        )),
        ("", given) => Ok(given.unwrap_or(DEFAULT_CLUSTER_NAME).to_owned()),
        (found, Some(given)) if found != given => Err(Failure::new(
            Exit::Foreign,
            format!("the log belongs to cluster {found:?}, not to {given:?}"),
            "check the name of the log, or omit --cluster",
        )),
        (found, _) => Ok(found.to_owned()),
    }
}

fn resolve(choice: Choice, mode: Mode) -> Result<Times, Failure> {
    match choice {
        Choice::Profile(profile) => Ok(profile.times(mode)),
        Choice::Takeover(limit) => crate::disk::times::solve(&Demand::for_takeover(mode, limit)),
    }
}

fn survey(root: &Root, disk: &mut Disk, mode: Mode) -> Result<Survey, Failure> {
    let state = match mode {
        Mode::Spc2 => PersistentState::default(),
        Mode::Persistent => {
            scsi::procedures::read_state(&mut disk.paths, OPEN_TIMEOUT).map_err(|answer| {
                if answer == Answer::Unsupported {
                    let refused = Refused::Unsupported("persistent reservations".into());
                    return refusal_error(&disk.name, &refused);
                }
                Failure::from_answer(&Verb::ReadState, &answer, &disk.name).unwrap_or_else(|| {
                    let next = format!("qctl disk show {}", quoted(&disk.name));
                    Failure::new(Exit::Transport, "cannot read the reservation", next)
                })
            })?
        }
    };
    Ok(Survey {
        label: times_in(&root.cluster),
        claimed_by: Key::new(root.owner.key).filter(|_| mode == Mode::Persistent),
        state,
    })
}
