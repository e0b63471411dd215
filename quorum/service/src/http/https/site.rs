//! Rejects cross-site requests and DNS rebinding.

use crate::http::response::Refusal;
use hyper::header::{HOST, ORIGIN};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, StatusCode};
use quorum_api::admin::Problem;
use quorum_core::Advice;
use quorum_core::change::code;

/// Checks that `Host` names this node, and that any `Origin` matches it. `is_ours` validates a host
/// name or address.
pub(super) fn check_host_and_origin(
    headers: &HeaderMap,
    is_ours: impl Fn(&str) -> bool,
) -> Result<(), Refusal> {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let host = host.unwrap_or_default();
    let authority = host
        .parse::<Authority>()
        .ok()
        .filter(|_| !host.contains('@'));
    if !authority.is_some_and(|authority| is_ours(authority.host().trim_matches(['[', ']']))) {
        return Err(forbidden(
            "this node does not accept the host name in the request",
            "use the node's address, or add the name: qctl access open --host NAME",
        ));
    }
    let own = format!("https://{host}");
    let mut origins = headers.get_all(ORIGIN).iter();
    if origins.all(|origin| origin.as_bytes().eq_ignore_ascii_case(own.as_bytes())) {
        return Ok(());
    }
    Err(cross_site_error())
}

/// Checks a request that is authenticated by the cookie. A browser sends the cookie automatically,
/// even for a page on another port of this host. The request must therefore not be marked as
/// cross-origin. A change must also carry an `Origin` header, whose value [`check_host_and_origin`]
/// has already validated.
pub(super) fn check_session(headers: &HeaderMap, is_change: bool) -> Result<(), Refusal> {
    let site = headers.get("sec-fetch-site");
    let is_foreign = site.is_some_and(|site| site != "same-origin" && site != "none");
    if is_foreign || is_change && !headers.contains_key(ORIGIN) {
        return Err(cross_site_error());
    }
    Ok(())
}

fn cross_site_error() -> Refusal {
    forbidden(
        "the request did not come from this node's web console",
        "open this node's web console; in a script, send the token in the Authorization header",
    )
}

pub(super) fn forbidden(what: impl Into<Advice>, next: &str) -> Refusal {
    Refusal::new(
        StatusCode::FORBIDDEN,
        Problem::new(code::REFUSED, what, next),
    )
}
