//! The integration tests of `qlog`, as one program.

mod epochs;
mod failover;
mod group_commit;
mod inspect;
mod lifecycle;
mod moving;
mod released;
mod repair;
mod salvage;
mod sim;
mod store;
