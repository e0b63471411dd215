//! `qctl target`: an emulated shared disk that any machine can use.

mod local_user;
pub(crate) mod serve;

use crate::common::Context;
use crate::common::exit::{Exit, Failure};

/// `qctl target`.
#[derive(clap::Args, Debug)]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Serve a file as a shared disk until SIGTERM
    Serve(Box<serve::Args>),
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Serve(args) => args.run(context),
        }
    }
}
