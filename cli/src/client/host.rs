//! Locates a host's files and connects to its service.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "all other errors are reported in the same way"
)]

use super::remote;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use quorum_api::admin;
use quorum_api::admin::{AdminClient, AdminError, Premise};
use quorum_api::documents::{Changed, Status};
use quorum_api::requests::{GetConfig, GetStatus, Method, Request, Terms, is_read};
use quorum_arbiter::host::node_files::Places;
use quorum_net::seat::Seat;
use quorum_service::membership::witness::WitnessSeat;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Timeout for a request that the service can handle without other nodes.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The host that a command acts on.
#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct Host {
    /// Simulate a host whose directories are below this one
    #[arg(long, value_name = "DIR", hide = true, env = "QCTL_HOST_FILES")]
    pub(crate) host_files: Option<PathBuf>,
}

impl Host {
    /// Makes the command log in to iSCSI disks as this node does, unless its options say otherwise.
    pub(crate) fn use_iscsi_login(&self, context: &mut qctl_toolkit::common::Context) {
        if let Ok(Some(seat)) = Seat::read(&self.places().state) {
            let global = &mut context.global;
            global.initiator = global.initiator.take().or(seat.initiator);
            global.chap_file = global.chap_file.take().or(seat.chap_file);
        }
    }

    /// Returns the host's directories.
    pub(crate) fn places(&self) -> Places {
        let dir = self.host_files.as_deref();
        dir.map_or_else(Places::of_host, Places::under)
    }

    /// Returns a client for the host's service.
    pub(crate) fn client(&self) -> AdminClient {
        AdminClient::new(&remote::local_socket_path(&self.places().socket()))
    }

    /// Sends a request to the service.
    pub(crate) fn ask<R: Request>(
        &self,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Answer, Failure> {
        let reply = self.client().ask(request, timeout);
        if is_read(R::METHOD == Method::Post, R::PATH) {
            return reply.map_err(|why| self.read_failure(why));
        }
        reply.map_err(|why| self.request_failure(why))
    }

    /// Sends a change request to the service, with a reason for the log.
    pub(crate) fn change<R: Request<Answer = Changed>>(
        &self,
        request: &R,
        reason: &str,
        timeout: Duration,
    ) -> Result<Changed, Failure> {
        let terms = Terms {
            reason: reason.to_owned(),
            ..Terms::default()
        };
        let reply = self.client().change(request, &terms, timeout);
        reply.map_err(|why| self.request_failure(why))
    }

    /// Sends a request and streams the documents that the service returns.
    pub(crate) fn stream_replies<R: Request>(
        &self,
        request: &R,
    ) -> Result<impl Iterator<Item = Result<R::Answer, Failure>> + use<'_, R>, Failure> {
        let lines = self.client().follow(request);
        let lines = lines.map_err(|why| self.read_failure(why))?;
        Ok(lines.map(|line| line.map_err(|why| self.read_failure(why))))
    }

    /// Returns the database values for the given key and all keys under it.
    pub(crate) fn config(&self, below: &str) -> Result<BTreeMap<String, String>, Failure> {
        let below = below.to_owned();
        self.ask(&GetConfig { below }, QUERY_TIMEOUT)
    }

    /// Returns the cluster's status as the service sees it.
    pub(crate) fn status(&self) -> Result<Status, Failure> {
        self.ask(&GetStatus {}, QUERY_TIMEOUT)
    }

    /// Waits until a node that has just found the cluster's owner has caught up with that owner.
    /// The next command then shows the current state.
    pub(crate) fn wait_for_catch_up(&self) {
        let until = Instant::now() + QUERY_TIMEOUT;
        while self.status().is_ok_and(|status| status.is_behind()) && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Like [`Self::request_failure`], for a request that cannot have changed anything.
    pub(crate) fn read_failure(&self, error: AdminError) -> Failure {
        let mut failure = self.request_failure(error).outcome(Outcome::None);
        if failure.exit == Exit::Unknown {
            failure.exit = Exit::Transport;
        }
        failure
    }

    /// Converts a request error to a failure. A machine that belongs to no cluster has no running
    /// service, and this case gets its own message.
    pub(crate) fn request_failure(&self, error: AdminError) -> Failure {
        if let Some(destination) = remote::destination() {
            return remote::request_failure(&destination, error);
        }
        let runs = !matches!(error, AdminError::NotRunning(_));
        if runs || !matches!(Seat::read(&self.places().state), Ok(None)) {
            return failure(error);
        }
        if let Ok(Some(seat)) = WitnessSeat::read(&self.places()) {
            let message = format!(
                "this machine is a witness of {}, and not a node",
                seat.cluster
            );
            let next = "qctl witness status   (run other commands on a node)";
            return Failure::new(Exit::NotReady, message, next);
        }
        Failure::new(Exit::NotReady, NO_CLUSTER_MESSAGE, NO_CLUSTER_ADVICE)
    }
}

/// The error message for a machine that is not a node.
pub(crate) const NO_CLUSTER_MESSAGE: &str = "this machine is not in a cluster";

/// Advice on how a machine becomes a node.
pub(crate) const NO_CLUSTER_ADVICE: &str = "\
to create one: qctl cluster create NAME --disk DISK
to join one: run qctl cluster invite on one of its nodes, and qctl cluster join here";

/// Returns the line that offers to bind a confirmation to this state.
pub(crate) fn describe_premise(Premise { state, token }: &Premise) -> String {
    format!("{state}. To act only in this state, add --if {token}")
}

/// Maps a request error to an exit code, a message and a next step.
pub(super) fn failure(error: AdminError) -> Failure {
    match error {
        AdminError::Problem(problem) => {
            let outcome = match problem.outcome {
                admin::Outcome::None => Outcome::None,
                admin::Outcome::Unknown => Outcome::Unknown,
                admin::Outcome::Done => Outcome::Done,
            };
            let exit = Exit::ALL
                .into_iter()
                .find(|exit| exit.code() == problem.code);
            let premise = problem.consent.and_then(|consent| consent.premise);
            let lines = [problem.next]
                .into_iter()
                .chain(premise.as_ref().map(describe_premise));
            let next = Vec::from_iter(lines.filter(|line| !line.is_empty())).join("\n");
            Failure::new(exit.unwrap_or(Exit::Unsafe), problem.message, next).outcome(outcome)
        }
        error @ AdminError::NotRunning(_) => {
            Failure::new(Exit::NotReady, error.to_string(), "qctl cluster start")
        }
        error @ AdminError::NotPermitted(_) => Failure::new(
            Exit::CannotOpen,
            error.to_string(),
            "repeat the command with sudo",
        ),
        error @ AdminError::Broken(_) => {
            Failure::new(Exit::Unknown, error.to_string(), "qctl status").outcome(Outcome::Unknown)
        }
        error => Failure::new(Exit::CannotOpen, error.to_string(), "qctl status"),
    }
}
