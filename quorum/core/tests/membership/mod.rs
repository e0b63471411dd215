//! Membership: a script for every behaviour, random worlds, and the guards, each switched off.

mod checks;
mod guards;
mod random;
mod script;
mod words;
mod world;
