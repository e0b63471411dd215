//! Keeps the listening sockets and the certificate in sync with the HTTPS settings.

use super::certificate::{Certificate, LoadError};
use super::connection::{ConnectionLimiter, serve_connection};
use super::gate::Gate;
use super::{ListenSettings, Policy, State};
use crate::base::clock;
use crate::base::evidence::Evidence;
use crate::http::blocking;
use crate::probes::certificate::{CertificateDates, HttpsFault};
use crate::probes::validity::Validity;
use quorum_api::requests::Listening;
use quorum_core::node::NOT_SERVED;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

/// Interval at which the certificate files are reloaded and failed listen addresses are retried,
/// while HTTPS access is enabled.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Timeout for loading the certificate, whose file system may hang.
const CERTIFICATE_LOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay before retrying a failed `accept`.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

type CurrentCertificate = Option<Arc<Certificate>>;

pub(super) struct Listeners {
    directory: PathBuf,
    gate: Arc<Gate>,
    limiter: Arc<ConnectionLimiter>,
    /// The last certificate that could be used.
    certificate: watch::Sender<CurrentCertificate>,
    /// The dates of the last certificate that was loaded, if they kept it from being used.
    rejected: Option<Validity>,
    /// Why the last attempt to load the certificate or to listen failed.
    failure: Option<HttpsFault>,
    /// The running task that loads the certificate. At most one thread reads the certificate files,
    /// however long the read takes.
    loading: Option<JoinHandle<Result<Certificate, LoadError>>>,
    /// The accept task for each listen address. Each task owns its connections, so they close when
    /// the task ends.
    accepting: BTreeMap<SocketAddr, JoinHandle<()>>,
}

impl Listeners {
    pub(super) fn new(directory: PathBuf, gate: Gate) -> Self {
        Self {
            directory,
            gate: Arc::new(gate),
            limiter: Arc::default(),
            certificate: watch::Sender::new(None),
            rejected: None,
            failure: None,
            loading: None,
            accepting: BTreeMap::new(),
        }
    }

    /// Applies each new HTTPS policy, until the policy channel closes.
    pub(super) async fn run(
        mut self,
        evidence: &Evidence,
        mut policies: watch::Receiver<Arc<Policy>>,
        states: watch::Sender<Option<State>>,
        report: impl Fn(&Listening),
        on_checked: impl Fn(),
    ) {
        let mut reported = Listening::default();
        let mut failing_since = None;
        loop {
            evidence.renew(Duration::ZERO);
            let listen = policies.borrow_and_update().listen.clone();
            let wanted = listen.as_ref().map(ListenSettings::all_addresses);
            self.close_all_but(&wanted.unwrap_or_default()).await;
            let listening = match &listen {
                Some(listen) => self.open(listen).await,
                None => {
                    self.certificate.send_replace(None);
                    Listening::default()
                }
            };
            if listening != reported {
                report(&listening);
                reported = listening.clone();
            }
            let is_open = listen.is_some();
            // A renewal writes two files, which may disagree during one attempt.
            let failure = self.failure.take();
            let since = failing_since.unwrap_or_else(Instant::now);
            failing_since = failure.is_some().then_some(since);
            states.send_replace(listen.map(|listen| State {
                floating: self.floating(&listen),
                listen,
                listening,
                dates: self.dates(),
                failure: failure.filter(|_| since.elapsed() >= CHECK_INTERVAL),
            }));
            on_checked();
            evidence.renew(if is_open {
                CHECK_INTERVAL
            } else {
                Duration::MAX
            });
            tokio::select! {
                changed = policies.changed() => if changed.is_err() {
                    return self.close_all_but(&[]).await;
                },
                () = sleep(CHECK_INTERVAL), if is_open => {}
            }
        }
    }

    async fn close_all_but(&mut self, wanted: &[SocketAddr]) {
        let unwanted = self
            .accepting
            .extract_if(.., |address, _| !wanted.contains(address));
        for (_, task) in unwanted.collect::<Vec<_>>() {
            task.abort();
            // Wait for the task, so that its port is free.
            let _cancelled = task.await;
        }
    }

    async fn open(&mut self, listen: &ListenSettings) -> Listening {
        let mut listening = Listening::default();
        if listen.addresses.is_empty() {
            let why = "this node has no address in the specified network";
            listening.troubles.push(why.to_owned());
            let text = format!("{NOT_SERVED}: the node has no address in the access network");
            self.failure = Some(HttpsFault::NotServed(text));
            return listening;
        }
        let (loaded, wall_ms) = (self.load_certificate(listen).await, clock().clock.wall_ms);
        match loaded {
            Ok(certificate) => self.adopt(certificate, wall_ms),
            Err(why) => {
                let (LoadError::Unusable(cause) | LoadError::Unfinished(cause)) = &why;
                let text = format!("cannot be loaded: {cause}");
                self.failure = Some(HttpsFault::Certificate(text));
                listening.troubles.push(why.to_string());
            }
        }
        if let Some(why) = self.dates().and_then(|dates| dates.error(wall_ms)) {
            listening.troubles.push(format!("the certificate {why}"));
        }
        listening.fingerprint = self
            .certificate
            .borrow()
            .as_deref()
            .map(Certificate::fingerprint);
        if listening.fingerprint.is_none() {
            return listening;
        }
        for address in listen.all_addresses() {
            match self.bind(address, listen.floating == Some(address)).await {
                Ok(()) => listening.urls.push(format!("https://{address}/")),
                Err(why) => {
                    let text = format!("{NOT_SERVED} on {address}: {why}");
                    self.failure = Some(HttpsFault::NotServed(text));
                    listening
                        .troubles
                        .push(format!("cannot listen on {address}: {why}"));
                }
            }
        }
        listening
    }

    /// Serves `new`, unless that would replace a valid certificate with an invalid one. An invalid
    /// one is better than none, because this node's clock may be wrong.
    fn adopt(&mut self, new: Certificate, wall_ms: u64) {
        let has_valid = self.dates().is_some_and(|old| old.served.contains(wall_ms));
        self.rejected = Some(new.validity).filter(|new| has_valid && !new.contains(wall_ms));
        if self.rejected.is_none() {
            self.certificate.send_replace(Some(Arc::new(new)));
        }
    }

    /// Returns the URL of the cluster's address and its certificate's fingerprint, if it is served.
    fn floating(&self, listen: &ListenSettings) -> Option<(String, String)> {
        let address = listen
            .floating
            .filter(|one| self.accepting.contains_key(one))?;
        let own = self.certificate.borrow().clone()?;
        let fingerprint = own.floating.as_ref().unwrap_or(&own).fingerprint();
        Some((format!("https://{address}/"), fingerprint))
    }

    fn dates(&self) -> Option<CertificateDates> {
        Some(CertificateDates {
            served: self.certificate.borrow().as_ref()?.validity,
            rejected: self.rejected,
        })
    }

    async fn load_certificate(
        &mut self,
        listen: &ListenSettings,
    ) -> Result<Certificate, LoadError> {
        let (directory, listen) = (self.directory.clone(), listen.clone());
        let load = || {
            let loaded = blocking::run("certificate", move || {
                Certificate::load(&directory, &listen)
            });
            tokio::spawn(async move {
                loaded
                    .await
                    .unwrap_or_else(|why| Err(LoadError::Unfinished(why.to_string())))
            })
        };
        // Discard the result of a certificate load that finished late. It may be for different
        // settings.
        let pending = self.loading.take().filter(|task| !task.is_finished());
        if pending.is_some() {
            self.loading = pending;
        } else if let Ok(loaded) =
            timeout(CERTIFICATE_LOAD_TIMEOUT, self.loading.insert(load())).await
        {
            self.loading = None;
            return loaded.map_err(|why| LoadError::Unfinished(why.to_string()))?;
        }
        let why = "timed out reading or writing the certificate files";
        Err(LoadError::Unfinished(why.to_owned()))
    }

    async fn bind(&mut self, address: SocketAddr, is_floating: bool) -> std::io::Result<()> {
        if self.accepting.contains_key(&address) {
            return Ok(());
        }
        let listener = if is_floating {
            super::floating::listen(address)?
        } else {
            TcpListener::bind(address).await?
        };
        let (gate, limiter) = (self.gate.clone(), self.limiter.clone());
        let task = tokio::spawn(accept(
            listener,
            is_floating,
            gate,
            limiter,
            self.certificate.subscribe(),
        ));
        self.accepting.insert(address, task);
        Ok(())
    }
}

async fn accept(
    listener: TcpListener,
    is_floating: bool,
    gate: Arc<Gate>,
    limiter: Arc<ConnectionLimiter>,
    certificate: watch::Receiver<CurrentCertificate>,
) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            // Accepting failed, for example because the host is out of file descriptors.
            sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let current = certificate.borrow().clone();
        if let Some((permit, current)) = limiter.admit(from.ip()).zip(current) {
            let floating = current.floating.clone().filter(|_| is_floating);
            let current = floating.unwrap_or(current);
            connections.spawn(serve_connection(stream, permit, current, gate.clone()));
        }
    }
}
