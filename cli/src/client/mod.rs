//! Code shared by the cluster commands: connecting to a service, reading, making changes, and dry
//! runs.

pub(crate) mod change;
pub(crate) mod dry_run;
pub(crate) mod held;
pub(crate) mod host;
pub(crate) mod lists;
pub(crate) mod reads;
pub(crate) mod remote;
pub(crate) mod settings;
pub(crate) mod ssh;

pub(crate) use remote::Redirection;
