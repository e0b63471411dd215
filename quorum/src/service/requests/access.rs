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
