//! The scripts, properties and random worlds of the protocol, built as one binary.

mod arbitration;
mod random;
mod reservation_model;
mod tenancy;
mod times;
