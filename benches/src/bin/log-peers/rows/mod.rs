//! The rows of the table, one file each.

mod durable_append;
mod group_commit;
mod pipelined;
pub(crate) mod quorum_log;
pub(crate) mod recovery;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use clap::builder::PossibleValuesParser;

use crate::{
    engine::{Engine, Log},
    report::Row,
    rounds::Rounds,
};

/// The raw write's name in the tables.
pub(crate) const RAW_LABEL: &str = "raw";

/// Name of the raw-write baseline that uses as many threads as the group commit benchmark. The
/// threads only wait for each other and wake each other.
pub(crate) const RENDEZVOUS_LABEL: &str = "raw, meeting";

/// Name of the raw read into huge pages.
const HUGE_PAGES_LABEL: &str = "raw, huge";

/// The contenders that keep no log.
pub(crate) const BASELINES: [&str; 3] = [RAW_LABEL, RENDEZVOUS_LABEL, HUGE_PAGES_LABEL];

/// The context shared by all rows.
pub(crate) struct Bench<'a> {
    pub(crate) engines: &'a [Box<dyn Engine>],
    pub(crate) dir: &'a Path,
    pub(crate) seed: u64,
    pub(crate) rounds: Rounds,
}

/// A function that runs one benchmark and returns a row of results for each metric.
type MeasureFn = fn(&mut Bench<'_>) -> Result<Vec<Row>>;

pub(crate) struct RowKind {
    pub(crate) name: &'static str,
    pub(crate) measure: MeasureFn,
}

pub(crate) const ALL: &[RowKind] = &[
    RowKind {
        name: "append-256",
        measure: |bench| durable_append::measure(bench, 256),
    },
    RowKind {
        name: "append-4096",
        measure: |bench| durable_append::measure(bench, 4096),
    },
    RowKind {
        name: "group-commit",
        measure: group_commit::measure,
    },
    RowKind {
        name: "pipelined",
        measure: pipelined::measure,
    },
    RowKind {
        name: "recovery",
        measure: recovery::measure,
    },
    RowKind {
        name: "quorum-log",
        measure: quorum_log::measure,
    },
];

pub(crate) fn row_name_parser() -> PossibleValuesParser {
    PossibleValuesParser::new(ALL.iter().map(|row| row.name))
}

impl Bench<'_> {
    /// Creates a directory for a benchmark, after removing the previous benchmark's directory.
    fn row_dir(&self, name: &str) -> Result<PathBuf> {
        for entry in fs::read_dir(self.dir)? {
            fs::remove_dir_all(entry?.path())?;
        }
        let dir = self.dir.join(name);
        fs::create_dir(&dir).with_context(|| dir.display().to_string())?;
        Ok(dir)
    }

    /// Creates a log with each engine.
    fn create_logs(&self, dir: &Path) -> Result<Vec<NamedLog>> {
        let mut logs = Vec::new();
        for engine in self.engines {
            let name = engine.name();
            let dir = dir.join(name);
            fs::create_dir(&dir).with_context(|| dir.display().to_string())?;
            logs.push(NamedLog {
                name,
                log: engine.create(&dir).context(name)?,
            });
        }
        Ok(logs)
    }
}

/// A log that a benchmark appends to, with the name of its engine.
struct NamedLog {
    name: &'static str,
    log: Box<dyn Log>,
}
