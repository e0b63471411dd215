//! Where groups run, and what people can ask for: a script for every rule, the guards, each switched off, and what holds
//! in every world.

mod guards;
mod property;
mod script;
mod world;
