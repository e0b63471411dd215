//! The three ways to start an embedded node: founding, joining and restarting.

use super::supervisor::Supervisor;
use super::{Error, ErrorKind, Node};
use crate::membership::founding::{self, Founding, LocalNode, Overwrite};
use quorum_api::admin::AdminClient;
use quorum_arbiter::disk::admission::{Accepted, Depth, Refusal, admit};
use quorum_arbiter::host::node_files::Places;
use quorum_core::arbitration::Mode;
use quorum_core::times::Profile;
use quorum_net::invite::Token;
use quorum_net::seat::Seat;
use scsi::disk::{Disk, Options};
use scsi::procedures::admission::Defect;
use std::net::UdpSocket;
use std::path::PathBuf;

/// Starts a [`Node`]. [`Program::run_helper_role`](super::Program::run_helper_role) returns it.
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    types: Vec<String>,
    directory: Option<PathBuf>,
    profile: Profile,
    accepted: Accepted,
}

impl Builder {
    pub(super) const fn new(types: Vec<String>) -> Self {
        Self {
            types,
            directory: None,
            profile: Profile::Default,
            accepted: Accepted {
                no_aptpl: false,
                no_barrier: false,
            },
        }
    }

    /// Keeps the node's files below `directory`, so that one machine can simulate several nodes.
    /// Each of them needs its own `emu:` nexus or iSCSI initiator name. By default, the node uses
    /// `/etc/qctl`, `/var/lib/qctl` and `/run/qctl`.
    pub fn directory(mut self, directory: impl Into<PathBuf>) -> Self {
        self.directory = Some(directory.into());
        self
    }

    /// Sets the timing profile of the cluster that [`Self::found`] creates.
    pub const fn profile(mut self, profile: Profile) -> Self {
        self.profile = profile;
        self
    }

    /// Lets [`Self::found`] accept a disk that forgets its reservation in a power loss.
    pub const fn accept_no_aptpl(mut self, accept: bool) -> Self {
        self.accepted.no_aptpl = accept;
        self
    }

    /// Lets [`Self::found`] accept a disk with neither PREEMPT AND ABORT nor a LUN reset. A lost
    /// node's queued write can then damage the log, or no node can take over at all.
    pub const fn accept_no_barrier(mut self, accept: bool) -> Self {
        self.accepted.no_barrier = accept;
        self
    }

    /// Creates a cluster on a blank disk, and returns when this node owns the disk.
    ///
    /// # Errors
    /// Fails without writing to the disk if it is not blank, has registered keys or fails the
    /// admission test, or if this machine is already a node.
    pub fn found(&self, cluster: &str, node: &LocalNode, disk: &str) -> Result<Node, Error> {
        let (places, mode) = (self.places()?, Mode::Persistent);
        let new = Founding::new(&places, cluster, mode, self.profile, node.clone());
        let mut new = new.map_err(Error::founding)?;
        check_addresses(node)?;
        let unusable = |why| Error::new(ErrorKind::Disk, why, "choose a blank shared disk");
        // The admission test registers a key, which must not happen on a disk in use.
        founding::ensure_blank(open_disk(disk, node)?).map_err(unusable)?;
        let mut disk = open_disk(disk, node)?;
        let passed = admit(&mut disk, self.accepted, Depth::RegisterKey);
        let passed = passed.map_err(|why| admission_error(&disk, &why))?;
        for warning in &passed.warnings {
            emit!(warn, "untested-path", warning);
        }
        if passed.lacks_aptpl {
            let wwid = disk.identity.wwid.as_ref().unwrap_or(&disk.name);
            new.accept_no_aptpl(wwid.clone()).map_err(Error::founding)?;
        }
        if self.accepted.no_barrier {
            new.accept_no_barrier();
        }
        let log = founding::prepare_disk(disk, new.label(), Overwrite::Nothing, &mut |_, _| {});
        new.finish(&log.map_err(unusable)?)
            .map_err(Error::founding)?;
        self.start()?.wait_for_membership()
    }

    /// Joins the cluster that issued `token` with [`Node::invite`], and returns when this node has
    /// the database. `disk` is this host's name for the quorum disk, if it differs from the
    /// inviting node's.
    ///
    /// # Errors
    /// Fails if the token is invalid, `disk` cannot be opened, or this machine is already a node.
    pub fn join(&self, token: &str, node: &LocalNode, disk: Option<&str>) -> Result<Node, Error> {
        let invalid = |why| Error::new(ErrorKind::Refused, why, "pass a token from `Node::invite`");
        let token: Token = token.trim().parse().map_err(invalid)?;
        check_addresses(node)?;
        let disk = disk.map(|name| open_disk(name, node)).transpose()?;
        let disk = disk.map(|disk| disk.name);
        founding::join(&self.places()?, &token, node, disk, Node::TIMEOUT)
            .map_err(Error::founding)?;
        self.start()?.wait_for_membership()
    }

    /// Starts a node that has founded or joined a cluster before. It does not wait for other nodes
    /// or for the disk.
    ///
    /// # Errors
    /// Fails with [`ErrorKind::NotANode`] on a new machine, or if the service cannot start.
    pub fn start(&self) -> Result<Node, Error> {
        let places = self.places()?;
        if Seat::read(&places.state).map_err(Error::host)?.is_none() {
            let why = "this machine is not in a cluster";
            return Err(Error::new(
                ErrorKind::NotANode,
                why,
                "call `found` or `join`",
            ));
        }
        Ok(Node {
            service: Supervisor::start(self.absolute_directory()?).map_err(Error::host)?,
            client: AdminClient::new(&places.socket()),
            monitor: places.monitor(),
            types: self.types.clone(),
            has_stopped: false.into(),
        })
    }

    fn absolute_directory(&self) -> Result<Option<PathBuf>, Error> {
        let directory = self.directory.as_ref().map(std::path::absolute);
        directory.transpose().map_err(Error::host)
    }

    fn places(&self) -> Result<Places, Error> {
        let directory = self.absolute_directory()?;
        Ok(directory
            .as_deref()
            .map_or_else(Places::of_host, Places::under))
    }
}

/// Checks that the service will be able to listen, before the addresses become permanent.
fn check_addresses(node: &LocalNode) -> Result<(), Error> {
    for address in &node.listen {
        let refusal = |why: String| {
            let next = "use a local address and the first of two consecutive free UDP ports";
            Error::new(
                ErrorKind::Refused,
                format!("cannot listen on {address}: {why}"),
                next,
            )
        };
        if address.ip().is_unspecified() || !(1..u16::MAX).contains(&address.port()) {
            return Err(refusal("other nodes could not connect to it".to_owned()));
        }
        for port in [address.port(), address.port() + 1] {
            UdpSocket::bind((address.ip(), port)).map_err(|why| refusal(why.to_string()))?;
        }
    }
    Ok(())
}

fn open_disk(name: &str, node: &LocalNode) -> Result<Disk, Error> {
    let options = Options {
        initiator: node.initiator.as_deref(),
        chap_file: node.chap_file.as_deref(),
        ..Options::default()
    };
    let next = "check the disk's name, and for iSCSI the login in `LocalNode`";
    scsi::disk::open(name, &options).map_err(|why| Error::new(ErrorKind::Disk, why, next))
}

fn admission_error(disk: &Disk, why: &Refusal) -> Error {
    let next = if matches!(why, Refusal::Defect(Defect::NoAptpl)) {
        "enable APTPL on the target, or call `accept_no_aptpl`"
    } else if matches!(why, Refusal::Defect(Defect::NoBarrier)) {
        "choose another disk, or call `accept_no_barrier`"
    } else {
        "choose another disk"
    };
    Error::new(ErrorKind::Disk, format!("{} {why}", disk.name), next)
}
