//! The top-level commands of `qctl`.

use crate::common::exit::{Exit, Failure};
use crate::common::lazy::Lazy;
use crate::common::output::Output;
use crate::common::{Context, Global, Run};
use crate::variant::Variant;
use crate::{arbitrate, bench, demo, disk, log, pacemaker, schema, sim, target, version};
use clap::{CommandFactory, Parser, Subcommand};

/// The parsed command line.
#[derive(Parser)]
#[command(name = "qctl", version, about = V::ABOUT, long_about = None, max_term_width = 100)]
#[command(propagate_version = true, after_help = super::ROOT_EXAMPLES)]
pub struct Cli<V: Variant> {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Lazy<Command<V>>,
}

#[derive(Subcommand)]
enum Command<V: Variant> {
    /// Watch a failover on an emulated disk; needs no hardware and no root
    Demo(Lazy<demo::Args<V::DemoCluster>>),
    /// Inspect a shared disk, reserve it, reset it
    Disk(Lazy<disk::Args>),
    /// Create, inspect, verify and salvage the recovery log of a quorum disk
    Log(Lazy<log::Args>),
    /// Take ownership of a disk, and run a command while this host owns it
    Arbitrate(Lazy<arbitrate::Args>),
    /// Elect one leader among the programs that share a disk, and store its keys there
    Elect(Lazy<arbitrate::elect::Args>),
    #[command(flatten)]
    More(V::Commands),
    /// Import a Pacemaker configuration; fence and resource agents for Pacemaker
    Pacemaker(Lazy<pacemaker::Args<V::PacemakerImport>>),
    /// Measure a disk, arbitration on it, and failover
    Bench(Lazy<bench::Args<V::BenchCluster>>),
    /// Serve an emulated shared disk over iSCSI
    Target(Lazy<target::Args>),
    /// Simulate arbitration with injected faults, and calculate its timeouts
    Sim(Lazy<sim::Args<V::SimArbitration, V::SimCluster, V::SimGrowth>>),
    /// Print the version, the commit and the protocol level
    Version(version::Args),
    /// Print a JSON schema of this program's output
    Schema(schema::Args),
    /// Print completions for a shell
    Completions(super::CompletionsArgs),
    /// Print the manual page, or write one for each command into a directory
    Man(super::ManArgs),
    /// Name each enabled systemd unit whose `qctl arbitrate` would be refused
    #[command(hide = true)]
    CheckUnits(arbitrate::units::Args),
}

impl<V: Variant> Cli<V> {
    /// Returns the context that the global options describe.
    pub fn context(&self) -> Context {
        Context {
            output: Output::new(self.global.json, self.global.color),
            global: self.global.clone(),
        }
    }

    /// Returns the command, if it is one of those that the variant adds at the top level.
    pub fn added_command(&self) -> Option<&V::Commands> {
        if let Command::More(command) = &*self.command.0 {
            Some(command)
        } else {
            None
        }
    }

    /// Runs the command.
    pub fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match *self.command.0 {
            Command::Demo(Lazy(args)) => args.run(context),
            Command::Disk(Lazy(args)) => args.run(V::held_by_service, context),
            Command::Log(Lazy(args)) => args.run(
                V::DECODE_CHANGE,
                arbitrate::retime::run,
                arbitrate::retime::moving::run,
                context,
            ),
            Command::Arbitrate(Lazy(args)) => args.run(context),
            Command::Elect(Lazy(args)) => args.run(context),
            Command::More(command) => command.run(context),
            Command::Pacemaker(Lazy(args)) => args.run(context),
            Command::Bench(Lazy(args)) => args.run(context),
            Command::Target(Lazy(args)) => args.run(context),
            Command::Sim(Lazy(args)) => args.run(context),
            Command::Version(args) => args.run(context),
            Command::Schema(args) => args.run::<V::Schemas>(context),
            Command::Completions(args) => args.run(&Self::command(), context),
            Command::CheckUnits(args) => args.run(),
            Command::Man(args) => args.run(Self::command(), context),
        }
    }
}
