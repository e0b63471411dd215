//! `qctl version`: this program's version, commit and protocol level.

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::Report;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// The commit that this program was built from; see `build.rs`.
pub const COMMIT: Option<&str> = option_env!("QCTL_COMMIT");

/// The newest level of the cluster's protocol in this release. A test in `qctl` compares it with
/// that of `quorum-core`, which the toolkit does not link.
pub const PROTOCOL_LEVEL: u32 = 7;

/// `qctl version`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl version            the version of this program
  qctl cluster upgrade    the version on each machine of the cluster")]
pub(crate) struct Args {}

impl Args {
    /// Prints the version.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        context.output.report(&Version {
            version: env!("CARGO_PKG_VERSION"),
            commit: COMMIT,
            level: PROTOCOL_LEVEL,
        })?;
        Ok(Exit::Done)
    }
}

/// The version of this program.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Version {
    version: &'static str,
    /// The commit that this program was built from, or null if it is unknown.
    commit: Option<&'static str>,
    /// The newest protocol level that it knows.
    #[schemars(range(min = 1))]
    level: u32,
}

impl Report for Version {
    fn schema(&self) -> &'static str {
        "version"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(page, "qctl {}", self.version)?;
        writeln!(page, "commit {}", self.commit.unwrap_or("unknown"))?;
        writeln!(page, "protocol level {}", self.level)
    }
}
