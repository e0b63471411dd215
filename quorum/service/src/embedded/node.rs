//! The application's handle to its running node.

use super::supervisor::{EndFlag, Supervisor};
use super::{Error, ErrorKind, MemberWatch};
use crate::membership::shutdown::{self, FINAL_STOP_GRACE};
use quorum_api::admin::{AdminClient, AdminError};
use quorum_api::documents::{Changed, Node as Member, Status};
use quorum_api::exit::Exit;
use quorum_api::requests::{
    CompareAndSet, CreateGroup, DeleteConfig, GetConfig, GetStatus, Invite, MoveGroup, NewResource,
    Request, SetConfig, Terms,
};
use quorum_api::watch::WatchedValues;
use quorum_resources::kinds::custom;
use quorum_resources::monitor::end_everything;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long an invitation is valid, in milliseconds.
const INVITATION_MS: u64 = 15 * 60 * 1000;

/// A running cluster node. Begin with [`Program`](super::Program).
///
/// To the cluster, dropping it looks like a crash, as does the death of the application: the node's
/// groups are frozen when its lease expires, and then start elsewhere. Use [`Node::stop`] to hand
/// them over.
///
/// Requests block for up to a minute. In an async task, that delays the thread's other tasks, so
/// prefer `spawn_blocking` there.
#[derive(Debug)]
#[must_use = "dropping a node ends its service"]
pub struct Node {
    pub(super) service: Supervisor,
    pub(super) client: AdminClient,
    /// The monitor's socket.
    pub(super) monitor: PathBuf,
    /// The names of the program's own resource types.
    pub(super) types: Vec<String>,
    /// Locked while the node stops.
    pub(super) has_stopped: Mutex<bool>,
}

impl Node {
    /// Timeout for a request, which may have to wait for a new owner.
    pub(super) const TIMEOUT: Duration = Duration::from_mins(1);

    /// Returns a secret token with which one machine can join within 15 minutes.
    ///
    /// # Errors
    /// Fails if the service is unavailable.
    pub fn invite(&self) -> Result<String, Error> {
        let request = Invite {
            for_ms: INVITATION_MS,
            replaces: None,
        };
        Ok(self.ask(&request)?.token)
    }

    /// Returns all nodes with their states and groups, as this node sees them.
    ///
    /// # Errors
    /// Fails if the service is unavailable.
    pub fn members(&self) -> Result<Vec<Member>, Error> {
        Ok(self.ask(&GetStatus {})?.nodes)
    }

    /// Watches the [members](Self::members).
    pub fn watch_members(&self) -> MemberWatch {
        MemberWatch {
            client: Some(self.client.clone()),
            ended: self.service.ended.clone(),
            known: Vec::new(),
        }
    }

    /// Returns a key's value. The read reflects every change that any node has acknowledged.
    ///
    /// # Errors
    /// Fails if this node cannot reach the owner of the quorum disk.
    pub fn get(&self, key: &str) -> Result<Option<String>, Error> {
        let request = GetConfig { below: key.into() };
        let reading = self.client.read_latest(&request, Self::TIMEOUT);
        Ok(reading.map_err(Error::request)?.value.remove(key))
    }

    /// Sets a key on all nodes, durably. An application's keys begin with `apps/APPLICATION/`.
    ///
    /// # Errors
    /// After [`ErrorKind::Incomplete`], the key may have been set.
    pub fn set(&self, key: &str, value: &str) -> Result<(), Error> {
        let entries = [(key.to_owned(), value.to_owned())].into();
        self.change(&SetConfig { entries })
    }

    /// Deletes a key and everything below it, on all nodes. The key need not exist.
    ///
    /// # Errors
    /// After [`ErrorKind::Incomplete`], the key may have been deleted.
    pub fn delete(&self, key: &str) -> Result<(), Error> {
        self.change(&DeleteConfig { key: key.into() })
    }

    /// Sets an application's key to `value` if it is `expected`, atomically, and returns whether it
    /// was. `None` stands for an absent key, so a `value` of `None` acts like [`Self::delete`].
    ///
    /// # Errors
    /// After [`ErrorKind::Incomplete`], the key may have been set.
    pub fn compare_and_set(
        &self,
        key: &str,
        expected: Option<&str>,
        value: Option<&str>,
    ) -> Result<bool, Error> {
        let request = CompareAndSet::new(key, expected, value);
        match self
            .client
            .change(&request, &Terms::default(), Self::TIMEOUT)
        {
            Ok(_) => Ok(true),
            Err(AdminError::Problem(problem)) if problem.code == Exit::No.code() => Ok(false),
            Err(why) => Err(Error::request(why)),
        }
    }

    /// Watches the values at and below a key.
    pub fn watch(&self, below: &str) -> Watch {
        Watch {
            values: Some(WatchedValues::new(self.client.clone(), below.to_owned())),
            ended: self.service.ended.clone(),
        }
    }

    /// Creates a group with one resource of this program's own type, and waits until it is online.
    /// The resource is named after its type. `settings` are its parameters, and any of the settings
    /// that every resource has.
    ///
    /// # Errors
    /// Fails if the type is unknown or rejects the parameters, or if a different group has this
    /// name. After [`ErrorKind::Incomplete`], the group may exist without being online.
    pub fn create_group(
        &self,
        group: &str,
        resource_type: &str,
        settings: &[(&str, &str)],
    ) -> Result<(), Error> {
        if !self.types.iter().any(|name| name == resource_type) {
            let why = format!("this program has no resource type {resource_type:?}");
            return Err(Error::new(
                ErrorKind::Refused,
                why,
                "add it with `Program::resource_type`",
            ));
        }
        let resource = NewResource {
            name: resource_type.to_owned(),
            kind: custom::stored_name(resource_type),
            settings: settings
                .iter()
                .map(|&(name, value)| (name.into(), value.into()))
                .collect(),
        };
        self.change(&CreateGroup {
            group: group.to_owned(),
            settings: BTreeMap::new(),
            resources: vec![resource],
        })
    }

    /// Moves a group to the node `to`, and waits until it is online there.
    ///
    /// # Errors
    /// Fails if that node cannot run the group. After [`ErrorKind::Incomplete`], the move may
    /// continue.
    pub fn move_group(&self, group: &str, to: &str) -> Result<(), Error> {
        self.change(&MoveGroup {
            group: group.to_owned(),
            to: Some(to.to_owned()),
        })
    }

    /// Returns the client of this node's service, for every other request that `qctl` can make.
    #[must_use]
    pub const fn client(&self) -> &AdminClient {
        &self.client
    }

    /// Hands this node's groups and the quorum disk over, and ends its service and monitors. The
    /// machine rejoins at its next [`start`](super::Builder::start).
    ///
    /// # Errors
    /// Fails if a group did not stop, or the cluster did not confirm the hand-over. The node ends
    /// regardless.
    pub fn stop(self) -> Result<(), Error> {
        self.shut_down()
    }

    /// Like [`Self::stop`], for a node that is shared, as in an `Arc`. A further call only waits
    /// for the first.
    ///
    /// # Errors
    /// As for [`Self::stop`], from the first call.
    pub fn shut_down(&self) -> Result<(), Error> {
        let mut has_stopped = self
            .has_stopped
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        // By now the sockets may belong to a node that was started again.
        if std::mem::replace(&mut *has_stopped, true) {
            return Ok(());
        }
        let departure = shutdown::leave(&self.client, &self.monitor, &mut || {});
        self.service.stop();
        end_everything(&self.monitor, FINAL_STOP_GRACE).map_err(|why| {
            let why = format!("a group did not stop completely: {why}");
            Error::new(
                ErrorKind::Incomplete,
                why,
                "check the processes below cmd-keeper",
            )
        })?;
        let next = "the groups have stopped here; check on another node that they run";
        match departure {
            Ok(departure) if departure.left => Ok(()),
            Ok(departure) => Err(Error::new(ErrorKind::Incomplete, departure.message, next)),
            Err(why) => Err(Error::new(ErrorKind::Incomplete, why, next)),
        }
    }

    pub(super) fn wait_for_membership(self) -> Result<Self, Error> {
        let is_member = |status: Status| {
            matches!(status.role.as_str(), "member" | "owner")
                && !status.nodes.is_empty()
                && !status.is_behind()
        };
        let until = Instant::now() + Self::TIMEOUT;
        while !self.ask(&GetStatus {}).is_ok_and(is_member) {
            if Instant::now() >= until {
                let why = "this machine is now a node, but finds no owner of the quorum disk";
                let next = "check the disk and both UDP ports, then call `start`";
                return Err(Error::new(ErrorKind::Incomplete, why, next));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(self)
    }

    fn ask<R: Request>(&self, request: &R) -> Result<R::Answer, Error> {
        self.client
            .ask(request, Self::TIMEOUT)
            .map_err(Error::request)
    }

    fn change(&self, request: &impl Request<Answer = Changed>) -> Result<(), Error> {
        let changed = self
            .client
            .change(request, &Terms::default(), Self::TIMEOUT);
        changed.map(drop).map_err(Error::request)
    }
}

/// A blocking iterator over all values below a key: first the current ones, and then those after
/// each change. They may be stale on a node that is cut off.
///
/// It survives restarts of the service, and ends with its [`Node`] or after an error.
#[must_use]
pub struct Watch {
    values: Option<WatchedValues>,
    ended: EndFlag,
}

impl Iterator for Watch {
    type Item = Result<BTreeMap<String, String>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.ended.is_set() {
            match self.values.as_mut()?.advance() {
                Ok(Some(values)) => return Some(Ok(values.clone())),
                Ok(None) => {}
                Err(why) => {
                    self.values = None;
                    return Some(Err(Error::request(why)));
                }
            }
        }
        None
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}
