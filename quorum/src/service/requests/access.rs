//! Who may ask for what.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// What a caller may do. Each right includes the ones before it.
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
            .ok_or("the rights are look, operate and administer")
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
    /// The name of its token, or its user and the node: `anna@b`.
    pub name: String,
    /// What it may do.
    pub may: May,
    /// The groups that it may operate. Empty: its right is not limited to groups.
    pub groups: Vec<String>,
}

/// Exchanges a token for a session cookie. Only over HTTPS.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogIn {
    /// What `qctl access grant` has printed.
    pub token: String,
}

/// Without the token.
impl fmt::Debug for LogIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogIn").finish_non_exhaustive()
    }
}

/// Ends the session, and returns whose it was. Only over HTTPS.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogOut {}

/// Returns whether the nodes answer over HTTPS, and the tokens that they accept.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetAccess {}

/// Access over the network, as one node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Access {
    /// The node that was asked.
    pub seen_by: String,
    /// The settings for all nodes; none while access is closed.
    pub open: Option<OpenAccess>,
    /// What this node has made of them; none until it has tried.
    pub listening: Option<Listening>,
    /// The tokens, without their secrets.
    pub tokens: Vec<Grant>,
}

/// Where one node answers over HTTPS.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Listening {
    /// One for each address.
    pub urls: Vec<String>,
    /// The SHA-256 of its certificate.
    pub fingerprint: Option<String>,
    /// What does not work.
    pub troubles: Vec<String>,
}

/// A token, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Grant {
    /// Whose it is.
    pub name: String,
    /// What it may do.
    pub may: May,
    /// The groups that it may operate. Empty: its right is not limited to groups.
    pub groups: Vec<String>,
    /// When it expires, in UTC.
    pub until: Option<String>,
    /// That time has passed.
    pub expired: bool,
}

/// Makes every node answer over HTTPS, replacing any earlier settings.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OpenAccess {
    /// The TCP port.
    pub port: u16,
    /// Listen only in this network; without it, on the addresses that the nodes use for each other.
    pub network: Option<String>,
    /// Further host names for the nodes' own certificates.
    pub hosts: Vec<String>,
    /// The absolute path of a certificate chain in PEM, on every node; without it, each node makes its own.
    pub certificate: Option<String>,
    /// The absolute path of its private key.
    pub key: Option<String>,
}

impl OpenAccess {
    /// The port that follows the two which the nodes use for each other.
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

/// Stops answering over HTTPS. The tokens are kept.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CloseAccess {}

/// Accepts a token from now on.
///
/// The caller makes the token: `qctl_` and 32 random bytes in URL-safe base 64. Only its hash is sent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GrantAccess {
    /// Whose token it is.
    pub name: String,
    /// The SHA-256 of the token, in lower-case hexadecimal digits.
    pub sha256: String,
    /// What it may do.
    pub may: May,
    /// With `operate`: only these groups.
    #[serde(default)]
    pub groups: Vec<String>,
    /// It expires after this time.
    #[serde(default)]
    pub for_ms: Option<u64>,
}

/// Ends a token, with its sessions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RevokeAccess {
    /// The name of the token.
    pub name: String,
}
