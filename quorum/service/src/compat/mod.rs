//! Keeps programs that were written against earlier releases working.
//!
//! The aliases of this crate's items are in the facade, which has their released paths.

#[path = "../../../../scsi/src/compat/forward.rs"]
mod forward;
mod methods;
