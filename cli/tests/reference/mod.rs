//! Generates the tables of `docs/reference/`. Those of `commands.md` need the private parser, and
//! come from `src/command_line/tests/reference.rs`.

mod conditions;
mod metrics;
mod parameters;
mod schemas;
mod settings;
