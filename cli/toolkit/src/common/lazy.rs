//! Describes only the command that was typed. Describing all of them to clap would take four fifths
//! of the time of a short command.
//!
//! clap's own `defer` changes the order of options and the descriptions, and hides commands from
//! code that walks the tree. Here the tree is complete, except within [`only_for`].

use clap::{ArgMatches, Args, Command, Error, FromArgMatches, Subcommand};
use std::cell::RefCell;
use std::ffi::OsString;

thread_local! {
    /// The typed words, while a parser is built for them. clap passes no state to a derived type.
    static TYPED: RefCell<Option<Vec<OsString>>> = const { RefCell::new(None) };
}

/// The arguments of a command, or a list of commands. No such command may have an alias.
#[derive(Debug)]
pub struct Lazy<A>(pub Box<A>);

/// Returns the parser of `build`, with only those commands that `typed` names.
pub(crate) fn only_for(typed: &[OsString], build: fn() -> Command) -> Command {
    TYPED.set(Some(typed.to_vec()));
    let parser = build();
    TYPED.set(None);
    parser
}

fn is_needed(command: &Command) -> bool {
    let is_named = |words: &Vec<OsString>| words.iter().any(|word| word == command.get_name());
    TYPED.with_borrow(|typed| typed.as_ref().is_none_or(is_named))
}

/// Omits the other commands, because clap would copy each global option into all of them.
impl<S: Subcommand> Subcommand for Lazy<S> {
    fn augment_subcommands(parent: Command) -> Command {
        if TYPED.with_borrow(Option::is_none) {
            return S::augment_subcommands(parent);
        }
        let mut all = S::augment_subcommands(Command::default());
        let needed = all.get_subcommands_mut().filter(|one| is_needed(one));
        parent.subcommands(needed.map(std::mem::take))
    }

    fn augment_subcommands_for_update(parent: Command) -> Command {
        S::augment_subcommands_for_update(parent)
    }

    fn has_subcommand(name: &str) -> bool {
        S::has_subcommand(name)
    }
}

impl<A: Args> Args for Lazy<A> {
    fn augment_args(command: Command) -> Command {
        if is_needed(&command) {
            A::augment_args(command)
        } else {
            command
        }
    }

    fn augment_args_for_update(command: Command) -> Command {
        A::augment_args_for_update(command)
    }
}

impl<A: FromArgMatches> FromArgMatches for Lazy<A> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        Box::from_arg_matches(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        self.0.update_from_arg_matches(matches)
    }
}
