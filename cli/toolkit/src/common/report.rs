//! The traits for command results, independent of where they are printed.

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use std::io::{self, Write};

/// The result of a command, printable as text or JSON.
pub trait Report {
    /// Returns the schema name, as accepted by `qctl schema NAME`.
    fn schema(&self) -> &'static str;
    /// Returns the JSON object, without the `schema` and `error` fields.
    fn json(&self) -> Value;
    /// Writes the result as text.
    fn text(&self, page: &mut dyn Write) -> io::Result<()>;
}

/// One of millions of results. Unlike a [`Report`], it is written straight to the output.
pub(crate) trait Line {
    /// The schema name, as accepted by `qctl schema NAME`.
    const SCHEMA: &'static str;
    /// Returns the JSON object, without the `schema` field.
    fn json(&self) -> impl Serialize;
    /// Writes the result as text. No filter follows, so it must hold no control character of a user.
    fn text(&self, page: &mut impl Write, is_coloured: bool) -> io::Result<()>;
}

/// The fields of `D` followed by those of `E`. The schema has the description of `D`.
#[derive(Serialize, JsonSchema)]
#[schemars(description = "")]
pub struct Merged<D, E> {
    #[serde(flatten)]
    document: D,
    #[serde(flatten)]
    extra: E,
}

impl<D, E> Merged<D, E> {
    pub const fn new(document: D, extra: E) -> Self {
        Self { document, extra }
    }
}
