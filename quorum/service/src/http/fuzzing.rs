//! The parser of requests, without a server, for the fuzz targets.

use super::intake::Target;
use crate::base::client::incoming::Ingress;
use crate::base::client::{Ask, Reply, RequesterIdentity};
use hyper::body::Bytes;
use quorum_core::Instant;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Returns what the node's thread would get for this request from root, or `None` if the server
/// would refuse it. A reply goes nowhere.
#[must_use]
pub fn parse_request(
    method: &str,
    uri: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Option<Ask> {
    let mut request = hyper::Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let target = Target::of(&request.body(()).ok()?.into_parts().0).ok()?;
    target.routes().next()?;
    Some(Ask {
        who: RequesterIdentity {
            uid: 0,
            name: "root".into(),
        },
        verb: target.verb,
        path: target.route_path().to_owned(),
        query: target.query,
        until: Instant::ZERO + target.within,
        reply: Reply {
            requester: oneshot::channel().0,
            queue: mpsc::unbounded_channel().0,
            freshness: Arc::default(),
        },
        body: Bytes::copy_from_slice(body),
        ingress: Ingress::Socket,
        wants_prometheus: target.wants_prometheus,
        consent: None,
    })
}
