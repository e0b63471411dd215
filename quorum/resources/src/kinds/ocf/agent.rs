//! Invokes an OCF agent.

use super::meta_data::{self, parse_duration};
use crate::kinds::description::Description;
use crate::kinds::handed_on::{Delegation, detect_on_this_node};
use crate::kinds::mask::Mask;
use crate::kinds::standby::{files, take_standbys_flag};
use crate::kinds::subprocess::{Activity, ExitedProcess, Subprocess, TimeoutAction, last_line};
use crate::kinds::{Outcome, Place, Trouble};
use quorum_core::kinds::TypeFacts;
use quorum_core::views::CLONE_PARAMETER;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Default timeout of an action, as in Pacemaker.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);

/// The feature set of Pacemaker 2.1. Agents check it to learn what Pacemaker's tools support.
const FEATURE_SET: &str = "3.16.2";

/// The state directory of agents. On Debian, systemd creates it at boot.
const STATE_DIRECTORY: &str = "/run/resource-agents";

/// Maximum size of an agent's metadata, in bytes.
const META_DATA_MAX: usize = 1 << 20;

/// An agent for one resource.
pub(super) struct Agent {
    root: PathBuf,
    provider: String,
    name: String,
    place: Place,
    own: OwnParameters,
    description: Option<Description>,
}

/// The parameters that qctl interprets itself. Except for `promotable`, they are not valid
/// environment variable names, so no agent can use them.
#[derive(Default)]
struct OwnParameters {
    is_promotable: bool,
    /// For an instance: its clone number, and the number of clones.
    clone_numbers: Option<(String, String)>,
    check_level: u32,
    times: BTreeMap<String, Duration>,
}

/// The result of an agent's action.
#[derive(Debug)]
pub(super) struct ActionResult {
    action: &'static str,
    pub(super) status: i32,
    reason: Option<String>,
}

impl Agent {
    pub(super) fn new(root: &Path, mut place: Place) -> Result<Self, Trouble> {
        let kind = place.kind.clone();
        let mut names = kind.split(':');
        let (Some("ocf"), Some(provider), Some(name), None) =
            (names.next(), names.next(), names.next(), names.next())
        else {
            let why =
                format!("invalid agent \"{kind}\"; expected a name such as ocf:heartbeat:nginx");
            return Err(Trouble(why));
        };
        let is_file =
            |name: &str| !name.is_empty() && !name.starts_with('.') && !name.contains('/');
        if !is_file(provider) || !is_file(name) {
            return Err(Trouble(format!("invalid agent name \"{kind}\"")));
        }
        let has_standbys = take_standbys_flag(&mut place.parameters);
        if has_standbys && (provider, name) == ("heartbeat", "pgsql") {
            let why =
                "this agent needs Pacemaker to replicate; use the resource type postgresql instead";
            return Err(Trouble(why.into()));
        }
        let mut own = OwnParameters::extract_from(&mut place.parameters)?;
        own.is_promotable |= has_standbys;
        Ok(Self {
            root: root.to_owned(),
            provider: provider.to_owned(),
            name: name.to_owned(),
            place,
            own,
            description: None,
        })
    }

    pub(super) fn is_promotable(&self) -> bool {
        self.own.is_promotable
    }

    /// Returns the parameter `name`, but only if this agent is `agent` from the resource-agents
    /// project.
    pub(super) fn parameter_of(&self, agent: &str, name: &str) -> Option<&str> {
        let is_it = self.provider == "heartbeat" && self.name == agent;
        let value = self.place.parameters.get(name)?;
        is_it.then_some(value)
    }

    /// Detects whether the agent delegates its work to a daemon outside the group. Omits the
    /// agents for which the service decides on a warning, from the group's fencing method.
    pub(super) fn detect_delegation(&self) -> Option<Delegation> {
        detect_on_this_node(&self.place.kind, &self.place.parameters)
            .filter(|_| !TypeFacts::of(&self.place.kind).works_outside_group())
    }

    /// Checks that the agent is installed.
    pub(super) fn check_installed(&self) -> Outcome {
        let program = self.program();
        if program.is_file() {
            return Ok(());
        }
        let Self { provider, name, .. } = self;
        let program = program.display();
        Err(Trouble(format!(
            "agent {provider}:{name} is not installed on this node ({program} is missing); \
             most agents are in the package resource-agents"
        )))
    }

    /// Returns the agent's metadata, which is cached.
    pub(super) fn description(&mut self) -> Result<&Description, Trouble> {
        let description = match self.description.take() {
            Some(known) => known,
            None => self.load_description()?,
        };
        Ok(self.description.insert(description))
    }

    /// Validates the parameters against the agent's metadata.
    pub(super) fn check_parameters(&mut self) -> Outcome {
        let given = self.place.parameters.clone();
        let kind = self.place.kind.clone();
        let outcome = self.description()?.check(&given);
        outcome.map_err(|Trouble(why)| Trouble(format!("{kind}: {why}")))
    }

    /// Runs an action and returns its result.
    pub(super) fn run_action(
        &mut self,
        action: &'static str,
        report: &mut dyn FnMut(&str),
    ) -> Result<ActionResult, Trouble> {
        self.invoke(action, &[], report)
    }

    /// Notifies a standby which node has been promoted. Agents need not implement this action.
    pub(super) fn notify_promotion(&mut self, primary: &str) -> Outcome {
        let environment = [
            ("OCF_RESKEY_CRM_meta_notify_type", "post"),
            ("OCF_RESKEY_CRM_meta_notify_operation", "promote"),
            ("OCF_RESKEY_CRM_meta_notify_promote_uname", primary),
            ("OCF_RESKEY_CRM_meta_notify_master_uname", primary),
            ("OCF_RESKEY_CRM_meta_notify_promoted_uname", primary),
        ];
        self.invoke("notify", &environment, &mut |_progress| {})
            .map(drop)
    }

    /// Records whether the local instance is the primary, in a file that the node service reads.
    /// Applies only to agents with standbys.
    pub(super) fn record_promotion_state(&self, is_promoted: bool) -> Outcome {
        match self
            .place
            .folder
            .as_ref()
            .map(|directory| directory.join("promoted"))
        {
            Some(note) if is_promoted => files::put(&note, ""),
            Some(note) => files::remove(&note),
            None => Ok(()),
        }
    }

    /// Runs a recurring `monitor` action.
    pub(super) fn monitor(&mut self, thorough: bool) -> Result<ActionResult, Trouble> {
        let level = if thorough { self.own.check_level } else { 0 };
        let level = level.to_string();
        let environment = [
            ("OCF_CHECK_LEVEL", level.as_str()),
            ("OCF_RESKEY_CRM_meta_interval", "10000"),
        ];
        self.invoke("monitor", &environment, &mut |_progress| {})
    }

    /// Checks whether a resource that should be stopped is active. Agents are more lenient in a
    /// probe than in a recurring check.
    pub(super) fn probe(&mut self) -> Result<ActionResult, Trouble> {
        let environment = [("OCF_RESKEY_CRM_meta_interval", "0")];
        self.invoke("monitor", &environment, &mut |_progress| {})
    }

    fn invoke(
        &mut self,
        action: &'static str,
        environment: &[(&str, &str)],
        report: &mut dyn FnMut(&str),
    ) -> Result<ActionResult, Trouble> {
        let notes = create_state_directory();
        let advised = self.description()?.times.get(action).copied();
        let own = self.own.times.get(action).copied();
        let within = own.or(advised).unwrap_or(DEFAULT_TIMEOUT);
        let mut subprocess = self.subprocess(within);
        let milliseconds = within.as_millis().to_string();
        let instance = format!("{}.{}", self.place.group, self.place.resource);
        let command = subprocess.command();
        command
            .arg(action)
            .env("HA_RSCTMP", notes)
            .env("OCF_RESOURCE_INSTANCE", instance)
            .env("OCF_RESKEY_crm_feature_set", FEATURE_SET)
            .env("OCF_RESKEY_CRM_meta_name", action)
            .env("OCF_RESKEY_CRM_meta_timeout", milliseconds)
            .env("OCF_RESKEY_CRM_meta_on_node", &self.place.node)
            .env("OCF_RESKEY_CRM_meta_on_node_uuid", &self.place.node)
            .envs(environment.iter().copied());
        if self.own.is_promotable {
            command.envs(SINGLE_INSTANCE_ENV);
        }
        if let Some((number, count)) = &self.own.clone_numbers {
            command.envs([
                ("OCF_RESKEY_CRM_meta_clone", number.as_str()),
                ("OCF_RESKEY_CRM_meta_clone_max", count),
                ("OCF_RESKEY_CRM_meta_clone_node_max", "1"),
                ("OCF_RESKEY_CRM_meta_globally_unique", "false"),
                ("OCF_RESKEY_CRM_meta_notify", "false"),
            ]);
        }
        if let Some(directory) = &self.place.folder {
            let tools = directory.join("tools");
            let path = format!(
                "{}:{}",
                tools.display(),
                crate::kinds::subprocess::SEARCH_PATH
            );
            command
                .env("QCTL_FOLDER", directory)
                .env("HA_SBIN_DIR", tools)
                .env("PATH", path);
            command
                .env("SHELL", "/bin/bash")
                .env("OCF_RESKEY_CRM_meta_notify", "true");
        }
        for (name, value) in &self.place.parameters {
            command.env(format!("OCF_RESKEY_{name}"), value);
        }
        let ExitedProcess { status, errors } = subprocess.run(&mut |activity| {
            if let Activity::StillRunning(span) = activity {
                let (span, within) = (span.as_secs(), within.as_secs());
                report(&format!(
                    "{action} has been running for {span} s (timeout {within} s)"
                ));
            }
            Ok(TimeoutAction::Keep)
        })?;
        Ok(ActionResult {
            action,
            status,
            reason: extract_failure_reason(&Mask::of(&self.place).apply(&errors)),
        })
    }

    fn load_description(&self) -> Result<Description, Trouble> {
        self.check_installed()?;
        let program = self.program();
        let mut subprocess = self.subprocess(DEFAULT_TIMEOUT);
        subprocess.command().arg("meta-data");
        let mut text = Vec::new();
        let of = |why: String| Trouble(format!("{}: {why}", program.display()));
        let ended = subprocess.run(&mut |activity| {
            if let Activity::Output(bytes) = activity {
                text.extend_from_slice(bytes);
            }
            if text.len() > META_DATA_MAX {
                return Err(of(format!("its meta-data exceeds {META_DATA_MAX} bytes")));
            }
            Ok(TimeoutAction::Keep)
        })?;
        if ended.status != 0 {
            let why = extract_failure_reason(&ended.errors)
                .unwrap_or_else(|| format!("status {}", ended.status));
            return Err(of(format!("the meta-data action failed: {why}")));
        }
        meta_data::parse(&String::from_utf8_lossy(&text)).map_err(|Trouble(why)| of(why))
    }

    fn subprocess(&self, within: Duration) -> Subprocess {
        let mut subprocess = Subprocess::new(self.program().as_os_str(), &self.place, within);
        subprocess
            .command()
            .env("OCF_ROOT", &self.root)
            .env("OCF_RA_VERSION_MAJOR", "1")
            .env("OCF_RA_VERSION_MINOR", "1")
            .env("OCF_RESOURCE_PROVIDER", &self.provider)
            .env("OCF_RESOURCE_TYPE", &self.name)
            .env("OCF_EXIT_REASON_PREFIX", EXIT_REASON_PREFIX);
        subprocess
    }

    pub(super) fn program(&self) -> PathBuf {
        let directory = self.root.join("resource.d").join(&self.provider);
        directory.join(&self.name)
    }
}

/// The environment of a promotable agent with a single instance.
const SINGLE_INSTANCE_ENV: [(&str, &str); 10] = [
    ("OCF_RESKEY_CRM_meta_clone", "0"),
    ("OCF_RESKEY_CRM_meta_clone_max", "1"),
    ("OCF_RESKEY_CRM_meta_clone_node_max", "1"),
    ("OCF_RESKEY_CRM_meta_globally_unique", "false"),
    ("OCF_RESKEY_CRM_meta_notify", "false"),
    ("OCF_RESKEY_CRM_meta_promotable", "true"),
    ("OCF_RESKEY_CRM_meta_promoted_max", "1"),
    ("OCF_RESKEY_CRM_meta_promoted_node_max", "1"),
    // The names of the same variables in OCF 1.0.
    ("OCF_RESKEY_CRM_meta_master_max", "1"),
    ("OCF_RESKEY_CRM_meta_master_node_max", "1"),
];

/// The prefix of an agent's human-readable exit reason.
const EXIT_REASON_PREFIX: &str = "ocf-exit-reason:";

/// Extracts why an agent failed: its last exit reason, or else its last error, or else its last
/// line.
fn extract_failure_reason(errors: &str) -> Option<String> {
    let behind = |mark: &str| {
        let mut lines = errors.lines().rev();
        lines.find_map(|line| Some(line.split_once(mark)?.1.trim()))
    };
    let found = behind(EXIT_REASON_PREFIX).or_else(|| behind("ERROR: "));
    found.or_else(|| last_line(errors)).map(str::to_owned)
}

/// Creates and returns the state directory of agents. It is missing on a host without systemd, and
/// no agent creates it.
fn create_state_directory() -> PathBuf {
    let confined =
        quorum_arbiter::host::host_files().map(|directory| directory.join("run/resource-agents"));
    let directory = confined.unwrap_or_else(|| STATE_DIRECTORY.into());
    // Ignore errors: an agent that needs the directory reports that it is missing.
    if fs::create_dir(&directory).is_ok() {
        let _best_effort = fs::set_permissions(&directory, Permissions::from_mode(0o1755));
    }
    directory
}

impl OwnParameters {
    /// Removes qctl's own parameters from the map, and validates the remaining names.
    fn extract_from(parameters: &mut BTreeMap<String, String>) -> Result<Self, Trouble> {
        let mut own = Self::default();
        let of_agent = |c: char| c.is_ascii_alphanumeric() || c == '_';
        for (name, value) in std::mem::take(parameters) {
            let is_not = |what: &str| Trouble(format!("invalid {name}={value}: expected {what}"));
            if name == CLONE_PARAMETER {
                own.clone_numbers = value
                    .split_once('/')
                    .map(|(own, all)| (own.into(), all.into()));
            } else if name == "promotable" {
                own.is_promotable = match value.as_str() {
                    "true" | "yes" | "1" => true,
                    "false" | "no" | "0" => false,
                    _ => return Err(is_not("true or false")),
                };
            } else if name == "check-level" {
                let level = value.parse();
                own.check_level = level.map_err(|_| is_not("a number, such as 10 or 20"))?;
            } else if let Some(action) = name.strip_suffix("-timeout") {
                let time = parse_duration(&value).filter(|time| !time.is_zero());
                let time = time.ok_or_else(|| is_not("a duration, such as 90s or 10min"))?;
                own.times.insert(action.to_owned(), time);
            } else if name.is_empty() || !name.chars().all(of_agent) {
                let why = format!("invalid agent parameter name \"{name}\"");
                return Err(Trouble(why));
            } else {
                parameters.insert(name, value);
            }
        }
        Ok(own)
    }
}

impl ActionResult {
    pub(super) const DONE: i32 = 0;
    pub(super) const INVALID_HERE: i32 = 2;
    pub(super) const NOT_INSTALLED: i32 = 5;
    pub(super) const NOT_RUNNING: i32 = 7;
    pub(super) const PROMOTED: i32 = 8;
    pub(super) const DEGRADED: i32 = 190;
    pub(super) const DEGRADED_PROMOTED: i32 = 191;

    /// Returns whether `monitor` has found the resource running, in any role.
    pub(super) const fn is_running(&self) -> bool {
        matches!(
            self.status,
            Self::DONE | Self::DEGRADED | Self::PROMOTED | Self::DEGRADED_PROMOTED
        )
    }

    /// Returns whether the failure is permanent on this node.
    pub(super) const fn is_permanent_failure(&self) -> bool {
        matches!(self.status, 2..=6)
    }

    /// Returns an error unless the action succeeded.
    pub(super) fn require_success(self) -> Outcome {
        if self.status == Self::DONE {
            return Ok(());
        }
        Err(self.to_error())
    }

    /// Returns an error with the meaning of the status and the agent's reason.
    pub(super) fn to_error(&self) -> Trouble {
        let status = self.status;
        let meaning = match status {
            Self::INVALID_HERE => "invalid parameters for this node".to_owned(),
            3 => "the agent does not implement this action".to_owned(),
            4 => "insufficient privileges".to_owned(),
            Self::NOT_INSTALLED => "a required component is not installed on this node".to_owned(),
            6 => "invalid parameters".to_owned(),
            Self::NOT_RUNNING => "the resource is not running".to_owned(),
            9 => "the resource failed in the promoted role".to_owned(),
            Self::DONE | Self::PROMOTED => "the resource is running".to_owned(),
            _ => format!("status {status}"),
        };
        let reason = self.reason.as_deref();
        let reason = reason.map(|reason| format!(": {reason}"));
        Trouble(format!(
            "{}: {meaning}{}",
            self.action,
            reason.unwrap_or_default()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::extract_failure_reason;

    #[test]
    fn exit_reason_takes_precedence_over_other_output() {
        let errors = "a\nocf-exit-reason:no file x\nDec 18 ERROR: stopping\nusage\n\n";
        assert_eq!(extract_failure_reason(errors).as_deref(), Some("no file x"));
        assert_eq!(
            extract_failure_reason("Dec 18 ERROR: no\nusage\n").as_deref(),
            Some("no")
        );
        assert_eq!(
            extract_failure_reason("usage\n \n").as_deref(),
            Some("usage")
        );
        assert_eq!(extract_failure_reason(""), None);
    }
}
