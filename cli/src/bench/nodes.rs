//! The temporary cluster. Every wait shows what it is for, and has a time limit.

use super::{GROUP, NODES, fail_if_interrupted, node_after, start_error};
use crate::machine::Machine;
use qctl_toolkit::bench::test_disk::{CLUSTER, TestDisk};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::interrupt::Interrupts;
use quorum_api::documents::Status;
use quorum_core::times::Times;
use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval between the messages about a long wait.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit of a step, in addition to the protocol's waits.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for creating the cluster, which writes the whole log.
const CREATE_TIMEOUT: Duration = Duration::from_secs(300);

const FAILURE_ADVICE: &str =
    "test the disk with `qctl disk check DISK`; on a busy host, use a slower --profile";

pub(super) struct Nodes<'a> {
    pub(super) context: &'a mut Context,
    interrupts: &'a Interrupts,
    machines: Vec<Machine>,
    killed: Option<usize>,
    step_timeout: Duration,
    /// Whether the disk is being formatted. Ctrl-C waits for that, because only a complete log
    /// proves that the disk is ours to erase.
    is_creating: bool,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(
        dir: &Path,
        disk: &TestDisk,
        times: &Times,
        interrupts: &'a Interrupts,
        context: &'a mut Context,
    ) -> Self {
        let machines = (1..).zip(NODES).map(|(number, name)| {
            Machine::new(dir, name)
                .with_login(disk.initiator_of(number), context.global.chap_file.clone())
        });
        let machines = machines.collect();
        Self {
            context,
            interrupts,
            machines,
            killed: None,
            step_timeout: STEP_TIMEOUT + times.takeover_at_most(2) * 3,
            is_creating: false,
        }
    }

    pub(super) fn create_cluster(
        &mut self,
        disk: &TestDisk,
        profile: &str,
        accept_no_aptpl: bool,
    ) -> Result<(), Failure> {
        for (number, (node, name)) in (1..).zip(NODES.into_iter().enumerate()) {
            let address = self.machines[node].address.clone();
            let own = [
                "--name",
                name,
                "--address",
                &address,
                "--disk",
                disk.name_of(number),
            ];
            if node == 0 {
                // Without --yes, the command refuses a disk that has been used since the plan.
                let mut create = vec!["cluster", "create", CLUSTER, "--profile", profile];
                create.extend(own);
                create.extend(accept_no_aptpl.then_some("--accept-no-aptpl"));
                self.is_creating = true;
                let created = self.run(node, &create, None);
                self.is_creating = false;
                created?;
            } else {
                let token = self.run(0, &["cluster", "invite"], None)?;
                self.run(
                    node,
                    &[&["cluster", "join"], &own[..]].concat(),
                    Some(&token),
                )?;
            }
        }
        Ok(())
    }

    pub(super) fn create_group(&mut self, port: u16) -> Result<(), Failure> {
        let program = std::env::current_exe().map_err(|why| start_error("qctl", why))?;
        let (program, echo) = (program.display().to_string(), format!("--echo={port}"));
        let create = [
            "group", "create", GROUP, "--", &program, "bench", "cluster", &echo,
        ];
        self.run(0, &create, None).map(drop)
    }

    /// Kills all processes of a node.
    pub(super) fn kill(&mut self, node: usize) {
        self.machines[node].power_off();
        self.killed = Some(node);
    }

    /// Restarts the killed node, waits until all nodes are online, and returns the owner.
    pub(super) fn restore(&mut self) -> Result<usize, Failure> {
        if let Some(node) = self.killed {
            self.machines[node].clear_runtime_files();
            self.run(node, &["cluster", "start"], None)?;
            // Groups would otherwise avoid a node that has been lost three times.
            self.run(node_after(node), &["node", "clear", NODES[node]], None)?;
            self.killed = None;
        }
        self.wait_for("all nodes to be online", |nodes| {
            let mut owners = nodes.machines.iter().map(|machine| {
                let status = machine.host().status().ok()?;
                let is_complete = status.nodes.iter().all(|node| node.state == "online");
                status.owner.filter(|_| is_complete)
            });
            let owner = owners.next()??;
            let is_agreed = owners.all(|other| other.as_ref() == Some(&owner));
            NODES.iter().position(|name| is_agreed && *name == owner)
        })
    }

    /// Runs `qctl` on a node and returns its output. The first two words name the command.
    pub(super) fn run(
        &mut self,
        node: usize,
        words: &[&str],
        input: Option<&str>,
    ) -> Result<String, Failure> {
        fail_if_interrupted(self.interrupts)?;
        let what = format!("`qctl {}` on node {}", words[..2].join(" "), NODES[node]);
        let failed = |why: std::io::Error| start_error(&what, why);
        let child = self.machines[node].spawn(words, input).map_err(failed)?;
        // A command that is abandoned here is killed with its machine.
        let (sender, result) = sync_channel(1);
        let waiter =
            std::thread::Builder::new().spawn(move || drop(sender.send(child.wait_with_output())));
        waiter.map_err(failed)?;
        let output = self
            .wait_for(&what, |_| result.try_recv().ok())?
            .map_err(failed)?;
        fail_if_interrupted(self.interrupts)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let code = output
            .status
            .code()
            .and_then(|code| u8::try_from(code).ok());
        let printed = [output.stdout, output.stderr].concat();
        Err(Failure::new(
            code.map_or(Exit::Unknown, Exit::Command),
            format!(
                "{what} of the temporary cluster failed:\n{}",
                String::from_utf8_lossy(&printed).trim_end()
            ),
            FAILURE_ADVICE,
        ))
    }

    pub(super) fn pause(&self, span: Duration) -> Result<(), Failure> {
        self.interrupts.wait(span);
        fail_if_interrupted(self.interrupts)
    }

    /// Calls `poll` until it returns a value.
    pub(super) fn wait_for<T>(
        &mut self,
        what: &str,
        mut poll: impl FnMut(&Self) -> Option<T>,
    ) -> Result<T, Failure> {
        let timeout = if self.is_creating {
            CREATE_TIMEOUT
        } else {
            self.step_timeout
        };
        let began = Instant::now();
        let mut next_notice = NOTICE_INTERVAL;
        self.context.output.progress(&format!("waiting for {what}"));
        loop {
            if let Some(value) = poll(self) {
                self.context.output.progress("");
                return Ok(value);
            }
            if !self.is_creating {
                fail_if_interrupted(self.interrupts)?;
            }
            let waited = began.elapsed();
            if waited >= timeout {
                let message = format!(
                    "timed out after {timeout:.0?} waiting for {what}{}",
                    self.describe_problems()
                );
                return Err(Failure::new(Exit::TimedOut, message, FAILURE_ADVICE));
            }
            if waited >= next_notice {
                next_notice = waited + NOTICE_INTERVAL;
                let notice = format!(
                    "still waiting for {what} ({waited:.0?} of {timeout:.0?}){}",
                    self.describe_problems()
                );
                self.context.output.progress("");
                self.context.output.message(&notice);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the problems that a running node reports, as the end of a sentence.
    fn describe_problems(&self) -> String {
        match self.machines[self.killed.map_or(0, node_after)]
            .host()
            .status()
        {
            Ok(Status { problems, .. }) if !problems.is_empty() => {
                format!(": {}", problems.join("; "))
            }
            Ok(_) | Err(_) => String::new(),
        }
    }
}
