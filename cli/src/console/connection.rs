//! The console's connection to a node. If that node stops responding, the connection fails over to
//! another node.

use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::client::ssh::Tunnel;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::ssh::check_destination;
use quorum_api::admin::{AdminClient, AdminError};
use quorum_api::documents::{Node as NodeStatus, Status};
use quorum_api::requests::{GetStatus, GetWaiting};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Timeout for a trivial request. A node is considered dead if it does not reply within this time
/// plus the client's grace period.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Interval between refreshes of the node list while the console is being viewed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Delay before ssh is retried when no node responds.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// An ssh connection to a node, with the information needed to fail over to another node.
pub(super) struct Connection {
    tunnel: Tunnel,
    /// The socket of the service on every node.
    remote: PathBuf,
    /// The destination that the user gave, and the name of the node that it reached.
    first: (String, String),
    /// The destinations that the user has named for the other nodes.
    fallbacks: Vec<String>,
    /// The last status, without its groups.
    known: Status,
    refresh_at: Instant,
    /// When to retry ssh, while no node responds.
    retry_at: Option<Instant>,
}

/// The result of a connection check.
pub(super) enum ConnectionChange {
    None,
    /// The first node stopped responding, and the connection now uses the second.
    Switched(String, String),
    /// No node responds. Contains the destinations that were tried.
    Lost(Vec<String>),
}

impl Connection {
    pub(super) fn open(
        host: &Host,
        destination: &str,
        fallbacks: &[String],
    ) -> Result<Self, Failure> {
        fallbacks
            .iter()
            .try_for_each(|one| check_destination(one))?;
        let remote = host.places().socket();
        let tunnel = Tunnel::open(destination, &remote)?;
        let known = status(&tunnel).map_err(|why| {
            let next = format!("qctl --ssh {destination} status");
            Failure::new(Exit::NotReady, why.to_string(), next)
        })?;
        Ok(Self {
            tunnel,
            remote,
            first: (destination.to_owned(), known.seen_by.clone()),
            fallbacks: fallbacks.to_vec(),
            known,
            refresh_at: Instant::now() + REFRESH_INTERVAL,
            retry_at: None,
        })
    }

    pub(super) fn socket(&self) -> &Path {
        self.tunnel.socket()
    }

    /// Checks that the node responds, and connects to another one if it does not.
    pub(super) fn reconnect_if_needed(&mut self) -> ConnectionChange {
        let probe = AdminClient::new(self.socket()).ask(&GetWaiting::default(), PROBE_TIMEOUT);
        if probe.is_ok() {
            self.retry_at = None;
            self.refresh_nodes();
            return ConnectionChange::None;
        }
        if self.retry_at.is_some_and(|at| Instant::now() < at) {
            return ConnectionChange::None;
        }
        let destinations = destinations(&self.first, &self.fallbacks, &self.known);
        let found = destinations.iter().find_map(|destination| {
            let tunnel = Tunnel::open_unattended(destination, &self.remote).ok()?;
            let status = status(&tunnel).ok()?;
            is_same_cluster(&self.known, &status).then_some((tunnel, status))
        });
        let Some((tunnel, status)) = found else {
            let earlier = self.retry_at.replace(Instant::now() + RETRY_AFTER);
            return earlier.map_or(ConnectionChange::Lost(destinations), |_| {
                ConnectionChange::None
            });
        };
        (self.tunnel, self.retry_at) = (tunnel, None);
        let before = std::mem::replace(&mut self.known, status);
        ConnectionChange::Switched(before.seen_by, self.known.seen_by.clone())
    }

    fn refresh_nodes(&mut self) {
        if Instant::now() >= self.refresh_at {
            self.refresh_at = Instant::now() + REFRESH_INTERVAL;
            if let Ok(status) = status(&self.tunnel) {
                self.known = status;
            }
        }
    }
}

fn status(tunnel: &Tunnel) -> Result<Status, AdminError> {
    let mut status = AdminClient::new(tunnel.socket()).ask(&GetStatus {}, QUERY_TIMEOUT)?;
    status.groups = Vec::new();
    Ok(status)
}

/// Returns whether both statuses are from the same cluster. A short host name may resolve to a node
/// of another cluster, whose groups must not appear in this console.
fn is_same_cluster(known: &Status, found: &Status) -> bool {
    let is_known = |node: &NodeStatus| {
        let mut all = known.nodes.iter();
        all.any(|one| one.name == node.name && one.addresses == node.addresses)
    };
    let mut nodes = found.nodes.iter();
    known.cluster == found.cluster && nodes.any(|node| node.name == found.seen_by && is_known(node))
}

/// Returns the ssh destinations to try, in order. If the user named no fallbacks, derives them from
/// the destination that the user gave. In a derived list, offline nodes and the node that just
/// failed come last.
fn destinations(
    (typed, first): &(String, String),
    fallbacks: &[String],
    known: &Status,
) -> Vec<String> {
    if !fallbacks.is_empty() {
        return fallbacks.iter().chain([typed]).cloned().collect();
    }
    let Some(model) = known.nodes.iter().find(|node| node.name == *first) else {
        return vec![typed.clone()];
    };
    let mut nodes: Vec<&NodeStatus> = known.nodes.iter().collect();
    nodes.sort_by_key(|node| (node.name == known.seen_by, node.state == "offline"));
    let named = nodes
        .into_iter()
        .map(|node| derive_destination(typed, model, node));
    named.collect()
}

/// Derives the ssh destination for `node`. The template is `typed`, which the user entered to reach
/// the node `model`. The result keeps its user name, domain and port. If `typed` has an IP address,
/// the result has the address of `node` in the same network.
fn derive_destination(typed: &str, model: &NodeStatus, node: &NodeStatus) -> String {
    if node.name == model.name {
        return typed.to_owned();
    }
    let is_uri = typed.starts_with("ssh://");
    let scheme = if is_uri { "ssh://".len() } else { 0 };
    let (user, rest) = typed.split_at(typed.rfind('@').map_or(scheme, |at| at + 1));
    let port = rest.rfind(':').filter(|_| is_uri && !rest.ends_with(']'));
    let (host, port) = rest.split_at(port.unwrap_or(rest.len()));
    let ip = |address: &String| address.parse::<SocketAddr>().ok().map(|one| one.ip());
    let typed_ip = host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let network = typed_ip.and_then(|typed| {
        model
            .addresses
            .iter()
            .position(|one| ip(one) == Some(typed))
    });
    let host = match network.and_then(|network| ip(node.addresses.get(network)?)) {
        Some(IpAddr::V6(address)) if is_uri => format!("[{address}]"),
        Some(address) => address.to_string(),
        None => {
            let domain = host.strip_prefix(model.name.as_str());
            let domain = domain.filter(|domain| domain.starts_with('.'));
            format!("{}{}", node.name, domain.unwrap_or_default())
        }
    };
    format!("{user}{host}{port}")
}

#[cfg(test)]
mod tests {
    use super::{destinations, is_same_cluster};
    use quorum_api::documents::Status;
    use serde_json::json;

    fn status(cluster: &str, seen_by: &str, network: u8) -> Status {
        let node = |name: &str, number: u8, state: &str| {
            json!({ "name": name, "number": number, "state": state, "owner": false, "leaving": false, "groups": [], "for_ms": 0,
                "addresses": [format!("10.0.{network}.{number}:3343"), format!("[fd00::{number}]:3343")] })
        };
        let status = json!({ "cluster": cluster, "healthy": true, "problems": [], "seen_by": seen_by, "position": "1.1",
            "owner": "a", "role": "member", "disk": { "name": "/dev/sdb", "wwid": "", "proof_age_ms": null },
            "nodes": [node("a", 1, "online"), node("b", 2, "offline"), node("c", 3, "online")], "groups": [],
            "state": "healthy", "summary": [] });
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn destinations_follow_the_pattern_of_the_first() {
        let known = status("alpha", "a", 0);
        for (typed, second) in [
            ("a", "c"),
            ("alias", "c"),
            ("root@a.example.com", "root@c.example.com"),
            (
                "ssh://root@a.example.com:2222",
                "ssh://root@c.example.com:2222",
            ),
            ("root@10.0.0.1", "root@10.0.0.3"),
            ("fd00::1", "fd00::3"),
            ("ssh://[fd00::1]", "ssh://[fd00::3]"),
            ("root@10.0.0.9", "root@c"),
        ] {
            let all = destinations(&(typed.into(), "a".into()), &[], &known);
            assert_eq!((&*all[0], &*all[2]), (second, typed));
        }
        let named = destinations(&("a".into(), "a".into()), &["x".into()], &known);
        assert_eq!(named, ["x", "a"]);
    }

    #[test]
    fn a_machine_of_another_cluster_is_not_used() {
        let known = status("alpha", "a", 0);
        assert!(is_same_cluster(&known, &status("alpha", "c", 0)));
        assert!(!is_same_cluster(&known, &status("beta", "c", 0)));
        assert!(!is_same_cluster(&known, &status("alpha", "c", 1)));
    }
}
