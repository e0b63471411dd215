//! The error of an operation whose only reader is the operator.

use thiserror::Error;

/// An error message for the operator: what happened and, if possible, what to do next.
#[derive(Clone, PartialEq, Eq, Error, Debug)]
#[error("{0}")]
pub struct Trouble(pub String);

/// The result of an operation on a resource.
pub type Outcome = Result<(), Trouble>;
