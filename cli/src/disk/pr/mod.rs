//! `qctl disk pr`: persistent reservations, verb by verb.

mod action;
mod actor;
mod audit;
mod clear;
mod disks;
mod handover;
mod hold;
mod own_key;
mod preempt;
mod read;
mod register;
mod repair;
mod results;
mod script;
mod unregister;

use crate::Context;
use crate::exit::{Exit, Failure};
use action::{Action, Operation, Query};
use disks::DisksArg;

pub(crate) use preempt::effect_of_preempt;

/// `qctl disk pr`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Keys are 0x and hexadecimal digits, node:N, or nexus:NAME as `qctl disk show`
prints it. Types: we, ea (the holder alone), we-ro, ea-ro (every registrant),
we-ar, ea-ar (every registrant holds). Dangerous verbs (clear, preempt, move,
replace-lost, repair) print their plan and end with 107 without --yes.
Every verb takes several disks, and reports the outcome for each.

Examples:
  qctl disk pr register DISK --key 0x1
      this host registers
  qctl disk pr reserve DISK --type we-ro
      and takes the reservation
  qctl disk pr preempt DISK --victim node:2
      prints what it would do, and a token
  qctl disk pr preempt DISK --victim node:2 --yes --if TOKEN")]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand, Debug)]
enum Command {
    #[command(flatten)]
    Verb(Verb<DisksArg>),
    /// Run several verbs on one disk, over iSCSI in one login
    Session(script::Args),
}

/// The verbs. `D` names their disks: a command line has some, and a line of a session has none.
#[derive(clap::Subcommand, Debug)]
enum Verb<D: clap::Args> {
    /// Who is registered: the keys
    Keys(On<D, read::KeysArgs>),
    /// Who holds the reservation; 36 when nobody does
    Holder(On<D, read::HolderArgs>),
    /// Who is registered by which nexus, and who holds what
    Status(On<D, read::StatusArgs>),
    /// What the disk, and this way to it, can do
    Capabilities(On<D, read::CapabilitiesArgs>),
    /// Whether this host's paths are registered as they should be; 36 when not
    Audit(On<D, audit::Args>),
    /// Register this host's paths
    Register(On<D, register::Args>),
    /// Remove this host's registration (a reservation that it holds goes with it)
    Unregister(On<D, unregister::Args>),
    /// Take the reservation
    Reserve(On<D, hold::ReserveArgs>),
    /// Give the reservation back, and stay registered
    Release(On<D, hold::ReleaseArgs>),
    /// Remove the reservation and every registration (dangerous)
    Clear(On<D, clear::Args>),
    /// Remove another's registrations, and take over its reservation (dangerous)
    Preempt(On<D, preempt::Args>),
    /// Hand the reservation to another nexus (dangerous)
    Move(On<D, handover::MoveArgs>),
    /// Replace a reservation that the disk lost (dangerous)
    ReplaceLost(On<D, handover::ReplaceLostArgs>),
    /// Register those of this host's paths that `audit` finds wrong (dangerous)
    Repair(On<D, repair::Args>),
}

/// The disks of a verb, and its own options.
#[derive(clap::Args, Debug)]
struct On<D: clap::Args, V: clap::Args> {
    #[command(flatten)]
    disks: D,
    #[command(flatten)]
    verb: V,
}

impl Args {
    /// Runs the verb.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.command {
            Command::Verb(verb) => {
                let (disks, action) = verb.split();
                disks.run(&action, context)
            }
            Command::Session(args) => args.run(context),
        }
    }
}

impl<D: clap::Args> Verb<D> {
    fn split(self) -> (D, Action) {
        match self {
            Self::Keys(args) => args.query(),
            Self::Holder(args) => args.query(),
            Self::Status(args) => args.query(),
            Self::Capabilities(args) => args.query(),
            Self::Audit(args) => args.query(),
            Self::Register(args) => args.operation(),
            Self::Unregister(args) => args.operation(),
            Self::Reserve(args) => args.operation(),
            Self::Release(args) => args.operation(),
            Self::Clear(args) => args.operation(),
            Self::Preempt(args) => args.operation(),
            Self::Move(args) => args.operation(),
            Self::ReplaceLost(args) => args.operation(),
            Self::Repair(args) => args.operation(),
        }
    }
}

impl<D: clap::Args, V: clap::Args + 'static> On<D, V> {
    fn query(self) -> (D, Action)
    where
        V: Query,
    {
        (self.disks, Action::Query(Box::new(self.verb)))
    }

    fn operation(self) -> (D, Action)
    where
        V: Operation,
    {
        (self.disks, Action::Operation(Box::new(self.verb)))
    }
}
