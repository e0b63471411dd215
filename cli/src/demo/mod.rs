//! `qctl demo cluster`: shows a service moving between three machines. The cluster starts with one
//! shared disk and later has three.
//!
//! The disks are emulated. The machines are real processes on loopback, each with its own
//! directories. The demo prints the exact commands that an operator would type, and their output.
//! Every few milliseconds, the demo's service appends a heartbeat to a file that all machines
//! share, and the checks evaluate that file.
//!
//! | module | contents |
//! |---|---|
//! | [`workload`] | the demo's service, and the analysis of its file |

mod workload;

use crate::machine::Machine;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{
    DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report,
};
use qctl_toolkit::common::table::{Column, Table, styled};
use qctl_toolkit::common::{Context, Run};
use qctl_toolkit::contest::served::ServedTarget;
use qctl_toolkit::contest::temp_dir::TempDir;
use quorum_api::documents::{DiskSet, Node as NodeStatus};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use workload::Heartbeats;

/// Timeout for each wait in the demo.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the disk is made unresponsive.
const DISK_OUTAGE: Duration = Duration::from_secs(4);

/// `qctl demo cluster`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Needs no disk and no root, and takes about half a minute. Exits with 0 if every
check passes, and with 36 otherwise.")]
pub(crate) struct Args {
    /// Run as the demo's service, and write heartbeats to this file
    #[arg(long, value_name = "FILE", hide = true)]
    witness: Option<PathBuf>,
}

impl Run for Args {
    /// Runs the demo and evaluates its checks.
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if let Some(file) = self.witness {
            return workload::run(&file);
        }
        let dir = TempDir::new("demo-cluster")?;
        let target = ServedTarget::start(dir.path())?;
        let serve = |name: &str| {
            let place = dir.path().join(name);
            // Ignore errors. If the directory is missing, the target fails to start and reports
            // why.
            let _made = std::fs::create_dir(&place);
            ServedTarget::start(&place)
        };
        let more = [serve("second")?, serve("third")?];
        let mut demo = Demo {
            context,
            url: target.url().to_owned(),
            file: dir.path().join("witness"),
            machines: ["a", "b", "c"].map(|name| Machine::new(dir.path(), name)),
            extra_disks: more.each_ref().map(|disk| disk.url().to_owned()),
            checks: Vec::new(),
        };
        let result = demo.run(&target);
        target.set_paused(false);
        for machine in &demo.machines {
            machine.discard();
        }
        if let Err(why) = result {
            demo.check("the play came to its end", false, &why);
        }
        demo.verdict()
    }
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Check {
    name: &'static str,
    passed: bool,
    detail: String,
}

struct Demo<'a> {
    context: &'a mut Context,
    url: String,
    /// The disks that are added later.
    extra_disks: [String; 2],
    file: PathBuf,
    machines: [Machine; 3],
    checks: Vec<Check>,
}

type StepResult<T = ()> = Result<T, String>;

impl Demo<'_> {
    fn run(&mut self, target: &ServedTarget) -> StepResult {
        let [a, b, c] = self.machines.clone();
        self.announce("A cluster is created on one shared disk, and two more machines join.")?;
        let disk = self.url.clone();
        let address = a.address.clone();
        let create = [
            "cluster", "create", "alpha", "--disk", &disk, "--name", "a", "--yes",
        ];
        self.run_and_show(&a, &[&create[..], &["--address", &address]].concat(), None)?;
        for machine in [&b, &c] {
            let token = self.run_quietly(&a, &["cluster", "invite"])?;
            let join = [
                "cluster",
                "join",
                "--name",
                machine.name,
                "--address",
                &machine.address,
            ];
            self.run_and_show(machine, &join, Some(&token))?;
        }

        self.announce("A service is started in the cluster, then moved manually.")?;
        let heartbeat_file = self.file.display().to_string();
        let program = std::fs::read_link("/proc/self/exe").map_err(|why| why.to_string())?;
        let program = program.display().to_string();
        let service = ["demo", "cluster", "--witness", &heartbeat_file];
        let create = [&["group", "create", "web", "--", &program], &service[..]].concat();
        self.run_and_show(&a, &create, None)?;
        self.wait_for("a heartbeat from web", |demo| {
            demo.heartbeats().last_machine().is_some()
        })?;
        self.run_and_show(&c, &["group", "move", "web", "b"], None)?;
        self.wait_for("web to run on b", |demo| {
            demo.heartbeats().last_machine() == Some("b")
        })?;
        let moved = self.heartbeats();
        self.check(
            "a planned move",
            moved.takeover_count() == 1 && moved.last_machine() == Some("b"),
            &format!("{:.0?} of downtime", moved.longest_gap()),
        );

        self.announce("The disk stops responding for four seconds; the service keeps running.")?;
        let before = Instant::now();
        target.set_paused(true);
        std::thread::sleep(DISK_OUTAGE);
        target.set_paused(false);
        let during_outage = self.heartbeats().since(before.elapsed());
        self.check(
            "a silent disk stops no service",
            during_outage.takeover_count() == 0
                && during_outage.longest_gap() < Duration::from_secs(1),
            &format!("longest pause {:.0?}", during_outage.longest_gap()),
        );
        self.wait_for("an owner", |demo| demo.run_quietly(&c, &["status"]).is_ok())?;

        self.announce(
            "Two quorum disks are added while web runs. Then the first disk fails permanently.",
        )?;
        let [second, third] = self.extra_disks.clone();
        self.run_and_show(&a, &["cluster", "disk", "add", &second, &third], None)?;
        let before = Instant::now();
        target.set_paused(true);
        self.run_and_show(&c, &["config", "set", "apps/demo=on"], None)?;
        let took = before.elapsed();
        self.wait_for("the lost disk to be reported", |_| {
            let set = c.query::<DiskSet>(&["cluster", "disk", "list"], "disks");
            set.is_some_and(|set| set.list.iter().any(|disk| disk.state == "not-responding"))
        })?;
        self.run_and_show(&c, &["cluster", "disk", "list"], None)?;
        let lost = self.heartbeats().since(before.elapsed());
        self.check(
            "the loss of one disk of three stops nothing",
            lost.takeover_count() == 0 && lost.longest_gap() < Duration::from_secs(1),
            &format!(
                "longest pause {:.0?}, change committed after {took:.0?}",
                lost.longest_gap()
            ),
        );

        self.announce(
            "The cluster service on b hangs. Node b still stops web, which moves to another node.",
        )?;
        b.pause_service(true);
        let second = self.wait_for_failover("b", "a node that stands still loses its groups")?;
        b.pause_service(false);
        self.wait_for("b to rejoin", |_| {
            let nodes: Vec<NodeStatus> = b.query(&["node", "list"], "nodes").unwrap_or_default();
            nodes.iter().any(|node| node.owner) && nodes.iter().all(|node| node.state != "offline")
        })?;

        self.announce(&format!("Machine {second} loses power without warning."))?;
        let machines = self.machines.clone();
        let lost = machines.iter().find(|machine| machine.name == second);
        lost.ok_or("nowhere")?.power_off();
        let third = self.wait_for_failover(&second, "a lost machine's service runs elsewhere")?;
        let watcher = machines.iter().find(|machine| machine.name == third);
        self.run_and_show(watcher.ok_or("nowhere")?, &["status"], None)?;
        let overlap = self.heartbeats().overlap();
        self.check(
            "never two at once",
            overlap.is_none(),
            &overlap.unwrap_or_else(|| "no two instances overlapped".to_owned()),
        );
        Ok(())
    }

    /// Waits until the service runs on a machine other than `before`, and returns that machine.
    fn wait_for_failover(&mut self, before: &str, name: &'static str) -> StepResult<String> {
        let is_elsewhere = |demo: &Self| {
            demo.heartbeats()
                .last_machine()
                .is_some_and(|now| now != before)
        };
        self.wait_for("web to run elsewhere", is_elsewhere)?;
        let heartbeats = self.heartbeats();
        let elsewhere = heartbeats.last_machine().unwrap_or_default().to_owned();
        let detail = format!("on {elsewhere} after {:.1?}", heartbeats.last_gap());
        self.check(name, true, &detail);
        Ok(elsewhere)
    }

    fn heartbeats(&self) -> Heartbeats {
        Heartbeats::read(&self.file)
    }

    fn announce(&mut self, text: &str) -> StepResult {
        self.emit(&Line::Act {
            text: text.to_owned(),
        })
    }

    fn emit(&mut self, line: &Line) -> StepResult {
        self.context
            .output
            .event(line)
            .map_err(|failure| failure.message)
    }

    fn check(&mut self, name: &'static str, passed: bool, detail: &str) {
        self.checks.push(Check {
            name,
            passed,
            detail: detail.to_owned(),
        });
    }

    /// Runs a command on `machine`, and prints the command and its output.
    fn run_and_show(
        &mut self,
        machine: &Machine,
        words: &[&str],
        input: Option<&str>,
    ) -> StepResult<String> {
        let (code, text) = machine.run(words, input)?;
        let [second, third] = &self.extra_disks;
        let names = [(&self.url, "DISK1"), (second, "DISK2"), (third, "DISK3")];
        let short = |text: String| {
            names
                .iter()
                .fold(text, |text, (url, name)| text.replace(*url, name))
        };
        let shown = short(words.join(" "));
        self.emit(&Line::Command {
            machine: machine.name,
            command: format!("qctl {shown}"),
            output: short(text.clone()),
            code,
        })?;
        // `qctl status` exits with 36 while a machine is missing.
        if code == 0 || (code == 36 && words == ["status"]) {
            Ok(text)
        } else {
            Err(format!(
                "`qctl {shown}` on {} exited with status {code}",
                machine.name
            ))
        }
    }

    fn run_quietly(&self, machine: &Machine, words: &[&str]) -> StepResult<String> {
        let (code, text) = machine.run(words, None)?;
        if code == 0 {
            Ok(text)
        } else {
            Err(format!(
                "`qctl {}` on {} exited with status {code}: {text}",
                words.join(" "),
                machine.name
            ))
        }
    }

    fn wait_for(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> StepResult {
        let until = Instant::now() + WAIT_TIMEOUT;
        while !condition(self) {
            if Instant::now() >= until {
                return Err(format!(
                    "timed out after {WAIT_TIMEOUT:?} waiting for {what}"
                ));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    fn verdict(self) -> Result<Exit, Failure> {
        let failed = self.checks.iter().filter(|check| !check.passed).count();
        self.context.output.event(&Line::Verdict {
            passed: self.checks.len() - failed,
            failed,
            checks: self.checks,
        })?;
        Ok(if failed == 0 { Exit::Done } else { Exit::No })
    }
}

/// One line of `qctl --json demo cluster`.
#[derive(Serialize, JsonSchema)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(crate) enum Line {
    /// A step has started.
    Act { text: String },
    /// A command was run on a machine.
    Command {
        machine: &'static str,
        command: String,
        output: String,
        /// The command's exit code.
        code: i32,
    },
    /// The results of all checks.
    Verdict {
        checks: Vec<Check>,
        passed: usize,
        failed: usize,
    },
}

impl Report for Line {
    fn schema(&self) -> &'static str {
        "demo-cluster"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        match self {
            Self::Act { text } => writeln!(page, "\n{text}"),
            Self::Command {
                machine,
                command,
                output,
                ..
            } => {
                writeln!(
                    page,
                    "  {DETAIL_STYLE}{machine}#{DETAIL_STYLE:#} {HEADING_STYLE}{command}{HEADING_STYLE:#}"
                )?;
                for line in output.lines() {
                    writeln!(page, "     {line}")?;
                }
                Ok(())
            }
            Self::Verdict { checks, .. } => {
                writeln!(page)?;
                let mut table =
                    Table::indented(2, &[Column::left(6).gap(1), Column::left(44).gap(1)]);
                for Check {
                    name,
                    passed,
                    detail,
                } in checks
                {
                    let (style, word) = if *passed {
                        (HEALTHY_STYLE, "ok")
                    } else {
                        (ERROR_STYLE, "FAILED")
                    };
                    table.row(&[&styled(style, word), name, detail]);
                }
                table.write(page)?;
                let failed = checks.iter().filter(|check| !check.passed).count();
                writeln!(page, "  {} passed, {failed} failed", checks.len() - failed)
            }
        }
    }
}
