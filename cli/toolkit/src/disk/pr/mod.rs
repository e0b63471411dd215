//! `qctl disk pr`: one subcommand for each persistent reservation operation.

mod action;
mod actor;
pub(crate) mod audit;
mod clear;
pub(super) mod disks;
mod handover;
mod hold;
mod own_key;
mod preempt;
pub(crate) mod read;
mod register;
mod repair;
pub(crate) mod results;
mod script;
mod unregister;

pub(super) use clear::{clear_command, is_certain_holder};

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::lazy::Lazy;
use action::{Action, Operation, Query};
use disks::DisksArg;

pub(crate) use preempt::effect_of_preempt;

/// `qctl disk pr`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
A key is a hexadecimal number starting with 0x, node:N, or nexus:NAME as printed
by `qctl disk show`. Types: we, ea (holder only), we-ro, ea-ro (registrants
only), we-ar, ea-ar (all registrants are holders). Without --yes, dangerous
commands (clear, preempt, move, replace-lost, repair) print their plan and exit
with 107. Every command accepts several disks and reports the outcome for each.

Examples:
  qctl disk pr register DISK --key 0x1
      registers this host
  qctl disk pr reserve DISK --type we-ro
      takes the reservation
  qctl disk pr preempt DISK --victim node:2
      prints what it would do, and a token
  qctl disk pr preempt DISK --victim node:2 --yes --if TOKEN")]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Lazy<Command>,
}

#[derive(clap::Subcommand, Debug)]
enum Command {
    #[command(flatten)]
    Verb(Verb<DisksArg>),
    /// Run several verbs on one disk, over iSCSI in one login
    Session(script::Args),
}

/// The subcommands. `D` holds the disk arguments, which are present on a command line but not on
/// the lines of a session.
#[derive(clap::Subcommand, Debug)]
enum Verb<D: clap::Args> {
    /// List the registered keys
    Keys(Lazy<On<D, read::KeysArgs>>),
    /// Show the reservation's holder; exits with 36 if there is none
    Holder(Lazy<On<D, read::HolderArgs>>),
    /// Show each registration with its nexus, and the reservation
    Status(Lazy<On<D, read::StatusArgs>>),
    /// Show the capabilities of the disk and its transport
    Capabilities(Lazy<On<D, read::CapabilitiesArgs>>),
    /// Check that this host's paths are registered correctly; exits with 36 if not
    Audit(Lazy<On<D, audit::Args>>),
    /// Register this host's paths
    Register(Lazy<On<D, register::Args>>),
    /// Remove this host's registration, and any reservation that it holds
    Unregister(Lazy<On<D, unregister::Args>>),
    /// Take the reservation
    Reserve(Lazy<On<D, hold::ReserveArgs>>),
    /// Release the reservation, and stay registered
    Release(Lazy<On<D, hold::ReleaseArgs>>),
    /// Remove the reservation and every registration (dangerous)
    Clear(Lazy<On<D, clear::Args>>),
    /// Remove another host's registrations, and take over its reservation (dangerous)
    Preempt(Lazy<On<D, preempt::Args>>),
    /// Hand the reservation to another nexus (dangerous)
    Move(Lazy<On<D, handover::MoveArgs>>),
    /// Replace a reservation that the disk lost (dangerous)
    ReplaceLost(Lazy<On<D, handover::ReplaceLostArgs>>),
    /// Fix the registrations of this host's paths that `audit` reports (dangerous)
    Repair(Lazy<On<D, repair::Args>>),
}

/// A subcommand's disks and its own options.
#[derive(clap::Args, Debug)]
struct On<D: clap::Args, V: clap::Args> {
    #[command(flatten)]
    disks: D,
    #[command(flatten)]
    verb: V,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match *self.command.0 {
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
            Self::Keys(Lazy(args)) => args.into_query_action(),
            Self::Holder(Lazy(args)) => args.into_query_action(),
            Self::Status(Lazy(args)) => args.into_query_action(),
            Self::Capabilities(Lazy(args)) => args.into_query_action(),
            Self::Audit(Lazy(args)) => args.into_query_action(),
            Self::Register(Lazy(args)) => args.into_operation_action(),
            Self::Unregister(Lazy(args)) => args.into_operation_action(),
            Self::Reserve(Lazy(args)) => args.into_operation_action(),
            Self::Release(Lazy(args)) => args.into_operation_action(),
            Self::Clear(Lazy(args)) => args.into_operation_action(),
            Self::Preempt(Lazy(args)) => args.into_operation_action(),
            Self::Move(Lazy(args)) => args.into_operation_action(),
            Self::ReplaceLost(Lazy(args)) => args.into_operation_action(),
            Self::Repair(Lazy(args)) => args.into_operation_action(),
        }
    }
}

impl<D: clap::Args, V: clap::Args + 'static> On<D, V> {
    fn into_query_action(self) -> (D, Action)
    where
        V: Query,
    {
        (self.disks, Action::Query(Box::new(self.verb)))
    }

    fn into_operation_action(self) -> (D, Action)
    where
        V: Operation,
    {
        (self.disks, Action::Operation(Box::new(self.verb)))
    }
}
