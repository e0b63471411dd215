//! Completes the addresses that an operator types, by resolving host names and adding prefixes.
//!
//! The cluster stores only the resulting IP addresses, so a failover never needs a name server.

use crate::client::host::Host;
use qctl_toolkit::common::exit::Failure;
use qctl_toolkit::common::output;
use quorum_api::addresses;
use quorum_api::admin::Problem;
use quorum_core::kinds::TypeFacts;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, PoisonError};

/// Parses `HOST` or `HOST:PORT`, where the host is an IP address or a name.
pub(crate) fn socket_address(text: &str, default_port: u16) -> Result<SocketAddr, Failure> {
    /// Makes all uses of a name within one command agree, even if the name server's reply changes.
    static RESOLVED: Mutex<BTreeMap<String, IpAddr>> = Mutex::new(BTreeMap::new());

    let without_port = |_| text.parse().map(|ip| SocketAddr::new(ip, default_port));
    if let Ok(literal) = text.parse().or_else(without_port) {
        return Ok(literal);
    }
    let (name, port) = text
        .split_once(':')
        .and_then(|(name, port)| Some((name, port.parse().ok()?)))
        .unwrap_or((text, default_port));
    let mut resolved = RESOLVED.lock().unwrap_or_else(PoisonError::into_inner);
    if !resolved.contains_key(name) {
        let ip = addresses::resolve(name, &[]).map_err(usage)?;
        output::trace(&format!("qctl: using {ip} for {name}"));
        resolved.insert(name.to_owned(), ip);
    }
    Ok(SocketAddr::new(resolved[name], port))
}

/// Completes the address among a resource's settings, if the resource is a floating address.
pub(crate) fn complete_settings(
    host: &Host,
    kind: &str,
    settings: &mut [(String, String)],
) -> Result<(), Failure> {
    settings
        .iter_mut()
        .filter(|(name, value)| {
            TypeFacts::of(kind).takes_address_with_prefix(name) && !value.is_empty()
        })
        .try_for_each(|(_, value)| complete_address(host, value))
}

/// Rewrites `HOST` or `HOST/LENGTH` as `IP/LENGTH`, and reports the result if it differs.
pub(crate) fn complete_address(host: &Host, text: &mut String) -> Result<(), Failure> {
    if addresses::is_complete(text) {
        return Ok(());
    }
    let networks = addresses::prefixes(&super::fetch_networks(host)?);
    let complete = addresses::complete(text, &networks).map_err(usage)?;
    output::trace(&format!("qctl: using {complete} for {text}"));
    *text = complete;
    Ok(())
}

fn usage(problem: Problem) -> Failure {
    Failure::usage(problem.message, problem.next)
}
