//! The administration interface over HTTPS, for callers with a token.
//!
//! ```text
//!   listener ─► TLS 1.3 ─► site: host, origin ─► gate: token, session ─► rights ─► body ─► node
//!                                                 ▲
//!   database ─► the node's thread ─► Policy ──────┘
//! ```
//!
//! The server has its own thread and limits, so that network traffic cannot delay the Unix socket.
//!
//! Invariants:
//! * nothing listens unless the policy says so;
//! * a request reaches the node only with a token that covers it, and a long body is read only
//!   after that check;
//! * a token is never stored or logged; sessions are in memory, and end with their token;
//! * connections, sessions and remembered addresses are bounded.

mod certificate;
mod connection;
mod delays;
mod floating;
mod gate;
mod listeners;
mod policy;
mod sessions;
mod site;

pub(crate) use policy::{ListenSettings, Policy, Token};
pub use policy::{new_token, token_hash};

use super::intake::Intake;
use crate::base::client::Ask;
use crate::base::evidence::Probes;
use crate::probes::certificate::{CertificateDates, HttpsFault};
use gate::Gate;
use listeners::Listeners;
use quorum_api::requests::Listening;
use quorum_core::conditions::Probe;
use quorum_net::runtime;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio::sync::watch;

/// The settings that the listeners last applied, and the result.
#[derive(Clone, Debug)]
struct State {
    listen: ListenSettings,
    listening: Listening,
    floating: Option<(String, String)>,
    dates: Option<CertificateDates>,
    failure: Option<HttpsFault>,
}

/// An HTTPS server that runs according to its policy until it is dropped.
#[derive(Debug)]
pub(crate) struct HttpsServer {
    policy: Option<watch::Sender<Arc<Policy>>>,
    state: watch::Receiver<Option<State>>,
    thread: Option<JoinHandle<()>>,
}

impl HttpsServer {
    /// Starts the server without any listener. The server stores its self-signed certificate in
    /// `directory`. It passes its state to `report`, for the journal, whenever the addresses, the
    /// certificate or an error change. It calls `on_checked` after each check of them.
    pub(crate) fn start(
        probes: &Probes,
        directory: PathBuf,
        on_requests: impl Fn(Vec<Ask>) + Send + Sync + 'static,
        report: impl Fn(&Listening) + Send + 'static,
        on_checked: impl Fn() + Send + 'static,
    ) -> io::Result<Self> {
        let (policy, policies) = watch::channel(Arc::default());
        let (states, state) = watch::channel(None);
        let evidence = probes.expect(Probe::Certificate, None);
        let thread = runtime::thread("qctl-https", move || async move {
            let gate = Gate::new(policies.clone(), Intake::open(on_requests));
            Listeners::new(directory, gate)
                .run(&evidence, policies, states, report, on_checked)
                .await;
        })?;
        Ok(Self {
            policy: Some(policy),
            state,
            thread: Some(thread),
        })
    }

    /// Applies `policy` to all later requests.
    pub(crate) fn apply(&self, policy: Policy) {
        if let Some(present) = &self.policy
            && **present.borrow() != policy
        {
            present.send_replace(Arc::new(policy));
        }
    }

    /// Returns where the server listens. Returns `None` if HTTPS access is disabled or the server
    /// has not applied the policy yet.
    pub(crate) fn listening(&self) -> Option<Listening> {
        let policy = self.policy.as_ref()?.borrow().clone();
        let State {
            listen, listening, ..
        } = self.state.borrow().clone()?;
        (policy.listen == Some(listen)).then_some(listening)
    }

    /// Returns the URL of the cluster's address and its certificate's fingerprint, if it is served.
    pub(crate) fn floating(&self) -> Option<(String, String)> {
        self.state.borrow().as_ref()?.floating.clone()
    }

    /// Returns the dates of the certificate, or `None` while the server has none.
    pub(crate) fn certificate(&self) -> Option<CertificateDates> {
        self.state.borrow().as_ref()?.dates
    }

    /// Returns a lasting failure to load the certificate or to listen.
    pub(crate) fn failure(&self) -> Option<HttpsFault> {
        self.state.borrow().as_ref()?.failure.clone()
    }

    /// Like [`Self::failure`], but also reports a certificate that is invalid or about to expire.
    pub(crate) fn fault(&self, wall_ms: u64) -> Option<HttpsFault> {
        let dates = || self.certificate()?.fault(wall_ms);
        self.failure()
            .or_else(|| dates().map(HttpsFault::Certificate))
    }
}

impl Drop for HttpsServer {
    fn drop(&mut self) {
        self.policy = None;
        if let Some(thread) = self.thread.take() {
            // Any panic of the thread has already been printed.
            drop(thread.join());
        }
    }
}
