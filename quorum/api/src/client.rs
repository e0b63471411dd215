//! Client API for programs that talk to a cluster or run as one of its groups.
//!
//! [`App`] is the view of a program that the cluster has started: its settings, its right to run,
//! and notice of a move. [`AdminClient`] sends any of the [`requests`].
//!
//! ```no_run
//! use quorum_api::client::App;
//! use std::time::Duration;
//!
//! let app = App::from_environment()?;
//! let limit = app.settings("shop")?.remove("limit");
//! if app.right().lasts(Duration::from_millis(100)) {
//!     println!("write with the fencing number {}, up to {limit:?}", app.fence());
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub use crate::admin::{AdminClient, AdminError, Problem};
pub use crate::published::Notice;
pub use crate::{documents, requests};

use crate::published::{self, Assigned};
use crate::requests::GetConfig;
use crate::watch::WatchedValues;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::views::check_name;
use std::collections::BTreeMap;
use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

/// Timeout for a request. The service answers from its local replica of the database.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval at which a program polls the node's published files while it waits for notice that its
/// group is about to stop.
const NOTICE_INTERVAL: Duration = Duration::from_millis(20);

/// Names below `apps/APPLICATION/`, with their values.
pub type Settings = BTreeMap<String, String>;

/// A handle for a program that runs in a group. The handle is tied to one assignment of the group
/// to this node.
#[derive(Clone, Debug)]
pub struct App {
    group: String,
    fence: u64,
    rights: PathBuf,
    client: AdminClient,
}

/// Why a program is not part of a group.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppError {
    /// The environment names no group.
    #[error("this program was not started by the cluster: QCTL_GROUP is not set")]
    NoGroup,
    /// The group is not assigned to this node.
    #[error("the group {0:?} is not running on this machine")]
    NotHere(String),
}

/// A snapshot of the group's permission to run on this node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Right {
    /// The group will not start on another node before this time, unless it has stopped here first.
    /// Measured on the clock of [`now`]. `None` if the assignment has ended.
    pub until: Option<Instant>,
    /// Why the group is about to stop on this node. Published before any of its resources is asked
    /// to stop.
    pub notice: Option<Notice>,
}

impl Right {
    /// Returns how much longer the group may run. Zero means that the node cannot currently prove
    /// that the group may run. The cluster may still renew the permission, unless the assignment
    /// has ended.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.until
            .map_or(Duration::ZERO, |until| until.saturating_since(now()))
    }

    /// Returns whether more than `span` remains.
    #[must_use]
    pub fn lasts(&self, span: Duration) -> bool {
        self.left() > span
    }
}

impl App {
    /// Identifies the calling program from `QCTL_GROUP`, which the cluster sets when it starts the
    /// program.
    ///
    /// # Errors
    /// See [`AppError`].
    pub fn from_environment() -> Result<Self, AppError> {
        let group = env::var("QCTL_GROUP").map_err(|_unset| AppError::NoGroup)?;
        let simulated = quorum_arbiter::host::host_files().map(|directory| directory.join("run"));
        Self::of_group(&simulated.unwrap_or_else(|| "/run/qctl".into()), &group)
    }

    /// Creates a handle for `group` on the node whose sockets are in `run`, usually `/run/qctl`.
    /// Uses the assignment named in the environment, or else the group's current assignment.
    ///
    /// # Errors
    /// Returns [`AppError::NotHere`] if the group is not assigned to this node.
    pub fn of_group(run: &Path, group: &str) -> Result<Self, AppError> {
        let not_here = || AppError::NotHere(group.to_owned());
        group
            .splitn(2, '@')
            .try_for_each(check_name)
            .map_err(|_why| not_here())?;
        let rights = run.join(published::DIR);
        let is_own = env::var("QCTL_GROUP").is_ok_and(|own| own == group);
        let given = env::var("QCTL_FENCE").ok().filter(|_| is_own);
        let given = given.and_then(|text| text.parse().ok());
        let fence = given.or_else(|| Some(read_assignment(&rights, group)?.fence));
        Ok(Self {
            group: group.to_owned(),
            fence: fence.ok_or_else(not_here)?,
            client: AdminClient::new(&run.join("qctl.sock")),
            rights,
        })
    }

    /// Returns the group's name.
    #[must_use]
    pub fn group(&self) -> &str {
        &self.group
    }

    /// Returns the fencing number, which increases with every start of the group on any node. A
    /// data store can remember the highest number and reject lower numbers. That protects it from
    /// late writers without relying on clocks.
    #[must_use]
    pub const fn fence(&self) -> u64 {
        self.fence
    }

    /// Reads the group's permission to run from two small in-memory files. This sends no request,
    /// so it works even while the service hangs or restarts.
    #[must_use]
    pub fn right(&self) -> Right {
        // Read the deadline before the group's file. The module `published` explains why.
        let until = File::open(self.rights.join(published::DEADLINE_FILE_NAME)).ok();
        let until = until.as_ref().and_then(published::read_deadline);
        let own = read_assignment(&self.rights, &self.group).filter(|one| one.fence == self.fence);
        Right {
            until: own.as_ref().map(|_| until.unwrap_or(Instant::ZERO)),
            notice: own.and_then(|one| one.notice),
        }
    }

    /// Waits for notice that the group is about to stop on this node, or for the assignment to end.
    #[must_use]
    pub fn wait_for_notice(&self) -> Right {
        loop {
            let right = self.right();
            if right.notice.is_some() || right.until.is_none() {
                return right;
            }
            sleep(NOTICE_INTERVAL);
        }
    }

    /// Returns the settings below `apps/APPLICATION/`. They may be stale on a node that is cut off.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub fn settings(&self, application: &str) -> Result<Settings, AdminError> {
        let below = format!("apps/{application}");
        let values = self.client.ask(
            &GetConfig {
                below: below.clone(),
            },
            REPLY_TIMEOUT,
        )?;
        Ok(with_relative_keys(&below, &values))
    }

    /// Like `settings`, but includes every change that any node acknowledged before this call.
    ///
    /// # Errors
    /// Returns an [`AdminError`], including when this node cannot reach the owner of the quorum
    /// disk.
    pub fn latest_settings(&self, application: &str) -> Result<Settings, AdminError> {
        let below = format!("apps/{application}");
        let request = GetConfig { below };
        let reading = self.client.read_latest(&request, REPLY_TIMEOUT)?;
        Ok(with_relative_keys(&request.below, &reading.value))
    }

    /// Calls `each` with all of the application's settings, now and after every change, until it
    /// returns false. The watch survives restarts of the service.
    ///
    /// # Errors
    /// Returns any [`AdminError`] other than an unavailable service.
    pub fn watch_settings(
        &self,
        application: &str,
        mut each: impl FnMut(&Settings) -> bool,
    ) -> Result<(), AdminError> {
        let below = format!("apps/{application}");
        let mut watch = WatchedValues::new(self.client.clone(), below.clone());
        loop {
            if let Some(values) = watch.advance()?
                && !each(&with_relative_keys(&below, values))
            {
                return Ok(());
            }
        }
    }

    /// Returns the client for this node's service, for other requests.
    #[must_use]
    pub const fn client(&self) -> &AdminClient {
        &self.client
    }
}

fn read_assignment(rights: &Path, group: &str) -> Option<Assigned> {
    serde_json::from_slice(&fs::read(rights.join(group)).ok()?).ok()
}

fn with_relative_keys(above: &str, values: &Settings) -> Settings {
    let named = values.iter().filter_map(|(key, value)| {
        let name = key.strip_prefix(above)?.strip_prefix('/')?;
        Some((name.to_owned(), value.clone()))
    });
    named.collect()
}
