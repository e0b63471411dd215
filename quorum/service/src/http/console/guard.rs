//! Request filtering for the gateway. Rejects cross-site requests, and requests that the console
//! page never sends.

use hyper::header::{CONTENT_TYPE, HOST, ORIGIN};
use hyper::{HeaderMap, Method, StatusCode};
use quorum_api::admin::{Problem, check_name};
use quorum_api::requests::May;
use quorum_core::change::code;

/// The HTTP status and message of a refusal.
pub(super) type Refusal = (StatusCode, Problem);

/// The accepted loopback host names. Any other name is rejected, even if it resolves to the
/// loopback address.
const LOOPBACK_HOSTS: [&str; 3] = ["127.0.0.1", "localhost", "[::1]"];

pub(super) fn refusal(status: StatusCode, message: &str, next: &str) -> Refusal {
    (status, Problem::new(code::REFUSED, message, next))
}

pub(super) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // A value that is not text must not be treated as missing.
    (headers.get(name)).map(|value| value.to_str().unwrap_or_default())
}

/// Refuses a request for another host name (DNS rebinding). Any port is accepted, since `ssh -L`
/// may change it.
pub(super) fn check_host(headers: &HeaderMap) -> Result<&str, Refusal> {
    let host = header(headers, HOST.as_str()).unwrap_or_default();
    let is_port = |port: &str| port.parse::<u16>().is_ok();
    let name = host.rsplit_once(':').filter(|(_, port)| is_port(port));
    if LOOPBACK_HOSTS.contains(&name.map_or(host, |(name, _)| name)) {
        return Ok(host);
    }
    Err(refusal(
        StatusCode::FORBIDDEN,
        "the console accepts only 127.0.0.1 or localhost as the host name",
        "open the link printed by qctl console",
    ))
}

/// Rejects a request that originates from a page on another site or port.
pub(super) fn check_origin(
    method: &Method,
    headers: &HeaderMap,
    host: &str,
) -> Result<(), Refusal> {
    let is_own = |origin: &str| origin.strip_prefix("http://") == Some(host);
    let is_here = |site: &str| matches!(site, "same-origin" | "none");
    if !header(headers, ORIGIN.as_str()).is_none_or(is_own)
        || !header(headers, "sec-fetch-site").is_none_or(is_here)
    {
        return Err(refusal(
            StatusCode::FORBIDDEN,
            "the console does not accept cross-origin requests",
            "open the link printed by qctl console",
        ));
    }
    let kind = header(headers, CONTENT_TYPE.as_str()).and_then(|kind| kind.split(';').next());
    if method == Method::POST && kind != Some("application/json") {
        return Err(refusal(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "the console accepts only JSON",
            "send Content-Type: application/json",
        ));
    }
    Ok(())
}

/// Refuses requests that the page never sends, and those beyond the console's right `may`. Without
/// `--edit`, a stolen session therefore cannot create a group, which would run a command as root.
pub(super) fn check_route_allowed(
    method: &Method,
    path: &str,
    query: Option<&str>,
    may: May,
) -> Result<(), Refusal> {
    let Some(needed) = required_right(method, path, query) else {
        return Err(refusal(
            StatusCode::NOT_FOUND,
            "the console does not support this request",
            "use the qctl command, or send the request to the service's Unix socket",
        ));
    };
    if needed <= may {
        return Ok(());
    }
    let (message, next) = if may == May::Look {
        (
            "this console is read-only",
            "run qctl console without --read-only",
        )
    } else {
        (
            "this console cannot create or edit groups, or read their output",
            "qctl console --edit",
        )
    };
    Err(refusal(StatusCode::FORBIDDEN, message, next))
}

/// Returns the right that a request needs, or `None` if the page never sends it.
fn required_right(method: &Method, path: &str, query: Option<&str>) -> Option<May> {
    let parts: Vec<&str> = path.strip_prefix('/')?.split('/').collect();
    // Valid names are never empty and contain no percent sign, so the service splits the path
    // exactly as we do.
    let is_plain = |part: &str| check_name(part).is_ok();
    if !parts.iter().copied().all(is_plain) {
        return None;
    }
    match *method {
        Method::GET => match parts[..] {
            ["pulse" | "status" | "networks" | "events" | "waiting"]
            | ["copies" | "history" | "hosted-disks" | "roll"]
            | ["plan", _]
            | ["plan", _, _] => Some(May::Look),
            // Only the nodes or one group can be read, because the rest of the database has other
            // secrets. A node's power device has only the name of its password.
            ["config"] if query == Some("below=nodes") => Some(May::Look),
            ["config"] => is_plain(query?.strip_prefix("below=groups/")?).then_some(May::Look),
            // A command may print secrets.
            ["output"] => is_plain(query?.strip_prefix("group=")?).then_some(May::Administer),
            _ => None,
        },
        Method::POST => match parts.strip_prefix(&["dry-run"]).unwrap_or(&parts) {
            ["groups", _, "start" | "stop" | "restart" | "move"]
            | ["groups", _, "hold" | "unhold"]
            | ["nodes", _, "pause" | "resume" | "clear"]
            | ["resources", _, _, "clear"]
            | ["cluster", "start" | "unhold"] => Some(May::Operate),
            ["config", "resolve"]
            | ["groups", _]
            | ["groups", _, "set" | "delete"]
            | ["resources", _, _, "add" | "set" | "remove"] => Some(May::Administer),
            _ => None,
        },
        _ => None,
    }
}
