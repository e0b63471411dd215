//! The other host of `qctl bench failover --with HOST`.
//!
//! ```text
//!   bench ──► node 1 ──► disk ◄── node 2 ◄── agent
//!     └────────────────── ssh ─────────────────┘
//! ```
//!
//! Invariants:
//! * Neither host changes the disk before both have checked it and the plan is confirmed.
//! * A timestamp of one host is never compared with one of the other.
//! * Each host cleans the disk on its own, so one survivor is enough.

pub(super) mod agent;
mod connection;
mod wire;

use super::conditions::OtherHost;
use super::node::{Action, ContenderOptions};
use crate::common::Global;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::contest::Contest;
use crate::contest::contender::Ending;
use crate::disk::aptpl::Aptpl;
use crate::disk::session::Session;
use connection::Connection;
use scsi::procedures::temporary_key::unused_key;
use scsi::reservation::Verb;
use std::time::Duration;
use wire::{Open, Opened, Performed, Request, nexuses_of};

/// The number of this host's node.
pub(super) const LOCAL_NODE: u8 = 1;
/// The number of the other host's node.
pub(super) const REMOTE_NODE: u8 = 2;

/// The next step if the hosts do not understand each other.
pub(super) const SAME_VERSION: &str = "install the same version of qctl on both machines";

/// The other host, as the user named it.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) host: &'a str,
    /// The disk's name there, or `None` to find it by its WWID.
    pub(super) disk: Option<&'a str>,
    pub(super) contest: &'a Contest,
}

/// The other host, with the disk open.
pub(super) struct Remote {
    connection: Connection,
    pub(super) host: OtherHost,
    /// The reasons why that host must not run a benchmark on the disk.
    pub(super) refusals: Vec<String>,
}

impl Remote {
    /// Makes the other host open the disk that has the WWID of `local`.
    pub(super) fn open(
        destination: Destination<'_>,
        local: &Session,
        options: &ContenderOptions,
        global: &Global,
    ) -> Result<Self, Failure> {
        let host = destination.host;
        let Some(wwid) = local.disk.identity.wwid.clone() else {
            return Err(Failure::new(
                Exit::Unsupported,
                format!("{} has no WWID, so {host} cannot identify it", local.name()),
                "configure a WWID on the target, or run the benchmark without --with",
            ));
        };
        let chap_file = global.chap_file.as_ref();
        let connection = Connection::open(host, destination.contest)?;
        let opened: Opened = connection.ask(Request::Open(Open {
            name: destination.disk.map(str::to_owned),
            wwid,
            initiator: global.initiator.clone(),
            chap_file: chap_file.and_then(|file| std::path::absolute(file).ok()),
            options: options.clone(),
        }))?;
        let ours = nexuses_of(local);
        if let Some(nexus) = ours.iter().find(|nexus| opened.nexuses.contains(nexus)) {
            return Err(Failure::usage(
                format!("this host and {host} reach the disk through the same nexus, {nexus}"),
                "give each host its own initiator name or NVMe host ID",
            ));
        }
        Ok(Self {
            connection,
            host: OtherHost::new(host, opened.conditions),
            refusals: opened.refusals,
        })
    }

    /// Proves that both hosts see one disk, which a WWID does not, because a clone has the same.
    /// Then runs the admission test on the other host.
    pub(super) fn admit(
        &self,
        local: &mut Session,
        options: &ContenderOptions,
    ) -> Result<(), Failure> {
        let (key, change, undo) = if options.scsi2 {
            (None, Verb::Spc2Reserve, Verb::Spc2Release)
        } else {
            let aptpl = Aptpl::preserving_current(local)?.bit;
            let key = unused_key(&local.read()?.state);
            let register = |existing, new| Verb::register(existing, new, aptpl);
            (
                Some(key.get()),
                register(None, Some(key)),
                register(Some(key), None),
            )
        };
        let seen: Result<bool, Failure> = local
            .send(0, &change)
            .map_err(Failure::from)
            .and_then(|()| self.connection.ask(Request::Sees(key)));
        let undone = local.send(0, &undo);
        if !seen? {
            let OtherHost { name, disk, .. } = &self.host;
            return Err(Failure::new(
                Exit::Unsafe,
                format!(
                    "{disk} on {name} has the same WWID, but does not share this disk's \
                     reservations: it is a clone, or is behind a separate gateway"
                ),
                format!(
                    "qctl disk check {} --destructive --with {}",
                    quoted(local.name()),
                    quoted(name)
                ),
            ));
        }
        undone?;
        self.connection.ask(Request::Admit(options.clone()))
    }

    /// Performs an action on the other host's node, and returns that host's time just before it.
    pub(super) fn perform(&self, action: Action) -> Result<u64, Failure> {
        let performed: Performed = self.connection.ask(Request::Perform(action))?;
        Ok(performed.at_ns)
    }

    /// Collects a contender that has exited.
    pub(super) fn reap(&self) -> Result<Ending, Failure> {
        self.connection.ask(Request::Reap)
    }

    /// Returns the other host's worst timer delay since the previous call.
    pub(super) fn take_worst_delay(&self) -> Result<Duration, Failure> {
        self.connection.ask(Request::TakeWorstDelay)
    }

    /// Fails if the connection has closed.
    pub(super) fn ensure_connected(&self) -> Result<(), Failure> {
        self.connection.ensure_open()
    }
}
