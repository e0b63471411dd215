//! The harness for requests to a node's service.
//!
//! The input looks like HTTP: a line with the method and the URI, a line for each header, an empty
//! line, and the body. The framing of real requests is the job of `hyper`.

use crate::sample_cluster::try_change;
use quorum_api::requests::{Kind, Request, Terms, Visitor};
use quorum_service::http::fuzzing::parse_request;
use quorum_service::http::{Ask, Verb};
use quorum_service::runtime::fuzzing::requested_change;

/// Fuzzes the routes and the parser of each type of request. An accepted request must round-trip,
/// and the owner must be able to validate its change.
pub fn service_request(data: &[u8]) -> bool {
    let Some(ask) = parse(data) else {
        return false;
    };
    drop(ask.body::<Option<Terms>>());
    if let Some(verb) = requested_change(&ask) {
        try_change(verb);
    }
    let kind = Kind::of(ask.verb == Verb::Post, &ask.path);
    kind.expect("it has a route").visit(RoundTrip(&ask))
}

fn parse(data: &[u8]) -> Option<Ask> {
    let end = data.windows(2).position(|pair| pair == b"\n\n")?;
    let mut lines = str::from_utf8(&data[..end]).ok()?.lines();
    let (method, uri) = lines.next()?.split_once(' ')?;
    let headers = Vec::from_iter(lines.filter_map(|line| line.split_once(": ")));
    parse_request(method, uri, &headers, &data[end + 2..])
}

struct RoundTrip<'a>(&'a Ask);

impl Visitor for RoundTrip<'_> {
    fn visit<R: Request>(self) -> bool {
        let Ok(request) = self.0.read::<R>() else {
            return false;
        };
        let encode = |request: &R| serde_json::to_value(request).expect("a client can send it");
        let sent = encode(&request);
        let received = serde_json::from_value(sent.clone()).expect("the service can read it");
        assert_eq!(encode(&received), sent);
        true
    }
}
