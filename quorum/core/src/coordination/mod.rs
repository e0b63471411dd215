//! Protocols in which the node that received a request needs the agreement of every node.
//!
//! | module | protocol |
//! |---|---|
//! | [`destroy`] | destroying the cluster |
//! | [`give_up`] | giving up the quorum disks before a recovery |
//!
//! A state machine requests a [`Query`], and its driver sends the question. The driver passes the
//! [`Replies`] back exactly once: when all nodes have replied, the timeout expires, or the client
//! stops waiting.

pub mod destroy;
mod facts;
pub mod give_up;

pub use facts::Facts;

use crate::change::code;
use crate::ids::NodeNumber;
use quorum_advice::{Advice, Step, advice};
use std::collections::BTreeSet;
use std::time::Duration;

/// A query to send to several nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Query {
    /// The nodes to ask, including this one.
    pub nodes: BTreeSet<NodeNumber>,
    /// How long to wait for the replies.
    pub timeout: Duration,
}

/// The result of a [`Query`], by node name. If several nodes fail in the same way, the error names
/// the first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replies<T> {
    answers: Vec<(String, T)>,
    unresponsive: Vec<String>,
}

impl<T> Replies<T> {
    /// Collects the answers, and the nodes that did not answer in time.
    pub fn new(
        answers: impl IntoIterator<Item = (String, T)>,
        unresponsive: impl IntoIterator<Item = String>,
    ) -> Self {
        Self {
            answers: answers.into_iter().collect(),
            unresponsive: unresponsive.into_iter().collect(),
        }
    }
}

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The exit code of `qctl`.
    pub code: u8,
    /// What happened.
    pub message: String,
    /// What the operator can do next.
    pub next: Advice,
}

impl Failure {
    /// Creates a failure with the given exit code.
    pub fn new(code: u8, message: impl Into<String>, next: impl Into<Advice>) -> Self {
        Self {
            code,
            message: message.into(),
            next: next.into(),
        }
    }

    /// Returns the refusal of a node that has left `cluster`.
    #[must_use]
    pub fn has_left(cluster: &str) -> Self {
        let what = format!("this machine has left the cluster {cluster}");
        Self::refused(what, advice!("to rejoin: {}", Step::start_cluster()))
    }

    fn refused(message: impl Into<String>, next: impl Into<Advice>) -> Self {
        Self::new(code::REFUSED, message, next)
    }
}
