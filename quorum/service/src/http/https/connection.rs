//! Serves one HTTPS connection, and limits the number and lifetime of connections.

use super::certificate::Certificate;
use super::delays::rate_limit_key;
use super::gate::{Gate, Peer};
use crate::http::IDLE_TIMEOUT;
use crate::http::linger::discard_input;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use socket2::{SockRef, TcpKeepalive};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

/// Maximum number of connections. The server closes any further connection at once, so that the
/// service keeps enough file descriptors for its own work.
const CONNECTIONS_MAX: usize = 256;

/// Maximum connections per address. A browser opens six, and several users may share an address.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 48;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a request's headers, in bytes.
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// How long a connection may stay open without presenting a valid token.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval at which the server rechecks a connection's token. This ends a stream once its token is
/// no longer valid.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Time after which a peer that acknowledges nothing is disconnected. The first data sent to an
/// idle peer restarts the kernel's timer, so a vanished peer can stay for twice as long.
const DEAD_PEER_TIMEOUT: Duration = Duration::from_secs(30);

/// Interval between keepalive probes. An idle connection times out only when a probe is due.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The number of connections from each address.
#[derive(Default)]
pub(super) struct ConnectionLimiter(Mutex<BTreeMap<IpAddr, usize>>);

/// Counts as one connection until dropped.
pub(super) struct ConnectionPermit {
    limiter: Arc<ConnectionLimiter>,
    from: IpAddr,
}

impl ConnectionLimiter {
    pub(super) fn admit(self: &Arc<Self>, from: IpAddr) -> Option<ConnectionPermit> {
        let (from, mut counts) = (rate_limit_key(from), self.counts());
        let is_full = counts.values().sum::<usize>() >= CONNECTIONS_MAX
            || counts.get(&from) >= Some(&CONNECTIONS_PER_ADDRESS_MAX);
        if is_full {
            return None;
        }
        *counts.entry(from).or_default() += 1;
        let limiter = self.clone();
        Some(ConnectionPermit { limiter, from })
    }

    fn counts(&self) -> MutexGuard<'_, BTreeMap<IpAddr, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.limiter.counts();
        if let Some(count) = counts.remove(&self.from).filter(|count| *count > 1) {
            counts.insert(self.from, count - 1);
        }
    }
}

/// Serves a connection until it closes or is no longer authorized.
pub(super) async fn serve_connection(
    stream: TcpStream,
    permit: ConnectionPermit,
    certificate: Arc<Certificate>,
    gate: Arc<Gate>,
) {
    let Ok(local) = set_socket_options(&stream).and_then(|()| stream.local_addr()) else {
        return;
    };
    let handshake = TlsAcceptor::from(certificate.settings.clone()).accept(stream);
    let Ok(Ok(mut stream)) = timeout(HANDSHAKE_TIMEOUT, handshake).await else {
        return;
    };
    let (gate, peer) = (&*gate, &Peer::new(permit.from, local.ip(), certificate));
    let serve =
        service_fn(
            move |request| async move { Ok::<_, Infallible>(gate.respond(peer, request).await) },
        );
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(&mut stream), serve);
    let began = Instant::now();
    let may_stay = async {
        while gate
            .is_still_valid(peer)
            .unwrap_or_else(|| began.elapsed() < LOGIN_TIMEOUT)
        {
            sleep(TOKEN_CHECK_INTERVAL).await;
        }
    };
    let has_responded = tokio::select! {
        ended = served => ended.is_ok(),
        () = may_stay => false,
    };
    if has_responded {
        discard_input(stream.into_inner().0).await;
    }
}

fn set_socket_options(stream: &TcpStream) -> std::io::Result<()> {
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL);
    socket.set_tcp_keepalive(&keepalive.with_interval(KEEPALIVE_INTERVAL))?;
    socket.set_tcp_user_timeout(Some(DEAD_PEER_TIMEOUT))?;
    stream.set_nodelay(true)
}

#[cfg(test)]
mod tests {
    use super::{CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX, ConnectionLimiter};
    use std::sync::Arc;

    #[test]
    fn permits_are_limited_per_address_and_released_on_drop() {
        let limiter = Arc::new(ConnectionLimiter::default());
        let admit = |last| limiter.admit([192, 0, 2, last].into());
        let mut permits: Vec<_> = std::iter::from_fn(|| admit(0)).collect();
        assert_eq!(permits.len(), CONNECTIONS_PER_ADDRESS_MAX);
        permits.extend((1..=255).map_while(admit));
        assert_eq!(permits.len(), CONNECTIONS_MAX);
        drop(permits);
        assert!(limiter.counts().is_empty());
    }
}
