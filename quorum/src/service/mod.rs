//! The parts of the cluster service around its decision logic: authentication, communication
//! between nodes, storage and request handling.
//!
//! | module | purpose |
//! |---|---|
//! | `node` | the event loop that drives the state machines of one node |
//! | `disk` | the threads that contend for a quorum disk and write its log |
//! | `founding` | how a machine becomes a node: found, join, recover |
//! | `identity` | a node's key, which identifies it to other nodes |
//! | `invite` | how a new node and the cluster establish mutual trust |
//! | `comms` | heartbeats and records between the nodes |
//! | `hosted` | quorum disks that nodes and witnesses keep in a file |
//! | [`requests`] | all requests that a node's service accepts |
//! | [`documents`] | the responses to those requests |
//! | [`admin`] | HTTP and JSON on a Unix socket, and its client |
//! | `console` | the page for a browser, and the loopback server of `qctl console` |
//! | `configuration` | the configuration as a file, and the plan of a change |
//! | `store` | this node's replica of the database |
//! | `version` | the version, commit and protocol level that this program reports |
//! | `events` | the event journal |
//!
//! Each part has its own threads, and an interface of plain functions and callbacks. No part waits
//! for another. The `client` feature includes the requests, the documents and the client of
//! [`admin`].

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
