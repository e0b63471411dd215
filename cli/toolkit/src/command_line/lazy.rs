//! Describes only the command that was typed. Describing all of them to clap would take four fifths
//! of the time of a short command.
//!
//! clap's own `defer` changes the order of options and the descriptions, and hides commands from
//! code that walks the tree. Here the tree is complete, except within [`only_for`].

use clap::{ArgMatches, Args, Command, Error, FromArgMatches};
use std::cell::RefCell;
use std::ffi::OsString;

thread_local! {
    /// The typed words, while a parser is built for them. clap passes no state to a derived type.
    static TYPED: RefCell<Option<Vec<OsString>>> = const { RefCell::new(None) };
}

/// The arguments of a command, which must have no alias.
pub struct Lazy<A>(pub Box<A>);

/// Returns the parser of `build`, with the arguments of only those commands that `typed` names.
pub(super) fn only_for(typed: &[OsString], build: fn() -> Command) -> Command {
    TYPED.set(Some(typed.to_vec()));
    let parser = build();
    TYPED.set(None);
    parser
}

impl<A: Args> Args for Lazy<A> {
    fn augment_args(command: Command) -> Command {
        let is_named = |words: &Vec<OsString>| words.iter().any(|word| word == command.get_name());
        if TYPED.with_borrow(|typed| typed.as_ref().is_none_or(is_named)) {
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
