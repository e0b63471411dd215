//! Conditions: what is wrong with the cluster, as typed values.

pub(crate) mod reported;
