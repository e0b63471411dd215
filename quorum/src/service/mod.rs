//! The cluster service around its decisions: who may talk, how the nodes talk, what is kept, and who is answered.
//!
//! | module | what it is |
//! |---|---|
//! | [`founding`] | how a machine becomes a node: found, join, recover |
//! | [`identity`] | a node's key, by which the others know it |
//! | [`invite`] | how a new node and the cluster come to trust each other |
//! | [`comms`] | heartbeats and records between the nodes |
//! | [`requests`] | all that can be asked of a node's service |
//! | [`admin`] | HTTP and JSON on a Unix socket, and its client |
//! | [`console`] | the page for a browser, and the loopback server of `qctl console` |
//! | [`configuration`] | the configuration as a file, and the plan of a change |
//! | [`store`] | this node's own copy of the database |
//! | [`events`] | the journal of what has happened |
//!
//! Every part has threads of its own and plain functions and callbacks at its edge. None of them waits for another.

pub mod admin;
pub mod comms;
pub mod configuration;
pub mod console;
pub mod disk;
pub mod events;
mod files;
pub mod founding;
pub mod identity;
pub mod invite;
pub mod node;
mod random;
pub mod requests;
mod runtime;
pub mod store;
