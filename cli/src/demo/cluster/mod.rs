//! `qctl demo cluster`: three machines, one shared disk and later three, and a service that moves.
//!
//! The disks are emulated. The machines are real processes on loopback, each with its own
//! directories. The demo prints the exact commands that an operator would type, and their output.
//! Every few milliseconds, the demo's service appends a heartbeat to a file that all machines
//! share, and the checks evaluate that file.
//!
//! | module | contents |
//! |---|---|
//! | [`machine`] | a simulated machine: running commands, cutting power |
//! | [`workload`] | the demo's service, and the analysis of its file |

mod machine;
mod witness;

use crate::Context;
use crate::contest::folder::Folder;
use crate::contest::served::Served;
use crate::exit::{Exit, Failure};
use crate::output::{BAD, FAINT, GOOD, Report, STRONG};
use machine::Machine;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use witness::Lives;

/// Timeout for each wait in the demo.
const ACT_MAX: Duration = Duration::from_secs(20);
/// How long the disk is made unresponsive.
const SILENCE: Duration = Duration::from_secs(4);

/// `qctl demo cluster`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Needs no disk and no root, and takes about half a minute. Ends with 0 when every
check passed, else with 36.")]
pub(crate) struct Args {
    /// Run as the demo's service, and write heartbeats to this file
    #[arg(long, value_name = "FILE", hide = true)]
    witness: Option<PathBuf>,
}

impl Args {
    /// Runs the demo and evaluates its checks.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if let Some(file) = self.witness {
            return witness::live(&file);
        }
        let folder = Folder::new("demo-cluster")?;
        let target = Served::start(folder.path())?;
        let serve = |name: &str| {
            let place = folder.path().join(name);
            // If the directory cannot be created, starting the target reports the error.
            let _made = std::fs::create_dir(&place);
            Served::start(&place)
        };
        let more = [serve("second")?, serve("third")?];
        let mut play = Play {
            context,
            url: target.url().to_owned(),
            file: folder.path().join("witness"),
            machines: ["a", "b", "c"].map(|name| Machine::new(folder.path(), name)),
            more: more.each_ref().map(|disk| disk.url().to_owned()),
            checks: Vec::new(),
        };
        let played = play.play(&target);
        target.pause(false);
        for machine in &play.machines {
            machine.power_off();
        }
        if let Err(why) = played {
            play.check("the play came to its end", false, &why);
        }
        play.verdict()
    }
}

struct Check {
    name: &'static str,
    passed: bool,
    detail: String,
}

struct Play<'a> {
    context: &'a mut Context,
    url: String,
    /// The disks that are added later.
    more: [String; 2],
    file: PathBuf,
    machines: [Machine; 3],
    checks: Vec<Check>,
}

type Act<T = ()> = Result<T, String>;

impl Play<'_> {
    fn play(&mut self, target: &Served) -> Act {
        let [a, b, c] = self.machines.clone();
        self.say("Two more machines join a cluster that begins on one shared disk.")?;
        let disk = self.url.clone();
        let address = a.address.clone();
        let create = [
            "cluster", "create", "alpha", "--disk", &disk, "--name", "a", "--yes",
        ];
        self.type_on(&a, &[&create[..], &["--address", &address]].concat(), None)?;
        for machine in [&b, &c] {
            let token = self.quietly(&a, &["cluster", "invite"])?;
            let join = [
                "cluster",
                "join",
                "--name",
                machine.name,
                "--address",
                &machine.address,
            ];
            self.type_on(machine, &join, Some(&token))?;
        }

        self.say("A service that the cluster keeps running, moved by hand.")?;
        let witness = self.file.display().to_string();
        let program = std::fs::read_link("/proc/self/exe").map_err(|why| why.to_string())?;
        let program = program.display().to_string();
        let service = ["demo", "cluster", "--witness", &witness];
        let create = [&["group", "create", "web", "--", &program], &service[..]].concat();
        self.type_on(&a, &create, None)?;
        self.wait_for("a sign of life of web", |play| {
            play.lives().last_on().is_some()
        })?;
        self.type_on(&c, &["group", "move", "web", "b"], None)?;
        self.wait_for("web to run on b", |play| {
            play.lives().last_on() == Some("b")
        })?;
        let moved = self.lives();
        self.check(
            "a planned move",
            moved.changes() == 1 && moved.last_on() == Some("b"),
            &format!("{:.0?} without the service", moved.longest_gap()),
        );

        self.say("The disk says nothing for four seconds: nothing is stopped.")?;
        let before = Instant::now();
        target.pause(true);
        std::thread::sleep(SILENCE);
        target.pause(false);
        let silent = self.lives().since(before.elapsed());
        self.check(
            "a silent disk stops no service",
            silent.changes() == 0 && silent.longest_gap() < Duration::from_secs(1),
            &format!("longest pause {:.0?}", silent.longest_gap()),
        );
        self.wait_for("an owner", |play| play.quietly(&c, &["status"]).is_ok())?;

        self.say("Two more quorum disks, while web runs. Then the first one is lost for good.")?;
        let [second, third] = self.more.clone();
        self.type_on(&a, &["cluster", "disk", "add", &second, &third], None)?;
        let before = Instant::now();
        target.pause(true);
        self.type_on(&c, &["config", "set", "apps/demo=on"], None)?;
        let took = before.elapsed();
        self.wait_for("the lost disk to be reported", |play| {
            let list = play.quietly(&c, &["cluster", "disk", "list"]);
            list.is_ok_and(|list| list.contains("does not respond"))
        })?;
        self.type_on(&c, &["cluster", "disk", "list"], None)?;
        let lost = self.lives().since(before.elapsed());
        self.check(
            "the loss of one disk of three stops nothing",
            lost.changes() == 0 && lost.longest_gap() < Duration::from_secs(1),
            &format!(
                "longest pause {:.0?}, a change after {took:.0?}",
                lost.longest_gap()
            ),
        );

        self.say(
            "The cluster's own process on b stands still: web moves, and b stops it without that process.",
        )?;
        b.pause_service(true);
        let second = self.runs_elsewhere("b", "a node that stands still loses its groups")?;
        b.pause_service(false);
        self.wait_for("b to be a member again", |play| {
            let nodes = play.quietly(&b, &["node", "list"]);
            nodes.is_ok_and(|nodes| nodes.contains("owner") && !nodes.contains("offline"))
        })?;

        self.say(&format!(
            "Machine {second} loses its power; nobody tells the others."
        ))?;
        let machines = self.machines.clone();
        let lost = machines.iter().find(|machine| machine.name == second);
        lost.ok_or("nowhere")?.power_off();
        let third = self.runs_elsewhere(&second, "a lost machine's service runs elsewhere")?;
        let watcher = machines.iter().find(|machine| machine.name == third);
        self.type_on(watcher.ok_or("nowhere")?, &["status"], None)?;
        let overlap = self.lives().overlap();
        self.check(
            "never two at once",
            overlap.is_none(),
            &overlap.unwrap_or_else(|| "no instant with two lives".to_owned()),
        );
        Ok(())
    }

    /// Waits until the service runs on a machine other than `before`, and returns that machine.
    fn runs_elsewhere(&mut self, before: &str, name: &'static str) -> Act<String> {
        let is_elsewhere = |play: &Self| play.lives().last_on().is_some_and(|now| now != before);
        self.wait_for("web to run elsewhere", is_elsewhere)?;
        let lives = self.lives();
        let elsewhere = lives.last_on().unwrap_or_default().to_owned();
        let detail = format!("on {elsewhere} after {:.1?}", lives.last_gap());
        self.check(name, true, &detail);
        Ok(elsewhere)
    }

    fn lives(&self) -> Lives {
        Lives::read(&self.file)
    }

    fn say(&mut self, text: &str) -> Act {
        self.tell(&Line::Act(text.to_owned()))
    }

    fn tell(&mut self, line: &Line) -> Act {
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
    fn type_on(&mut self, machine: &Machine, words: &[&str], input: Option<&str>) -> Act<String> {
        let (code, text) = machine.run(words, input)?;
        let [second, third] = &self.more;
        let names = [(&self.url, "DISK1"), (second, "DISK2"), (third, "DISK3")];
        let short = |text: String| {
            names
                .iter()
                .fold(text, |text, (url, name)| text.replace(*url, name))
        };
        let shown = short(words.join(" "));
        self.tell(&Line::Typed {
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
                "`qctl {shown}` on {} ended with {code}",
                machine.name
            ))
        }
    }

    fn quietly(&self, machine: &Machine, words: &[&str]) -> Act<String> {
        let (code, text) = machine.run(words, None)?;
        if code == 0 {
            Ok(text)
        } else {
            Err(format!(
                "`qctl {}` on {} ended with {code}: {text}",
                words.join(" "),
                machine.name
            ))
        }
    }

    fn wait_for(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) -> Act {
        let until = Instant::now() + ACT_MAX;
        while !is_so(self) {
            if Instant::now() >= until {
                return Err(format!("waited {ACT_MAX:?} for {what}"));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    fn verdict(self) -> Result<Exit, Failure> {
        let passed = self.checks.iter().all(|check| check.passed);
        self.context.output.event(&Line::Verdict(self.checks))?;
        Ok(if passed { Exit::Done } else { Exit::No })
    }
}

/// An item of the demo's output.
enum Line {
    Act(String),
    Typed {
        machine: &'static str,
        command: String,
        output: String,
        code: i32,
    },
    Verdict(Vec<Check>),
}

impl Report for Line {
    fn schema(&self) -> &'static str {
        "demo-cluster"
    }

    fn json(&self) -> Value {
        match self {
            Self::Act(text) => json!({ "event": "act", "text": text }),
            Self::Typed {
                machine,
                command,
                output,
                code,
            } => json!({
                "event": "command",
                "machine": machine,
                "command": command,
                "output": output,
                "code": code,
            }),
            Self::Verdict(checks) => {
                let failed = checks.iter().filter(|check| !check.passed).count();
                let checks: Vec<Value> = checks
                    .iter()
                    .map(|check| {
                        json!({ "name": check.name, "passed": check.passed, "detail": check.detail })
                    })
                    .collect();
                json!({
                    "event": "verdict",
                    "checks": checks,
                    "passed": checks.len() - failed,
                    "failed": failed,
                })
            }
        }
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        match self {
            Self::Act(text) => writeln!(page, "\n{text}"),
            Self::Typed {
                machine,
                command,
                output,
                ..
            } => {
                writeln!(
                    page,
                    "  {FAINT}{machine}#{FAINT:#} {STRONG}{command}{STRONG:#}"
                )?;
                for line in output.lines() {
                    writeln!(page, "     {line}")?;
                }
                Ok(())
            }
            Self::Verdict(checks) => {
                writeln!(page)?;
                for Check {
                    name,
                    passed,
                    detail,
                } in checks
                {
                    let (style, word) = if *passed {
                        (GOOD, "ok")
                    } else {
                        (BAD, "FAILED")
                    };
                    writeln!(page, "  {style}{word:<6}{style:#} {name:<44} {detail}")?;
                }
                let failed = checks.iter().filter(|check| !check.passed).count();
                writeln!(page, "  {} passed, {failed} failed", checks.len() - failed)
            }
        }
    }
}
