//! The database's view of a resource.

use super::fields::{RESOURCE_FIELDS, TEXT_BYTES_MAX};
use super::health_check::{CHECK_OPTIONS, HealthCheck};
use super::read::{Broken, Reader};
use super::{RESOURCES_MAX, ReadResult, StrayRule};
use crate::database::Database;
use crate::fencing_method::FencingMethod;
use crate::ids::Position;
use crate::kinds::{Claim, Role, TypeFacts};
use quorum_protocol::health_check::START_WITHIN_S;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

/// What happens when a resource exceeds its restart limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum OnFailure {
    /// The group moves to another node.
    #[default]
    Move,
    /// The resource stays failed, and its group does not move.
    Stay,
    /// Like `Stay`, but the resource is never restarted.
    Never,
}

/// A resource of a group.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Resource {
    /// The resource's name within its group.
    pub name: String,
    /// The resource type, such as `address` or `ocf:heartbeat:IPaddr2`.
    pub kind: String,
    /// The resources of the same group that must be online first.
    pub needs: Vec<String>,
    /// Whether the resource has a dedicated monitor process.
    pub own_monitor: bool,
    /// Whether the resource runs with its group. False if an operator stopped it individually.
    pub wanted: bool,
    /// The policy for repeated failures.
    pub on_failure: OnFailure,
    /// Maximum number of local restarts within `restarts_within`.
    pub restarts_max: u32,
    /// The window over which restarts are counted.
    pub restarts_within: Duration,
    /// Interval between quick health checks.
    pub looks_alive_interval: Duration,
    /// Interval between thorough health checks.
    pub is_alive_interval: Duration,
    /// How long a start may take without a sign of progress.
    pub start_max: Duration,
    /// How long a stop may take before it is forced.
    pub stop_max: Duration,
    /// Whether the operator has set `start_s`.
    pub(crate) has_own_start_max: bool,
    /// Whether the operator has set `restarts_max`.
    pub(crate) has_own_restarts_max: bool,
    /// The health check, if the operator has set one.
    pub check: Option<Box<HealthCheck>>,
    /// The position at which an operator cleared the failures. Earlier failures do not count.
    pub cleared: Option<Position>,
    /// Local files and directories that move with the resource.
    pub follows: Vec<String>,
    /// The type-specific parameters.
    pub parameters: BTreeMap<String, String>,
    /// For a guest: whether it was created at protocol level 3 or later.
    pub(crate) strict: bool,
    /// For a guest: whether its group's configured fencing method stops a hung host.
    pub(crate) is_host_fenced: bool,
    /// For a file system: whether the log records a mount.
    pub was_mounted: bool,
    /// `None` if none of them is set.
    rare: Option<Box<RareFields>>,
}

/// Fields that few resources have. They are boxed because a group's map reserves room for eleven
/// resources, even if it has only one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct RareFields {
    check_option: Option<&'static str>,
    reload_signal: Option<String>,
    secrets: Vec<String>,
    boot: Option<String>,
    running: Option<String>,
    unstored: Option<String>,
    strays: Option<StrayRule>,
    added: Option<Position>,
    last_run_s: Option<u32>,
}

impl RareFields {
    fn read(read: &Reader<'_>) -> ReadResult<Box<Self>> {
        let fields = Self {
            check_option: CHECK_OPTIONS.into_iter().find(|name| read.has(name)),
            reload_signal: read.text("reload_signal")?,
            secrets: read.list(super::secrets::SETTING)?,
            boot: read.text("boot")?,
            running: read.text("running")?,
            unstored: read.text("unstored")?,
            strays: (read.text(StrayRule::SETTING)?.as_deref()).and_then(StrayRule::named),
            added: read.position("added")?,
            last_run_s: read.optional_number("last_run_s")?,
        };
        Ok((fields != Self::default()).then(|| Box::new(fields)))
    }
}

impl Resource {
    /// Reads the resource `name` of `group` from the database.
    ///
    /// # Errors
    /// Returns [`Broken`] if a value is invalid.
    pub fn of(database: &Database, group: &str, name: &str) -> ReadResult<Self> {
        let above = format!("groups/{group}/resources/{name}");
        let Some(read) = Reader::of(database, &above, RESOURCE_FIELDS)? else {
            return Ok(None);
        };
        let parameters = read_parameters(database, &format!("{above}/parameters"))?;
        let Some(kind) = read.text("kind")? else {
            return Err(read.field_error("kind", "is missing"));
        };
        let seconds = |name, default| {
            let seconds = read.number(name, default)?;
            Ok(Duration::from_secs(u64::from(seconds)))
        };
        let start_max = seconds("start_s", START_WITHIN_S)?;
        let method =
            || FencingMethod::named(database.get(&format!("groups/{group}/proof"))?.text()?);
        let is_host_fenced =
            TypeFacts::of(&kind).is_guest() && method().is_some_and(FencingMethod::stops_hung_host);
        Ok(Some(Self {
            name: name.to_owned(),
            kind,
            needs: read.list("needs")?,
            own_monitor: read.flag("own_monitor")?,
            wanted: read.flag_or_true("wanted")?,
            on_failure: match read.text("restart")?.as_deref() {
                Some("stay") => OnFailure::Stay,
                Some("never") => OnFailure::Never,
                _ => OnFailure::Move,
            },
            restarts_max: read.number("restarts_max", 3)?,
            restarts_within: seconds("restarts_within_s", 900)?,
            looks_alive_interval: seconds("looks_alive_s", 5)?,
            is_alive_interval: seconds("is_alive_s", 60)?,
            start_max,
            check: read_check(&read, start_max)?,
            stop_max: seconds("stop_s", 180)?,
            has_own_start_max: read.has("start_s"),
            has_own_restarts_max: read.has("restarts_max"),
            cleared: read.position("cleared")?,
            follows: read.list("follows")?,
            parameters,
            strict: read.flag("strict")?,
            is_host_fenced,
            was_mounted: read.flag("mounted")?,
            rare: RareFields::read(&read)?,
        }))
    }

    /// Returns why the log lacks the newest of the resource's followed files.
    pub(crate) fn unstored(&self) -> Option<&str> {
        let why = self.rare.as_ref()?.unstored.as_deref();
        why.filter(|_| !self.follows.is_empty())
    }

    /// Returns the setting `strays`, if the operator has set it.
    pub(crate) fn own_stray_rule(&self) -> Option<StrayRule> {
        self.rare.as_ref()?.strays
    }

    /// For an agent or a program: returns the change that added it, if that was at level 7 or later.
    #[must_use]
    pub fn added(&self) -> Option<Position> {
        self.rare.as_ref()?.added
    }

    /// For a persistent timer: returns when it last elapsed on any node, or else when it was first
    /// started, in seconds since 1970.
    #[must_use]
    pub fn last_run_s(&self) -> Option<u32> {
        self.rare.as_ref()?.last_run_s
    }

    /// Returns the first option of a health check that is set, with or without a check.
    pub(crate) fn check_option(&self) -> Option<&'static str> {
        self.rare.as_ref()?.check_option
    }

    /// For a command: returns the signal that `group reload` sends, without the prefix `SIG`.
    #[must_use]
    pub fn reload_signal(&self) -> Option<&str> {
        self.rare.as_ref()?.reload_signal.as_deref()
    }

    /// Returns the secrets that the resource gets, each as `SECRET` or `VARIABLE=SECRET`.
    #[must_use]
    pub fn secrets(&self) -> &[String] {
        self.rare.as_ref().map_or(&[], |rare| &rare.secrets)
    }

    /// For a guest: returns the digest of parameters that were set without a restart, and the boot
    /// digest that remains valid for them.
    pub(crate) fn boot(&self) -> Option<&str> {
        self.rare.as_ref()?.boot.as_deref()
    }

    /// For a guest: returns the running state that its node last recorded.
    #[must_use]
    pub fn running(&self) -> Option<&str> {
        self.rare.as_ref()?.running.as_deref()
    }

    /// Returns whether the resource is stored on the quorum disk. If so, the resource runs on the
    /// node that owns the disk.
    #[must_use]
    pub fn is_on_quorum_disk(&self) -> bool {
        let disk = self.parameters.get("disk").map(String::as_str);
        disk == Some(Self::QUORUM_DISK)
    }

    /// Returns whether the file at `path` may appear on a node only when this resource starts.
    #[must_use]
    pub fn may_bring_file(&self, path: &str) -> bool {
        let contains = |directory: &String| Path::new(path).starts_with(directory);
        let facts = TypeFacts::of(&self.kind);
        let may_mount = match facts.claims {
            [Claim::MountPoint(parameter)] => self.parameters.get(*parameter).is_some_and(contains),
            _ => {
                facts.role == Role::FileSystem || facts.is_third_party() && self.address().is_none()
            }
        };
        may_mount || self.follows.iter().any(contains)
    }

    /// Returns the client-facing IP address, if this is an address resource.
    #[must_use]
    pub fn address(&self) -> Option<IpAddr> {
        crate::kinds::client_address(&self.kind, &self.parameters)
    }

    /// The value of the `disk` parameter that selects the space after the log on the quorum disk.
    pub const QUORUM_DISK: &str = "quorum";
}

fn read_check(read: &Reader<'_>, start_max: Duration) -> ReadResult<Box<HealthCheck>> {
    let Some(target) = read.parsed("check")? else {
        return Ok(None);
    };
    let defaults = HealthCheck::new(target, start_max);
    let seconds = |name, default| match read.number(name, 0)? {
        0 => Ok(default),
        seconds => Ok(Duration::from_secs(u64::from(seconds))),
    };
    Ok(Some(Box::new(HealthCheck {
        statuses: read.parsed("check_status")?,
        text: read.text("check_text")?,
        interval: seconds("check_interval_s", defaults.interval)?,
        timeout: seconds("check_timeout_s", defaults.timeout)?,
        failures: read.number("check_failures", defaults.failures)?,
        ..defaults
    })))
}

fn read_parameters(database: &Database, above: &str) -> Result<BTreeMap<String, String>, Broken> {
    let mut parameters = BTreeMap::new();
    for (key, value) in database.below(above) {
        let name = key.below(above).unwrap_or_default();
        let broken = |why: &str| Broken {
            key: key.to_string(),
            why: why.to_owned(),
        };
        let text = match value.text() {
            Some(text) if text.len() <= TEXT_BYTES_MAX => text.to_owned(),
            Some(_) => return Err(broken("is too long")),
            None => return Err(broken("must be a string")),
        };
        if name.contains('/') {
            return Err(broken("is not a valid parameter name"));
        }
        if parameters.len() == RESOURCES_MAX {
            return Err(broken("exceeds the maximum number of parameters"));
        }
        parameters.insert(name.to_owned(), text);
    }
    Ok(parameters)
}

/// Returns the type as which a node runs `kind`.
pub(crate) fn without_stray_suffix(kind: &str) -> &str {
    let family = TypeFacts::of_family(kind);
    if family.is_agent() || family.name.is_empty() {
        kind
    } else {
        family.name
    }
}
