//! One log, one order: a script for every behaviour, the guards, each switched off, random histories, and the formats.

mod checker;
mod formats;
mod guards;
mod histories;
mod script;
mod words;
mod world;
