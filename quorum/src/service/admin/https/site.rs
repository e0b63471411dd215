//! Refuses what another web site makes a browser send: by its own origin, or by a name that it has pointed at this node.

use crate::service::admin::Problem;
use crate::service::admin::response::Refusal;
use hyper::header::{HOST, ORIGIN};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, StatusCode};
use quorum_core::change::code;

/// The request names this node, and no other origin. `is_ours` judges a host name or an address.
pub(super) fn check(headers: &HeaderMap, is_ours: impl Fn(&str) -> bool) -> Result<(), Refusal> {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let host = host.unwrap_or_default();
    let authority = host
        .parse::<Authority>()
        .ok()
        .filter(|_| !host.contains('@'));
    if !authority.is_some_and(|authority| is_ours(authority.host().trim_matches(['[', ']']))) {
        return Err(forbidden(
            "this node does not answer under the name in the request",
            "use its address, or add the name: qctl access open --host NAME",
        ));
    }
    let own = format!("https://{host}");
    let mut origins = headers.get_all(ORIGIN).iter();
    if origins.all(|origin| origin.as_bytes().eq_ignore_ascii_case(own.as_bytes())) {
        return Ok(());
    }
    Err(from_another_site())
}

/// A browser adds the cookie by itself, also for a page on another port of this host. So a request that relies on the
/// cookie must not be marked as foreign, and a change must name its origin, which [`check`] has compared.
pub(super) fn check_session(headers: &HeaderMap, is_change: bool) -> Result<(), Refusal> {
    let site = headers.get("sec-fetch-site");
    let is_foreign = site.is_some_and(|site| site != "same-origin" && site != "none");
    if is_foreign || is_change && !headers.contains_key(ORIGIN) {
        return Err(from_another_site());
    }
    Ok(())
}

fn from_another_site() -> Refusal {
    forbidden(
        "the request does not come from this node's own page",
        "open the page of this node; a script sends its token in the header Authorization",
    )
}

pub(super) fn forbidden(what: impl Into<String>, next: &str) -> Refusal {
    Refusal::new(
        StatusCode::FORBIDDEN,
        Problem::new(code::REFUSED, what, next),
    )
}
