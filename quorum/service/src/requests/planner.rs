//! Plans a configuration file in a process of its own.
//!
//! A plan needs some kilobytes for each key of the file. The service would keep that memory locked
//! for good, and the OOM killer spares it. The planner returns its memory, can be killed without
//! harm, and ends when its client stops waiting.

use super::configuration::{Configuration, PlanningState, omissions};
use minicbor::{Decode, Encode};
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_api::requests::ConfigPlan;
use quorum_core::database::Database;
use quorum_core::placement::{Clock, Facts};
use quorum_host::process::children::{self, memory_file};
use quorum_host::process::pre_exec::die_with_parent;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, Take, Write};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The hidden first argument that makes a program run as the planner.
pub(crate) const ROLE: &str = "keep-planner";

/// Interval at which the service checks that the client still waits.
const WATCH_INTERVAL: Duration = Duration::from_millis(200);

/// The planner's standard input.
#[derive(Encode, Decode)]
pub(super) struct Job {
    #[n(0)]
    pub(super) file: String,
    /// The name of the file, for messages.
    #[n(1)]
    pub(super) name: String,
    #[n(2)]
    pub(super) database: Database,
    #[n(3)]
    pub(super) seen: Facts,
    #[n(4)]
    pub(super) clock: Clock,
    /// The prefixes of the cluster's networks.
    #[n(5)]
    pub(super) networks: Vec<String>,
    /// The plan's last remark.
    #[n(6)]
    pub(super) warning: Option<String>,
}

impl Job {
    /// Returns a memory file with the plan as JSON. Gives up once `is_wanted` returns `false`.
    pub(super) fn run_in(
        self,
        program: &Path,
        is_wanted: impl Fn() -> bool,
    ) -> Result<Take<File>, Problem> {
        self.spawn(program, is_wanted).unwrap_or_else(|why| {
            let program = program.display();
            let message =
                format!("nothing was changed: the planner `{program} {ROLE}` failed: {why}");
            let next = "try again, or on another node; the service's log may have the cause";
            Err(Problem::new(Exit::NotReady.code(), message, next))
        })
    }

    fn spawn(
        self,
        program: &Path,
        is_wanted: impl Fn() -> bool,
    ) -> io::Result<Result<Take<File>, Problem>> {
        let (input, mut output) = (
            memory_file(&quorum_core::wire::to_bytes(&self))?,
            memory_file(b"")?,
        );
        drop(self);
        let mut command = Command::new(program);
        command.arg(ROLE).stdin(input).stdout(output.try_clone()?);
        die_with_parent(&mut command);
        let watch = || is_wanted().then_some(()).ok_or(io::ErrorKind::TimedOut);
        let status = children::watched(&mut command, WATCH_INTERVAL, watch)??;
        let length = output.metadata()?.len();
        output.rewind()?;
        if status.success() {
            return Ok(Ok(output.take(length)));
        }
        let problem = serde_json::from_reader(BufReader::new(output)).map(Err);
        problem.map_err(|_| io::Error::other(format!("it {}", children::describe_exit(status))))
    }

    fn plan(self) -> Result<ConfigPlan, Problem> {
        let (text, database) = (&self.file, &self.database);
        let networks = self
            .networks
            .iter()
            .filter_map(|prefix| prefix.parse().ok());
        let plan = Configuration::read_for(text, database).and_then(|mut file| {
            let resolved = file.complete_addresses(database, networks.collect())?;
            let mut plan = PlanningState::new(database, self.seen, self.clock).plan_file(&file)?;
            plan.plan.remarks.extend(resolved);
            Ok(plan)
        });
        let mut plan = plan.map_err(|errors| errors.problem(&self.name))?;
        plan.plan.remarks.extend(omissions::remarks(text, database));
        plan.plan.remarks.extend(self.warning);
        Ok(plan)
    }
}

/// Reads a job, and prints its plan, or else fails and prints a [`Problem`].
pub(crate) fn serve() -> io::Result<Exit> {
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let job: Job = minicbor::decode(&input).map_err(|why| io::Error::other(why.to_string()))?;
    drop(input);
    let mut output = BufWriter::new(io::stdout().lock());
    let exit = match job.plan() {
        Ok(plan) => serde_json::to_writer(&mut output, &plan).map(|()| Exit::Done),
        Err(problem) => serde_json::to_writer(&mut output, &problem).map(|()| Exit::No),
    };
    output.flush()?;
    Ok(exit?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planner_that_dies_is_reported_as_no_change() {
        let job = Job {
            file: String::new(),
            name: String::new(),
            database: Database::new(),
            seen: Facts::default(),
            clock: Clock::default(),
            networks: Vec::new(),
            warning: None,
        };
        let problem = job.run_in(Path::new("false"), || true).unwrap_err();
        assert_eq!(
            problem.message,
            "nothing was changed: the planner `false keep-planner` failed: it exited with status 1"
        );
    }
}
