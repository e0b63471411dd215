//! `qctl sim`: runs the production state machines on a virtual clock. No disk is accessed.
//!
//! | module | purpose |
//! |---|---|
//! | [`arbitration`] | simulates many random worlds from one seed, with all checkers |
//! | [`cluster`] | simulates many whole clusters from one seed, with all checkers |
//! | [`growth`] | the cost of a change, a join and a failover by cluster size |
//! | [`report`] | the statistics, as text and JSON |

pub(crate) mod arbitration;
pub(crate) mod cluster;
pub(crate) mod growth;
pub(crate) mod report;
