//! Where a node listens and which tokens it accepts, as plain values.

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use quorum_api::requests::{AccessRequirement, Caller, May, Route, match_path};
use quorum_core::views::configured_name;
use quorum_net::random;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// A prefix by which users and secret scanners can recognise a token.
const TOKEN_PREFIX: &str = "qctl_";

/// The number of base64 characters needed for 256 bits. A shorter secret is rejected even if its
/// hash is in the database.
const SECRET_LETTERS_MIN: usize = 43;

/// Generates a token with 256 random bits. With that much entropy, a plain hash is enough to
/// protect the token.
///
/// # Errors
/// Fails if the OS provides no random numbers.
pub fn new_token() -> io::Result<String> {
    let secret = BASE64URL_NOPAD.encode(&random::bytes::<32>()?);
    Ok(format!("{TOKEN_PREFIX}{secret}"))
}

/// Returns the token's SHA-256 in hexadecimal, which is all that the database stores.
#[must_use]
pub fn token_hash(token: &str) -> String {
    HEXLOWER.encode(&random::sha256(token.as_bytes()))
}

/// Returns the hash of `token`, or `None` if it is malformed.
pub(super) fn hash_of_well_formed(token: &str) -> Option<String> {
    let secret = token.strip_prefix(TOKEN_PREFIX)?;
    (secret.len() >= SECRET_LETTERS_MIN).then(|| token_hash(token))
}

/// The part of the database that the server needs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Policy {
    /// The name of this node.
    pub(crate) node: String,
    /// The listener settings, or `None` if HTTPS access is disabled.
    pub(crate) listen: Option<ListenSettings>,
    /// The tokens, keyed by hash.
    pub(crate) tokens: BTreeMap<String, Token>,
    /// Whether the node has had no lease for so long that it refuses all tokens.
    pub(crate) is_outdated: bool,
}

/// The addresses to listen on, and the server's identity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ListenSettings {
    pub(crate) addresses: Vec<SocketAddr>,
    /// The cluster's address, which this node has only while it runs that group.
    pub(crate) floating: Option<SocketAddr>,
    /// The host names for the self-signed certificate, in addition to the addresses.
    pub(crate) hosts: Vec<String>,
    /// The certificate and the key that the administrator has named.
    pub(crate) files: Option<(PathBuf, PathBuf)>,
}

impl ListenSettings {
    /// Returns this node's addresses, followed by the cluster's.
    pub(super) fn all_addresses(&self) -> Vec<SocketAddr> {
        self.addresses
            .iter()
            .copied()
            .chain(self.floating)
            .collect()
    }
}

/// A token's identity, rights and expiry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Token {
    pub(crate) caller: Caller,
    /// When the token expires, in milliseconds since 1970.
    pub(crate) until_ms: Option<u64>,
}

impl Token {
    pub(crate) fn is_valid(&self, wall_ms: u64) -> bool {
        self.until_ms.is_none_or(|until_ms| wall_ms < until_ms)
    }
}

/// Checks that the caller may use this route with this path. The error names the missing
/// permission.
pub(super) fn check_right(caller: &Caller, route: &Route, path: &str) -> Result<(), String> {
    let Caller { name, may, groups } = caller;
    let need = route.need();
    if *may < need.lowest_permission() {
        return Err(format!(
            "{name} has the `{may}` permission, but this request requires the `{}` permission",
            need.lowest_permission()
        ));
    }
    let in_path = match_path(route.path, path).unwrap_or_default();
    let is_own = |(field, group): &(&str, &str)| {
        *field == "group" && groups.iter().any(|own| own == configured_name(group))
    };
    let is_covered = match need {
        AccessRequirement::Look => true,
        AccessRequirement::OperateGroup => groups.is_empty() || in_path.iter().any(is_own),
        AccessRequirement::Operate | AccessRequirement::Administer => groups.is_empty(),
        _ => false,
    };
    if is_covered {
        return Ok(());
    }
    Err(format!(
        "{name} has permission to {} only {}",
        May::Operate,
        groups.join(", ")
    ))
}
