//! `job_queue DISK NODE VERSION`: the leader adds and takes jobs, and every node follows the queue.
//!
//! The leader obeys these lines: `resign`, `fill` (add jobs until the log is full), `drain` (add no
//! more), `upgrade` (use the records of version 2, which version 1 cannot replay), and `drop` (end
//! the term without a hand-over, and only follow until the next line).
#![expect(clippy::print_stdout, reason = "an example")]

use quorum::election::{Election, Error, Leader, Rejection, State, StateError};
use std::collections::VecDeque;
use std::sync::{Arc, mpsc};
use std::{env, io, thread, time::Duration};

#[derive(Default)]
struct Queue<const VERSION: u8> {
    records: u64,
    /// The term of the last record. Together with `records`, it identifies this state.
    term: u64,
    is_upgraded: bool,
    /// The last job taken. Its commit may have been interrupted, so a new leader checks it.
    taken: String,
    jobs: VecDeque<String>,
}

impl<const VERSION: u8> State for Queue<VERSION> {
    const REJECTS_WITHOUT_CHANGE: bool = true;

    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        let (term, change) = str::from_utf8(record)?.split_once(' ').ok_or("no term")?;
        let term = term.parse()?;
        match change.split_once(' ').unwrap_or((change, "")) {
            ("put", job) => self.jobs.push_back(job.into()),
            ("push", job) if VERSION >= 2 => {
                self.jobs.push_back(job.into());
                self.is_upgraded = true;
            }
            ("take", _) => self.taken = self.jobs.pop_front().ok_or("no job")?.trim().into(),
            _ => return Err("unknown record".into()),
        }
        (self.records, self.term) = (self.records + 1, term);
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        let head = format!(
            "{}\n{}\n{}\n{}\n",
            self.records, self.term, self.is_upgraded, self.taken
        );
        self.jobs
            .iter()
            .fold(head, |text, job| text + job + "\n")
            .into()
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        let mut lines = str::from_utf8(snapshot)?.lines();
        let mut next = || lines.next().ok_or("too short");
        let queue = Self {
            records: next()?.parse()?,
            term: next()?.parse()?,
            is_upgraded: next()?.parse()?,
            taken: next()?.into(),
            jobs: lines.map(Into::into).collect(),
        };
        if queue.is_upgraded && VERSION < 2 {
            return Err("unknown snapshot".into());
        }
        Ok(queue)
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    match &Vec::from_iter(env::args())[1..] {
        [disk, node, version] if version == "1" => Ok(run::<1>(disk, node.parse()?)?),
        [disk, node, version] if version == "2" => Ok(run::<2>(disk, node.parse()?)?),
        _ => Err("usage: job_queue DISK NODE 1|2".into()),
    }
}

fn run<const VERSION: u8>(disk: &str, node: u8) -> Result<(), Error> {
    let builder = Election::builder(disk, "jobs", node)
        .with_env()
        .create_log_if_blank()
        .log_bytes(1 << 20)
        .advertise(format!("node{node}.example:80"))
        .on_event(|event| println!("  {event}"));
    let election = Arc::new(builder.open::<Queue<VERSION>>()?);
    let followed = Arc::clone(&election);
    thread::spawn(move || {
        while let Err(error) = follow(&followed) {
            println!("cannot follow: {error:?}");
            thread::sleep(Duration::from_millis(250));
        }
    });
    let (sender, orders) = mpsc::channel();
    thread::spawn(move || {
        io::stdin()
            .lines()
            .try_for_each(|it| sender.send(it.ok()?).ok())
    });
    loop {
        let leader = election.campaign().wait()?;
        let term = leader.fencing_number();
        let led = lead(&leader, &orders);
        if matches!(led, Ok(Ending::Drop)) {
            drop(leader);
            let _any_line = orders.recv();
            continue;
        }
        let ended = led.and(leader.resign().wait());
        println!("term {term} ended: {ended:?}");
    }
}

fn follow<const VERSION: u8>(election: &Election<Queue<VERSION>>) -> Result<(), Error> {
    let mut reading = election.read(|queue| queue.term).wait()?;
    loop {
        println!("saw {} of term {}", reading.position, reading.value);
        let next = election.watch(&reading, |queue| queue.term).wait()?;
        if let Some(leader) = &next.leader
            && next.leader != reading.leader
        {
            println!(
                "term {} is served at {}",
                leader.term,
                leader.value.escape_ascii()
            );
        }
        reading = next;
    }
}

enum Ending {
    Resign,
    Drop,
}

fn lead<const VERSION: u8>(
    leader: &Leader<Queue<VERSION>>,
    orders: &mpsc::Receiver<String>,
) -> Result<Ending, Error> {
    let summary =
        |it: &Queue<VERSION>| (it.records, it.jobs.len(), it.is_upgraded, it.taken.clone());
    let (term, mut order) = (leader.fencing_number(), String::new());
    println!(
        "term {term} began after job {}",
        leader.read(summary).wait()?.3
    );
    loop {
        thread::sleep(Duration::from_millis(20));
        order = orders.try_recv().unwrap_or(order);
        let (records, jobs, is_upgraded, _) = leader.read(summary).wait()?;
        let verb = if is_upgraded || order == "upgrade" {
            "push"
        } else {
            "put"
        };
        let change = match order.as_str() {
            "resign" => return Ok(Ending::Resign),
            "drop" => return Ok(Ending::Drop),
            "fill" => format!("{verb} {term}.{records:<2000}"),
            _ if order == "drain" || jobs > 5 => "take".to_owned(),
            _ => format!("{verb} {term}.{records:<500}"),
        };
        match leader.commit(format!("{term} {change}"), summary).wait() {
            Ok((number, .., job)) if change == "take" => {
                println!("{number} in term {term}: take {job}");
            }
            Ok((number, ..)) => println!("{number} in term {term}: {}", change.trim()),
            Err(error) if error.rejection() == Some(Rejection::ByState) => println!("{error}"),
            Err(error) if error.rejection() == Some(Rejection::LogFull) => {
                println!("full: {}", leader.usage().wait()?);
                order.clear();
            }
            Err(error) => return Err(error),
        }
    }
}
