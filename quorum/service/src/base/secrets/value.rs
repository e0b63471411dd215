//! The value of a secret, in a type that cannot be printed by accident.

use quorum_core::secret::VALUE_BYTES_MAX;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Text of a bounded size that an environment variable can hold.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct SecretValue(String);

impl SecretValue {
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }

    /// Checks that a fence agent reads the value unchanged from a `name=value` line.
    pub(crate) fn check_for_agent(&self) -> Result<(), &'static str> {
        let text = self.expose();
        let is_quoted = |quote| text.starts_with(quote) && text.ends_with(quote);
        if text.contains(['\n', '\r']) {
            Err("a fence agent cannot read a value with a line break")
        } else if text.trim() != text {
            Err("a fence agent would remove the blanks around the value")
        } else if is_quoted('"') || is_quoted('\'') {
            Err("a fence agent would remove the quotes around the value")
        } else {
            Ok(())
        }
    }
}

impl TryFrom<String> for SecretValue {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.is_empty() {
            Err("the value is empty".into())
        } else if text.len() > VALUE_BYTES_MAX {
            Err(format!("the value is longer than {VALUE_BYTES_MAX} bytes"))
        } else if text.contains('\0') {
            Err("the value contains a zero byte; encode binary data with base64".into())
        } else {
            Ok(Self(text))
        }
    }
}

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}
