//! The cluster service around its decisions: who may talk, how the nodes talk, what is kept, and who is answered.
//!
//! | module | what it is |
//! |---|---|
//! | `founding` | how a machine becomes a node: found, join, recover |
//! | `identity` | a node's key, by which the others know it |
//! | `invite` | how a new node and the cluster come to trust each other |
//! | `comms` | heartbeats and records between the nodes |
//! | `hosted` | quorum disks that nodes and witnesses keep in a file |
//! | [`requests`] | all that can be asked of a node's service |
//! | [`documents`] | what it answers with |
//! | [`admin`] | HTTP and JSON on a Unix socket, and its client |
//! | `console` | the page for a browser, and the loopback server of `qctl console` |
//! | `configuration` | the configuration as a file, and the plan of a change |
//! | `store` | this node's own copy of the database |
//! | `version` | the version, commit and protocol level that this program reports |
//! | `events` | the journal of what has happened |
//!
//! Every part has threads of its own and plain functions and callbacks at its edge. None of them waits for another.
//! The feature `client` has the requests, the documents and the client of [`admin`].

pub mod admin;
#[cfg(feature = "cluster")]
pub mod comms;
#[cfg(feature = "cluster")]
pub mod configuration;
#[cfg(feature = "cluster")]
pub mod console;
#[cfg(feature = "cluster")]
pub mod disk;
pub mod documents;
#[cfg(feature = "cluster")]
pub mod events;
#[cfg(feature = "cluster")]
mod files;
#[cfg(feature = "cluster")]
pub mod founding;
#[cfg(feature = "cluster")]
pub mod hosted;
#[cfg(feature = "cluster")]
pub mod identity;
#[cfg(feature = "cluster")]
pub mod invite;
#[cfg(feature = "cluster")]
pub mod node;
pub(crate) mod published;
#[cfg(feature = "cluster")]
mod random;
pub mod requests;
#[cfg(feature = "cluster")]
mod runtime;
#[cfg(feature = "cluster")]
pub mod store;
#[cfg(feature = "cluster")]
pub mod version;
