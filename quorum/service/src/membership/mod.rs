//! Creating, joining and leaving a cluster, and keeping its nodes connected.

pub(crate) mod beat_queue;
pub(crate) mod destroy;
mod duplicates;
pub mod founding;
pub(crate) mod incarnations;
pub(crate) mod introductions;
pub mod joining;
pub mod leaving;
pub(crate) mod leftovers;
pub(crate) mod links;
pub(crate) mod networks;
pub(crate) mod profile;
pub(crate) mod readdress;
pub(crate) mod references;
pub mod shutdown;
mod twin_notice;
pub(crate) mod versions;
pub mod witness;
