//! `qctl demo`: demonstrates arbitration in one command. Three nodes contend over iSCSI for the
//! disk of an emulated target on loopback. The first owner is killed, the second hands the disk
//! over, and the third is paused and resumes too late.
//!
//! The target and the nodes are real processes, and the demo prints their output. The demo itself
//! sends signals, attempts writes, and finally checks the results. Its writes go through an
//! unregistered nexus and through the nexuses of dead nodes.
//!
//! | module | contents |
//! |---|---|
//! | [`scenario`] | the steps of the demo, in order |
//! | [`history`] | the record of what happened |
//! | [`harness`] | runs the nodes and prints their events chronologically |
//! | [`events`] | the demo's own events |
//! | [`verdict`] | the checks on the history |

pub(crate) mod events;
mod harness;
mod history;
mod scenario;
mod verdict;

use crate::common::exit::{Exit, Failure};
use crate::common::{Context, Run};
use events::DemoEvent;
use quorum_protocol::times::Profile;
use std::time::Duration;

/// `qctl demo`. `C` is the subcommand `cluster`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl demo
      needs no disk and no root, and takes about fifteen seconds
  qctl demo cluster
      three machines, one shared disk, and a service that moves
  qctl demo --profile fast
      the first demo, with takeovers in well under a second
  qctl demo --pause 10s
      the whole disk pauses, and the owner's command outlasts that
  qctl --json demo
      the nodes' events (schema arbitrate) and the demo's own (schema demo)

Exits with 0 if every check passes, and with 36 otherwise.")]
pub(crate) struct Args<C: clap::Args> {
    /// The timing profile: default or fast
    #[arg(long, default_value = "default", value_parser = parse_profile)]
    profile: Profile,
    /// Instead of failing the nodes, pause the whole disk for this long, as an array does
    #[arg(long, value_name = "DURATION", value_parser = crate::common::args::parse_positive_duration)]
    pause: Option<Duration>,
    #[command(subcommand)]
    what: Option<What<C>>,
}

#[derive(clap::Subcommand, Debug)]
enum What<C: clap::Args> {
    /// Three machines, one shared disk, and a service that moves
    Cluster(C),
}

/// Parses a timing profile. Rejects `classic`, because it needs 17 seconds for each new owner,
/// which is too long for a demo.
fn parse_profile(name: &str) -> Result<Profile, String> {
    match Profile::from_name(name) {
        Some(profile @ (Profile::Default | Profile::Fast)) => Ok(profile),
        Some(Profile::Classic | Profile::Medium) | None => {
            Err("the demo supports only the default and fast profiles".to_owned())
        }
    }
}

impl<C: clap::Args + Run> Args<C> {
    /// Runs the demo and evaluates its checks.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if let Some(What::Cluster(args)) = self.what {
            return args.run(context);
        }
        let history = scenario::run(self.profile, self.pause, context)?;
        let verdict = match self.pause {
            Some(_) => verdict::evaluate_pause(&history),
            None => verdict::evaluate(&history),
        };
        let passed = verdict.failed_count() == 0;
        let event = DemoEvent::now(events::What::Verdict(verdict));
        context.output.event(&event.line(history.began_ns))?;
        if passed { Ok(Exit::Done) } else { Ok(Exit::No) }
    }
}
