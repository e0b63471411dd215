//! Tests of change ordering and replication: one script per behaviour, a run with each guard
//! disabled, random histories, and format compatibility.

mod checker;
mod formats;
mod guards;
mod histories;
mod script;
mod words;
mod world;
