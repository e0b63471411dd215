//! Disk tests that need two machines. They verify that both machines see the same disk, that each
//! locks the other out on every path, and that each can take the disk from the other.
//!
//! ```text
//!   local registers and reserves     remote must see the key before it writes anything
//!   remote takes over                after each step the holder writes through every path,
//!   local takes the disk back        and the other host is refused on every path
//! ```

use super::host::{Command, Description, Host, Request, Response, Status};
use super::point::{Answer, Point};
use crate::common::interrupt::Interrupts;
use crate::disk::json;
use crate::disk::session::PathAttention;
use schemars::JsonSchema;
use scsi::reservation::{Key, ReservationType};
use serde::Serialize;
use std::io::{self, Write};

/// The reservation type under which all of the holder's paths can write.
pub(super) const RESERVATION_TYPE: ReservationType = ReservationType::WriteExclusiveRegistrantsOnly;

const SAME_DISK_TEST: (&str, &str) = (
    "same-disk",
    "a key that this host registers is seen by the other",
);
const PATHS_WRITE_TEST: (&str, &str) = ("paths-write", "the holder writes through every path");
const PATHS_REFUSED_TEST: (&str, &str) =
    ("paths-refused", "the other host is refused on every path");
const TAKEOVER_TEST: (&str, &str) = ("takeover", "each host takes the disk from the other");

/// The index of each host in [`Pair::hosts`].
const LOCAL_HOST_INDEX: usize = 0;
const REMOTE_HOST_INDEX: usize = 1;

/// The two hosts during the trial.
pub(super) struct Pair<'a> {
    pub(super) hosts: [&'a mut dyn Host; 2],
    /// One key for each of the three steps.
    pub(super) keys: [Key; 3],
    pub(super) aptpl: bool,
    pub(super) abort: bool,
    pub(super) interrupts: &'a Interrupts,
    pub(super) attentions: &'a mut Vec<PathAttention>,
}

/// A record of every two-machine test, in enough detail to send to the storage array's vendor.
#[derive(Debug)]
pub(super) struct Validation {
    hosts: [Description; 2],
    abort: bool,
    /// Whether both hosts see the same keys; `None` if that was not tried.
    same_disk: Option<Result<(), String>>,
    writes: Vec<Attempt>,
    takeovers: Vec<Takeover>,
    /// Why the trial ended early.
    halted: Option<String>,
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

impl Pair<'_> {
    /// Runs the two-machine tests. The caller must remove the test keys afterwards.
    pub(super) fn run(mut self, hosts: [Description; 2]) -> Validation {
        let mut validation = Validation {
            hosts,
            abort: self.abort,
            same_disk: None,
            writes: Vec::new(),
            takeovers: Vec::new(),
            halted: None,
        };
        validation.halted = self.run_steps(&mut validation).err();
        validation
    }

    fn run_steps(&mut self, validation: &mut Validation) -> Result<(), String> {
        let [first, second, third] = self.keys;
        let register = Request::RegisterPaths {
            key: first.get(),
            aptpl: self.aptpl,
        };
        self.expect_success(LOCAL_HOST_INDEX, &register)?;
        let seen = self.expect_success(REMOTE_HOST_INDEX, &Request::FindKey(first.get()));
        validation.same_disk = Some(seen.clone());
        seen?;
        self.expect_success(
            LOCAL_HOST_INDEX,
            &Request::Send(Command::reserve(first, RESERVATION_TYPE)),
        )?;
        self.try_writes(LOCAL_HOST_INDEX, validation);
        for (host, key, victim) in [
            (REMOTE_HOST_INDEX, second, first),
            (LOCAL_HOST_INDEX, third, second),
        ] {
            if self.interrupts.is_interrupted() {
                return Err("interrupted".to_owned());
            }
            let mut response = self.take_over(host, key, victim);
            if self.abort && matches!(response.status, Status::Unsupported(_)) {
                // The disk lacks PREEMPT AND ABORT without declaring that.
                (self.abort, validation.abort) = (false, false);
                self.expect_success(host, &Request::Unregister { aptpl: self.aptpl })?;
                response = self.take_over(host, key, victim);
            }
            let took_us = response.took_us;
            let status = response.into_status(self.attentions);
            let error = (status != Status::Done).then(|| status.describe());
            validation.takeovers.push(Takeover {
                host: validation.hosts[host].host.clone(),
                took_us,
                error: error.clone(),
            });
            error.map_or(Ok(()), Err)?;
            self.try_writes(host, validation);
        }
        Ok(())
    }

    fn take_over(&mut self, host: usize, key: Key, victim: Key) -> Response {
        self.hosts[host].ask(&Request::TakeOver {
            key: key.get(),
            aptpl: self.aptpl,
            preempt: Command::preempt(key, victim, RESERVATION_TYPE, self.abort),
        })
    }

    fn expect_success(&mut self, host: usize, request: &Request) -> Result<(), String> {
        match self.hosts[host].ask(request).into_status(self.attentions) {
            Status::Done => Ok(()),
            other @ (Status::Conflict(_) | Status::Unsupported(_) | Status::Failed(_)) => {
                Err(other.describe())
            }
        }
    }

    /// Writes through every path of both hosts.
    fn try_writes(&mut self, holder: usize, validation: &mut Validation) {
        for host in [holder, 1 - holder] {
            let description = &validation.hosts[host];
            for (index, path) in description.paths.iter().enumerate() {
                let response = self.hosts[host].ask(&Request::Write { path: index });
                let result = match response.into_status(self.attentions) {
                    Status::Done => "written".to_owned(),
                    Status::Conflict(_) => "refused".to_owned(),
                    Status::Unsupported(why) | Status::Failed(why) => why,
                };
                let expected = if host == holder { "written" } else { "refused" };
                validation.writes.push(Attempt {
                    holder: validation.hosts[holder].host.clone(),
                    host: description.host.clone(),
                    path: path.name.clone(),
                    expected,
                    passed: result == expected,
                    result,
                });
            }
        }
    }
}

impl Validation {
    /// Returns whether the other host is known to see this disk, and may therefore write to it.
    pub(super) fn is_same_disk(&self) -> bool {
        self.same_disk == Some(Ok(()))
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
        let same_disk = match &self.same_disk {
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
            abort: self.abort,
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
        let preempt = if self.abort {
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
