//! The trait for command results, independent of where they are printed.

use serde_json::Value;
use std::io::{self, Write};

/// The result of a command, printable as text or JSON.
pub(crate) trait Report {
    /// Returns the schema name, as accepted by `qctl schema NAME`.
    fn schema(&self) -> &'static str;
    /// Returns the JSON object, without the `schema` and `error` fields.
    fn json(&self) -> Value;
    /// Writes the result as text.
    fn text(&self, page: &mut dyn Write) -> io::Result<()>;
}
