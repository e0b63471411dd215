//! Finds an agent's work on a node that does not have its group, and stops external work there.
//!
//! A container can return after a reboot, so a start leaves a durable [`Receipt`], which the stop
//! removes. Only work with a receipt is provably the cluster's.

use super::ROOT;
use super::agent::{ActionResult, Agent, DEFAULT_TIMEOUT};
use crate::kinds::note::lock_path;
use crate::kinds::standby::files;
use crate::kinds::subprocess::{Activity, Subprocess, TimeoutAction, last_line};
use crate::kinds::{Outcome, Place, Trouble, program};
use quorum_arbiter::host::{host_files, state_dir};
use quorum_core::kinds::TypeFacts;
use quorum_core::strays::{ProbeAction, Sighting};
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use std::fs::{File, read_to_string};
use std::path::{Path, PathBuf};
use std::time::Duration;

const DIRECTORY: &str = "external-work";

/// Returns the name of a resource's external work, if it has any. Two resources have the same name
/// if their agent cannot distinguish their work, as with the one NFS server of a host.
#[must_use]
pub fn external_work(place: &Place) -> Option<String> {
    if !TypeFacts::of(&place.kind).works_outside_group() {
        return None;
    }
    let has = |name: &str| place.parameters.contains_key(name);
    let identity: &[&str] = match agent_name(place) {
        "nfsserver" | "oraasm" => &[],
        "docker" if has("container") => &["container"],
        "docker" | "podman" | "Xen" if has("name") => &["name"],
        "Xen" => &["xmfile"],
        "docker-compose" => &["dirpath"],
        "exportfs" => &["directory", "clientspec"],
        "iSCSITarget" => &["iqn"],
        "iSCSILogicalUnit" => &["target_iqn", "lun"],
        "nvmet-subsystem" => &["nqn"],
        "nvmet-namespace" => &["nqn", "namespace_id"],
        "nvmet-port" => &["port_id"],
        "SAPDatabase" => &["SID"],
        _ => return Some(format!("{} {}.{}", place.kind, place.group, place.resource)),
    };
    let values = identity
        .iter()
        .filter_map(|name| place.parameters.get(*name));
    let values = Vec::from_iter(values.map(|value| value.trim_end_matches('/')));
    Some(format!("{} {}", place.kind, values.join(" ")))
}

fn agent_name(place: &Place) -> &str {
    place.kind.rsplit(':').next().unwrap_or_default()
}

/// The record that the cluster has started some work on this host, and has not seen it end.
pub(super) struct Receipt {
    name: String,
    text: String,
    /// Shared by the workers that run the work, and exclusive while a stray is stopped.
    lock: Option<File>,
}

impl Receipt {
    pub(super) fn of(place: &Place) -> Option<Self> {
        let text = format!("{}\n{}\n", place.cluster, external_work(place)?);
        Some(Self {
            name: format!("{:08x}", crc32fast::hash(text.as_bytes())),
            text,
            lock: None,
        })
    }

    /// Waits for the stop of a stray to end, and prevents further ones.
    pub(super) fn lock_for_start(&mut self) -> Outcome {
        let lock = lock_file::take(&self.lock_path(), Sharing::Shared, Duration::MAX);
        self.lock = Some(lock.map_err(lock_error)?);
        Ok(())
    }

    pub(super) fn issue(&self) {
        // A full disk must not prevent a failover. A stray without a receipt is still reported.
        let _best_effort = files::create_directory(&directory())
            .and_then(|()| files::put_durably(&self.path(), &self.text));
    }

    pub(super) fn remove(&self) {
        let _forgotten_by_a_later_probe = files::remove_durably(&self.path());
    }

    fn exists(&self) -> bool {
        read_to_string(self.path()).is_ok_and(|text| text == self.text)
    }

    /// Keeps workers from starting the work. Fails if one has started it.
    fn exclude_workers(&self) -> Result<File, Trouble> {
        let lock =
            lock_file::try_take(&self.lock_path(), Sharing::Exclusive).map_err(lock_error)?;
        lock.ok_or_else(|| Trouble("a resource on this node uses it".to_owned()))
    }

    fn lock_path(&self) -> PathBuf {
        lock_path(DIRECTORY, &self.name)
    }

    fn path(&self) -> PathBuf {
        directory().join(&self.name)
    }
}

fn lock_error(why: std::io::Error) -> Trouble {
    Trouble(format!("cannot lock the resource: {why}"))
}

fn directory() -> PathBuf {
    host_files()
        .map_or_else(state_dir, |root| root.join("state"))
        .join(DIRECTORY)
}

/// Carries out a prober's action. A node that may not run the group can have its own use for the
/// same software, so it probes only work with a receipt.
///
/// # Errors
/// Fails if the agent cannot determine the state, or cannot stop the work.
pub fn probe_agent(
    place: &Place,
    action: ProbeAction,
    may_run_here: bool,
) -> Result<Sighting, Trouble> {
    let receipt = Receipt::of(place);
    if !may_run_here && !receipt.as_ref().is_some_and(Receipt::exists) {
        return Ok(Sighting::Absent);
    }
    if !TypeFacts::of(&place.kind).is_agent() {
        return program::is_online(place.clone()).map(sighting_without_receipt);
    }
    let mut agent = Agent::new(Path::new(ROOT), without_shutdown(place))?;
    if agent.check_installed().is_err() {
        return Ok(Sighting::Absent);
    }
    let Some(receipt) = receipt else {
        // An error is normal here, because the agent lacks the group's disks and secrets.
        return Ok(sighting_without_receipt(agent.probe()?.is_running()));
    };
    if action == ProbeAction::Stop && receipt.exists() {
        let _lock = receipt.exclude_workers()?;
        agent
            .run_action("stop", &mut |_progress| {})?
            .require_success()?;
    }
    let is_running = match unreadable_project(&agent) {
        Some(project) => has_containers(place, project)?,
        None => {
            let result = agent.probe()?;
            match result.status {
                // A parameter is invalid here if it names a file on the group's disk.
                ActionResult::NOT_RUNNING
                | ActionResult::NOT_INSTALLED
                | ActionResult::INVALID_HERE => false,
                ActionResult::DONE | ActionResult::DEGRADED => true,
                // Work that has returned only in part counts as failed.
                _ if receipt.exists() && action != ProbeAction::Stop => true,
                _ => return Err(result.to_error()),
            }
        }
    };
    if is_running {
        return Ok(if receipt.exists() {
            Sighting::Own
        } else {
            Sighting::Unproven
        });
    }
    if action != ProbeAction::Probe
        && receipt.exists()
        && let Ok(_lock) = receipt.exclude_workers()
    {
        receipt.remove();
    }
    Ok(if receipt.exists() {
        Sighting::Dormant
    } else {
        Sighting::Absent
    })
}

const fn sighting_without_receipt(is_running: bool) -> Sighting {
    if is_running {
        Sighting::Unproven
    } else {
        Sighting::Absent
    }
}

/// Makes the agent kill its work, because a clean shutdown writes to data that another node has.
fn without_shutdown(place: &Place) -> Place {
    let setting = match agent_name(place) {
        "Xen" => Some(("shutdown_timeout", "0")),
        "docker" | "podman" => Some(("force_kill", "true")),
        _ => None,
    };
    let mut place = place.clone();
    place
        .parameters
        .extend(setting.map(|(name, value)| (name.to_owned(), value.to_owned())));
    place
}

/// Returns the directory of a Compose project whose file this node lacks. The agent's own probe
/// would then kill every container with a similar name.
fn unreadable_project(agent: &Agent) -> Option<&str> {
    let directory = agent.parameter_of("docker-compose", "dirpath")?;
    let file = agent
        .parameter_of("docker-compose", "ymlfile")
        .unwrap_or("docker-compose.yml");
    File::open(format!("{directory}/{file}"))
        .is_err()
        .then(|| directory.trim_end_matches('/'))
}

fn has_containers(place: &Place, project: &str) -> Result<bool, Trouble> {
    /// The status of `env` if the program is not installed.
    const NOT_FOUND: i32 = 127;
    let filter = format!("label=com.docker.compose.project.working_dir={project}");
    let mut subprocess = Subprocess::new("env".as_ref(), place, DEFAULT_TIMEOUT);
    subprocess
        .command()
        .args(["docker", "ps", "--quiet", "--filter", &filter]);
    let mut has_any = false;
    let exited = subprocess.run(&mut |activity| {
        has_any |= matches!(activity, Activity::Output([_, ..]));
        Ok(TimeoutAction::Keep)
    })?;
    match exited.status {
        0 | NOT_FOUND => Ok(has_any),
        _ => Err(Trouble(format!(
            "docker ps: {}",
            last_line(&exited.errors).unwrap_or("failed")
        ))),
    }
}
