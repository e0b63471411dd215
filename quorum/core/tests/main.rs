//! The scripts and properties of the state machines, as one program.

mod arbitration;
mod membership;
mod node;
mod placement;
mod resource;
mod tenancy;
mod times;
mod update;
