//! The part of `qctl pacemaker` that needs the cluster. The agents are in the toolkit.

pub(crate) mod import;
