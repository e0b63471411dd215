//! A daemon that leads on a shared disk, and counts the terms of all its nodes there.
//!
//! ```sh
//! cargo run --example daemon -- "emu:/tmp/quorum?nexus=a" 1 --create
//! cargo run --example daemon -- "emu:/tmp/quorum?nexus=b" 2
//! ```
//!
//! The disk can also be a device, a multipath map, or with `QCTL_INITIATOR` an `iscsi://` URL.
//! `--create` permits a new log on a blank disk. All nodes must use the same timing profile.
//!
//! SIGUSR1 hands the disk over. After that or a loss, the daemon contends again. SIGTERM and SIGINT
//! hand over and exit.

#![expect(clippy::print_stdout, reason = "an example that prints what happens")]

use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use quorum::election::{self, Election, Leader, Profile, State, StateError};
use std::error::Error;
use std::time::Duration;

const USAGE: &str =
    "usage: daemon DISK NODE [classic | default | fast] [--create] [--accept-no-aptpl]";
const TICK: Duration = Duration::from_millis(50);

/// How many terms there have been.
#[derive(Default)]
struct Count(u64);

impl State for Count {
    fn apply(&mut self, _record: &[u8]) -> Result<(), StateError> {
        self.0 += 1;
        Ok(())
    }
    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().into()
    }
    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        Ok(Self(u64::from_le_bytes(bytes.try_into()?)))
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    // Block the signals before any thread starts, so that all threads inherit the mask.
    let handled = SigSet::from_iter([Signal::SIGUSR1, Signal::SIGTERM, Signal::SIGINT]);
    handled.thread_block()?;
    let signals = SignalFd::with_flags(&handled, SfdFlags::SFD_NONBLOCK)?;
    let election = open()?;
    println!(
        "earlier terms: {}",
        election.read(|count| count.0).wait()?.value
    );
    let mut campaign = election.campaign();
    loop {
        let signal = match campaign.wait_timeout(TICK).transpose()? {
            None => next_signal(&signals),
            Some(leader) => {
                let served = serve(&leader, &signals);
                // A real daemon stops its services here, before it resigns.
                match served.clone().and(leader.resign().wait()) {
                    Ok(()) => println!("handed over"),
                    Err(why) => println!("lost: {why}"),
                }
                campaign = election.campaign();
                served.ok()
            }
        };
        if signal.is_some_and(|signal| signal != Signal::SIGUSR1) {
            return Ok(());
        }
    }
}

fn open() -> Result<Election<Count>, Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let disk = arguments.next().ok_or(USAGE)?;
    let node = arguments.next().and_then(|node| node.parse().ok());
    let mut builder = Election::builder(disk, "daemon-example", node.ok_or(USAGE)?)
        .with_env()
        .real_time()
        .health_timeout(Duration::from_secs(10))
        .on_event(|event| println!("  {event}"));
    for argument in arguments {
        builder = match argument.as_str() {
            "--create" => builder.create_log_if_blank(),
            "--accept-no-aptpl" => builder.accept_no_aptpl(),
            name => builder.profile(Profile::from_name(name).ok_or(USAGE)?),
        };
    }
    Ok(builder.open()?)
}

/// Leads until a signal arrives or the lead is lost.
fn serve(leader: &Leader<Count>, signals: &SignalFd) -> Result<Signal, election::Error> {
    let term = leader.commit("a term", |count| count.0).wait()?;
    let epoch = leader.fencing_number();
    println!("won: epoch {epoch}, term {term} of this cluster");
    leader.check()?;
    println!("owner: services may start");
    let mut lost = leader.lost();
    loop {
        // A real daemon does this only while its health check passes.
        leader.feed();
        if let Some(why) = lost.wait_timeout(TICK) {
            return Err(why);
        }
        if let Some(signal) = next_signal(signals) {
            return Ok(signal);
        }
    }
}

fn next_signal(signals: &SignalFd) -> Option<Signal> {
    let number = signals.read_signal().ok()??.ssi_signo;
    Signal::try_from(number.cast_signed()).ok()
}
