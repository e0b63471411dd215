//! Access control: permissions, tokens and HTTPS settings.

use crate::extensible::extensible;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A caller's permission level. Each level includes all lower levels.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum May {
    /// Read everything except secrets.
    Look,
    /// Start, stop, move, hold and pause.
    Operate,
    /// Everything, including commands that run as root on every node.
    Administer,
}

impl fmt::Display for May {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Look => "look",
            Self::Operate => "operate",
            Self::Administer => "administer",
        })
    }
}

impl FromStr for May {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = [Self::Look, Self::Operate, Self::Administer].into_iter();
        all.find(|may| may.to_string() == text)
            .ok_or("expected `look`, `operate` or `administer`")
    }
}

/// Returns the OpenAPI description of this interface.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetDescription {}

/// Returns the caller's name and rights.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct WhoAmI {}

/// A caller, as the node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Caller {
    /// The name of the caller's token, or the user and the node, as in `anna@b`.
    pub name: String,
    /// The caller's permission level.
    pub may: May,
    /// The groups that the caller may operate. Empty if the permission is not limited to specific
    /// groups.
    pub groups: Vec<String>,
}

/// Exchanges a token for a session cookie. Only over HTTPS.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogIn {
    /// The token that `qctl access grant` printed.
    pub token: String,
}

/// Omits the token.
impl fmt::Debug for LogIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogIn").finish_non_exhaustive()
    }
}

/// Ends the session, and returns the caller that it belonged to. Only over HTTPS.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogOut {}

/// Returns whether the nodes serve HTTPS, and the tokens that they accept.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetAccess {}

extensible!(
    /// The state of HTTPS access, as seen by one node.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Access {
        /// The node that was asked.
        pub seen_by: String,
        /// The HTTPS settings for all nodes; null while HTTPS access is disabled.
        pub open: Option<OpenAccess>,
        /// The result of applying the HTTPS settings on this node; null until the node has tried to
        /// apply them.
        pub listening: Option<Listening>,
        /// The tokens, without their secrets.
        pub tokens: Vec<Grant>,
        /// When this node's certificate expires, in UTC.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub certificate_until: Option<String>,
        /// The URL of the cluster's address, which is also among this node's URLs.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub cluster_url: Option<String>,
        /// The SHA-256 of the certificate that this node presents at the cluster's address.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub cluster_fingerprint: Option<String>,
    }
);

/// Where one node serves HTTPS.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Listening {
    /// One URL for each listen address.
    pub urls: Vec<String>,
    /// The SHA-256 of the node's certificate.
    pub fingerprint: Option<String>,
    /// Any errors in applying the settings.
    pub troubles: Vec<String>,
}

/// A token, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Grant {
    /// The name of the token's holder.
    pub name: String,
    /// The token's right.
    pub may: May,
    /// The groups that the token may operate. Empty if the permission is not limited to specific
    /// groups.
    pub groups: Vec<String>,
    /// When the token expires, in UTC.
    pub until: Option<String>,
    /// Whether the token has expired.
    pub expired: bool,
}

/// Makes every node serve HTTPS, replacing any earlier settings.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OpenAccess {
    /// The TCP port.
    pub port: u16,
    /// The only network to listen on. By default, nodes listen on the addresses that they use for
    /// each other.
    pub network: Option<String>,
    /// Further host names for the nodes' own certificates.
    pub hosts: Vec<String>,
    /// The absolute path of a PEM certificate chain, which must exist on every node. By default,
    /// each node generates its own certificate.
    pub certificate: Option<String>,
    /// The absolute path of the certificate's private key.
    pub key: Option<String>,
}

impl OpenAccess {
    /// The default port. It comes directly after the two ports used between nodes.
    pub const PORT: u16 = 3345;
}

impl Default for OpenAccess {
    fn default() -> Self {
        Self {
            port: Self::PORT,
            network: None,
            hosts: Vec::new(),
            certificate: None,
            key: None,
        }
    }
}

/// Stops serving HTTPS. The tokens are kept.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CloseAccess {}

/// Registers a token.
///
/// The caller generates the token: `qctl_` followed by 32 random bytes in URL-safe base 64. The
/// request contains only the token's hash.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GrantAccess {
    /// The name of the token's holder.
    pub name: String,
    /// The SHA-256 of the token, in lower-case hexadecimal digits.
    pub sha256: String,
    /// The token's right.
    pub may: May,
    /// Limits the `operate` permission to these groups.
    #[serde(default)]
    pub groups: Vec<String>,
    /// The token's lifetime, in milliseconds.
    #[serde(default)]
    pub for_ms: Option<u64>,
}

/// Revokes a token and ends its sessions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RevokeAccess {
    /// The name of the token.
    pub name: String,
}
