//! Reports the tests between two machines, in enough detail to send to the storage array's vendor.

use crate::disk::json;
use schemars::JsonSchema;
use scsi::disk::AccessMethod;
use scsi::session::DiskSession;
use scsi::trial::pair::{RESERVATION_TYPE, Record};
use scsi::trial::{Answer, Point, Status};
use serde::{Deserialize, Serialize};
use std::io::{self, Write};

const SAME_DISK_TEST: (&str, &str) = (
    "same-disk",
    "a key that this host registers is seen by the other",
);
const PATHS_WRITE_TEST: (&str, &str) = ("paths-write", "the holder writes through every path");
const PATHS_REFUSED_TEST: (&str, &str) =
    ("paths-refused", "the other host is refused on every path");
const TAKEOVER_TEST: (&str, &str) = ("takeover", "each host takes the disk from the other");

/// A host and its paths to the disk, for the report.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct Description {
    pub(super) host: String,
    pub(super) kernel: String,
    pub(super) qctl: String,
    pub(super) disk: String,
    pub(super) paths: Vec<PathDescription>,
    /// Why `paths` does not list all of the host's paths.
    pub(super) incomplete: Option<String>,
}

/// One path of a host.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct PathDescription {
    pub(super) name: String,
    pub(super) way: String,
    pub(super) nexus: Option<String>,
}

impl Description {
    /// Describes this machine.
    pub(super) fn of(session: &DiskSession) -> Self {
        let kernel = quorum_host::proc::kernel_release();
        let host = nix::unistd::gethostname().unwrap_or_default();
        let paths = &session.disk.paths;
        let incomplete = if session.lacks_paths() {
            Some("a path is down")
        } else if paths.iter().any(|path| path.way == AccessMethod::IocPr) {
            Some("the kernel's reservation calls do not let qctl choose a path")
        } else {
            None
        };
        let paths = session.working_paths().map(|path| PathDescription {
            name: paths[path].name.clone(),
            way: paths[path].way.name().to_owned(),
            nexus: paths[path].nexus.as_ref().map(ToString::to_string),
        });
        Self {
            host: host.to_string_lossy().into_owned(),
            kernel,
            qctl: env!("CARGO_PKG_VERSION").to_owned(),
            disk: session.name().to_owned(),
            paths: paths.collect(),
            incomplete: incomplete.map(str::to_owned),
        }
    }
}

/// The results of the tests, with the names of their hosts and paths.
pub(super) struct Validation {
    hosts: [Description; 2],
    record: Record,
    writes: Vec<Attempt>,
    takeovers: Vec<Takeover>,
}

/// The tests between two machines.
#[derive(Serialize, JsonSchema)]
pub(super) struct ValidationSummary<'a> {
    hosts: &'a [Description],
    #[serde(rename = "type")]
    kind: json::Type,
    /// Whether takeovers used PREEMPT AND ABORT.
    abort: bool,
    writes: &'a [Attempt],
    takeovers: &'a [Takeover],
}

/// One write through one path.
#[derive(Debug, Serialize, JsonSchema)]
struct Attempt {
    /// The host that held the reservation.
    holder: String,
    host: String,
    path: String,
    #[schemars(extend("enum" = ["written", "refused"]))]
    expected: &'static str,
    /// `written`, `refused`, or an error.
    result: String,
    passed: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Takeover {
    host: String,
    /// Time from the first REGISTER until a block has been written, flushed and read back.
    took_us: u64,
    error: Option<String>,
}

impl Validation {
    pub(super) fn new(hosts: [Description; 2], record: Record) -> Self {
        let writes = record.writes.iter().map(|write| {
            let result = match &write.status {
                Status::Done => "written",
                Status::Conflict(_) => "refused",
                Status::Unsupported(why) | Status::Failed(why) => why,
            };
            let expected = if write.host == write.holder {
                "written"
            } else {
                "refused"
            };
            Attempt {
                holder: hosts[write.holder].host.clone(),
                host: hosts[write.host].host.clone(),
                path: hosts[write.host].paths[write.path].name.clone(),
                expected,
                result: result.to_owned(),
                passed: result == expected,
            }
        });
        let takeovers = record
            .takeovers
            .iter()
            .map(|(host, took, status)| Takeover {
                host: hosts[*host].host.clone(),
                took_us: u64::try_from(took.as_micros()).unwrap_or(u64::MAX),
                error: (*status != Status::Done).then(|| status.describe()),
            });
        Self {
            writes: writes.collect(),
            takeovers: takeovers.collect(),
            hosts,
            record,
        }
    }

    /// Returns the result of each test.
    pub(super) fn points(&self) -> Vec<Point> {
        let point =
            |(name, claim), failure: Option<String>, gap: Option<String>| match (failure, gap) {
                (Some(why), _) => Point::new(name, claim, Answer::Failed).because(why),
                (None, Some(why)) => Point::new(name, claim, Answer::NotProven).because(why),
                (None, None) => Point::new(name, claim, Answer::Passed),
            };
        let halted = self
            .record
            .halted
            .as_ref()
            .map(|why| format!("not completed: {why}"));
        let incomplete = self.hosts.iter().find_map(|host| {
            let why = host.incomplete.as_ref()?;
            Some(format!("on {}, {why}", host.host))
        });
        let wrong_write = |expected| {
            let mut writes = self.writes.iter();
            let wrong = writes.find(|write| write.expected == expected && !write.passed)?;
            Some(format!(
                "{} through {}: {}",
                wrong.host, wrong.path, wrong.result
            ))
        };
        let gap = halted.clone().or(incomplete);
        let same_disk = match &self.record.same_disk {
            Some(seen) => point(SAME_DISK_TEST, seen.clone().err(), None),
            None => point(SAME_DISK_TEST, None, halted.clone()),
        };
        let failed = self.takeovers.iter().find_map(|one| one.error.clone());
        vec![
            same_disk,
            point(PATHS_WRITE_TEST, wrong_write("written"), gap.clone()),
            point(PATHS_REFUSED_TEST, wrong_write("refused"), gap),
            point(TAKEOVER_TEST, failed, halted),
        ]
    }

    pub(super) fn summary(&self) -> ValidationSummary<'_> {
        ValidationSummary {
            hosts: &self.hosts,
            kind: RESERVATION_TYPE.into(),
            abort: self.record.abort,
            writes: &self.writes,
            takeovers: &self.takeovers,
        }
    }

    pub(super) fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        for host in &self.hosts {
            let Description {
                kernel, qctl, disk, ..
            } = host;
            writeln!(
                page,
                "host        {}: {disk}, Linux {kernel}, qctl {qctl}",
                host.host
            )?;
            for path in &host.paths {
                let nexus = path.nexus.as_deref().unwrap_or("nexus not known");
                writeln!(page, "  path      {}  {}  {nexus}", path.name, path.way)?;
            }
        }
        for step in self.writes.chunk_by(|one, next| one.holder == next.holder) {
            writeln!(
                page,
                "holder      {} ({})",
                step[0].holder,
                RESERVATION_TYPE.full_name()
            )?;
            for write in step {
                let Attempt {
                    host,
                    path,
                    result,
                    expected,
                    ..
                } = write;
                write!(page, "  write     {host} through {path}: {result}")?;
                if !write.passed {
                    write!(page, " (expected: {expected})")?;
                }
                writeln!(page)?;
            }
        }
        let preempt = if self.record.abort {
            "PREEMPT AND ABORT"
        } else {
            "PREEMPT"
        };
        for Takeover {
            host,
            took_us,
            error,
        } in &self.takeovers
        {
            match error {
                Some(why) => writeln!(page, "takeover    by {host} failed: {why}")?,
                None => writeln!(
                    page,
                    "takeover    by {host}: {}.{} ms for REGISTER, {preempt} and the first write",
                    took_us / 1000,
                    took_us % 1000 / 100
                )?,
            }
        }
        Ok(())
    }
}
