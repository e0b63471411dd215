//! The script and property tests of the state machines, built as one binary.

mod alarms;
mod completion;
mod coordination;
mod copy_contents;
mod dependencies;
mod evidence;
mod fault_timer;
mod history;
mod limits;
mod locations;
mod membership;
mod peer_search;
mod placement;
mod refusals;
mod reports;
mod resource;
mod roll_runner;
mod secrets;
mod strays;
mod tenancy;
mod update;
mod views;
mod watchdog;
