//! The group's service, a UDP echo server, and the client that times it.
//!
//! The server has a different loopback address on each node. The client asks all of them, so it
//! needs no floating address, and it notices if two nodes reply at once.

use super::{NODES, start_error};
use qctl_toolkit::common::clock;
use qctl_toolkit::common::exit::{Exit, Failure};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

/// Interval between requests, and therefore the resolution of a downtime.
const REQUEST_INTERVAL: Duration = Duration::from_millis(1);

/// Maximum length of a recorded route. A correct one has at most three nodes.
const ROUTE_MAX: usize = 8;

/// Returns the server's address on each node. The client holds the same port on 127.0.0.1, which
/// keeps it from being assigned to another client.
fn server_addresses(port: u16) -> [SocketAddr; NODES.len()] {
    [2, 3, 4].map(|host| SocketAddr::from(([127, 0, 0, host], port)))
}

/// Replies to requests until the process is terminated.
pub(super) fn serve(port: u16) -> Result<Exit, Failure> {
    let name = std::env::var("QCTL_NODE").unwrap_or_default();
    let Some(node) = NODES.iter().position(|node| *node == name) else {
        return Err(Failure::usage(
            "--echo is only for the benchmark's own group",
            "omit --echo",
        ));
    };
    let failed = |why: io::Error| start_error("the group's service", why);
    let socket = UdpSocket::bind(server_addresses(port)[node]).map_err(failed)?;
    let mut request = [0];
    loop {
        let (_, client) = socket.recv_from(&mut request).map_err(failed)?;
        socket.send_to(&request, client).map_err(failed)?;
    }
}

/// A summary of the replies that the client has received.
#[derive(Clone, Default)]
pub(super) struct Replies {
    /// The sender and the arrival time of the latest reply.
    last: Option<(usize, Duration)>,
    /// The senders in order, without consecutive repetitions.
    route: Vec<usize>,
    /// The gap between replies at the latest change of the sender.
    pub(super) downtime: Duration,
}

impl Replies {
    fn record(&mut self, node: usize, at: Duration) {
        match self.last.replace((node, at)) {
            Some((previous, _)) if previous == node => return,
            Some((_, since)) => self.downtime = at.saturating_sub(since),
            None => {}
        }
        if self.route.len() < ROUTE_MAX {
            self.route.push(node);
        }
    }

    /// Fails unless exactly these nodes have replied, one after the other.
    pub(super) fn check_route(&self, expected: &[usize]) -> Result<(), String> {
        if self.route == expected {
            return Ok(());
        }
        let names = |route: &[usize]| {
            route
                .iter()
                .map(|node| NODES[*node])
                .collect::<Vec<_>>()
                .join(", ")
        };
        Err(format!(
            "replies came from {} instead of {}",
            names(&self.route),
            names(expected)
        ))
    }
}

/// A thread that sends requests until this handle is dropped.
pub(super) struct Client {
    pub(super) port: u16,
    replies: Arc<Mutex<Replies>>,
}

impl Client {
    pub(super) fn start() -> Result<Self, Failure> {
        let failed = |why: io::Error| start_error("the client", why);
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        let port = socket.local_addr().map_err(failed)?.port();
        let replies = Arc::new(Mutex::default());
        let shared = Arc::downgrade(&replies);
        let thread =
            std::thread::Builder::new().spawn(move || poll_servers(&socket, port, &shared));
        thread.map_err(failed)?;
        Ok(Self { port, replies })
    }

    /// Returns the node that sent the latest reply.
    pub(super) fn last_node(&self) -> Option<usize> {
        lock(&self.replies).last.map(|(node, _)| node)
    }

    /// Returns the summary, and starts a new route at the current node.
    pub(super) fn take_replies(&self) -> Replies {
        let mut replies = lock(&self.replies);
        let taken = replies.clone();
        replies.route = taken.last.iter().map(|(node, _)| *node).collect();
        taken
    }
}

fn lock(replies: &Mutex<Replies>) -> MutexGuard<'_, Replies> {
    replies.lock().unwrap_or_else(PoisonError::into_inner)
}

fn poll_servers(socket: &UdpSocket, port: u16, replies: &Weak<Mutex<Replies>>) {
    let servers = server_addresses(port);
    while let Some(replies) = replies.upgrade() {
        for server in servers {
            let _counts_as_unanswered = socket.send_to(&[0], server);
        }
        // A socket's own timeout would be rounded up to a scheduler tick.
        std::thread::sleep(REQUEST_INTERVAL);
        while let Ok((_, sender)) = socket.recv_from(&mut [0]) {
            if let Some(node) = servers.iter().position(|server| *server == sender) {
                lock(&replies).record(node, clock::since_boot());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Replies};

    #[test]
    fn downtime_is_the_gap_between_nodes_and_an_overlap_fails() {
        let mut replies = Replies::default();
        for (node, at) in [(0, 1), (0, 100), (2, 130), (2, 500)] {
            replies.record(node, Duration::from_millis(at));
        }
        assert_eq!(replies.downtime, Duration::from_millis(30));
        assert_eq!(replies.check_route(&[0, 2]), Ok(()));
        replies.record(0, Duration::from_millis(501));
        let seen = replies.check_route(&[0, 2]).unwrap_err();
        assert_eq!(seen, "replies came from a, c, a instead of a, c");
    }
}
