//! Runs commands against real services, and samples the owner's main thread meanwhile.

use super::{Burst, Shape};
use crate::group_name;
use crate::services::Services;
use std::fmt::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, io, thread};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(1);

/// The commands. FIRST is needed by others, and LAST needs another. None starts a group.
const COMMANDS: [&str; 27] = [
    "config apply unlinked.toml --yes --wait 0",
    "config apply stopped.toml --yes --wait 0",
    "config apply waiting.toml --yes --wait 0",
    "status",
    "why LAST",
    "plan node-fails b",
    "config export",
    "cluster check",
    "group set FIRST priority=5",
    "group set LAST priority=9",
    "group set FIRST needs=LAST",
    "group stop LAST --wait 0",
    "group start LAST --wait 0",
    "group hold FIRST",
    "group unhold FIRST",
    "group rename FIRST renamed",
    "group rename renamed FIRST",
    "resource set FIRST.main stop_s=7 --wait 0",
    "node set b labels=rack:r1",
    "node pause b --wait 0",
    "node resume b --wait 0",
    "node set b labels=",
    "cluster hold --for 10m --wait 0",
    "cluster unhold --wait 0",
    "group delete LAST --yes --wait 0",
    "config set apps/key=value",
    "config apply empty.toml --yes --wait 0",
];

pub(super) fn measure(services: &Services, shape: Shape, groups: usize) -> io::Result<Vec<Burst>> {
    services.write("unlinked.toml", &file(groups, |_| None, false))?;
    for (name, are_wanted) in [("stopped.toml", false), ("waiting.toml", true)] {
        services.write(name, &file(groups, |at| shape.needed_by(at), are_wanted))?;
    }
    services.write("empty.toml", "cluster = 'bench'\nprune = true")?;
    let (owner, last) = (services.owner_id()?, group_name((groups - 1) | 1));
    let run = |command: &str| {
        let line = command
            .replace("FIRST", &group_name(0))
            .replace("LAST", &last);
        let (is_done, time) = with_longest_burst(&owner, || {
            let is_done = services.run_on_owner(&line).is_ok();
            // The planner's round comes after the reply, and before that of the next change.
            services.run_on_owner("config set apps/mark=1")?;
            services.run_on_owner("config delete apps/mark")?;
            io::Result::Ok(is_done)
        })?;
        Ok(Burst {
            request: command.replace(" --wait 0", "").replace(" --yes", ""),
            time,
            is_refused: !is_done?,
        })
    };
    COMMANDS.into_iter().map(run).collect()
}

/// Returns a file in which only groups that need another can be wanted, so that none starts.
fn file(groups: usize, needed_by: impl Fn(usize) -> Option<String>, are_wanted: bool) -> String {
    let mut file = String::from("cluster = 'bench'\n");
    for number in 0..groups.next_multiple_of(2) {
        let needed = needed_by(number);
        let (name, wanted) = (group_name(number), are_wanted && needed.is_some());
        let needs = needed.map(|name| format!("needs = '{name}'"));
        let _infallible = writeln!(
            file,
            "[groups.{name}]\nwanted = {wanted}\nmemory = 1024\n{}\n\
             resources.main = {{ kind = 'command', parameters.command = '/bin/true' }}",
            needs.unwrap_or_default()
        );
    }
    file
}

/// Calls `work`, and returns the most processor time that the main thread of the process has used
/// meanwhile without sleeping.
fn with_longest_burst<T>(process: &str, work: impl FnOnce() -> T) -> io::Result<(T, Duration)> {
    let is_done = AtomicBool::new(false);
    let watch = || {
        let (mut longest, mut since) = (Duration::ZERO, sample(process)?);
        while !is_done.load(Ordering::Relaxed) {
            thread::sleep(SAMPLE_INTERVAL);
            let now = sample(process)?;
            longest = longest.max(now.used.saturating_sub(since.used));
            if now.sleeps != since.sleeps {
                since = now;
            }
        }
        io::Result::Ok(longest)
    };
    thread::scope(|scope| {
        let watcher = thread::Builder::new().spawn_scoped(scope, watch)?;
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        let longest = watcher.join();
        let longest = longest.unwrap_or_else(|why| std::panic::resume_unwind(why))?;
        Ok((result, longest))
    })
}

/// What a thread has done since its start.
struct Sample {
    used: Duration,
    sleeps: u64,
}

fn sample(process: &str) -> io::Result<Sample> {
    let number_after = |file: &str, label: &str| {
        let text = fs::read_to_string(format!("/proc/{process}/task/{process}/{file}"))?;
        let word = (text.split_once(label)).and_then(|(_, rest)| rest.split_whitespace().next());
        word.unwrap_or_default().parse().map_err(io::Error::other)
    };
    Ok(Sample {
        used: Duration::from_nanos(number_after("schedstat", "")?),
        sleeps: number_after("status", "\nvoluntary_ctxt_switches:")?,
    })
}
