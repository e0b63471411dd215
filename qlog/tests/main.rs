//! The integration tests of `qlog`, as one program.

mod failover;
mod group_commit;
mod inspect;
mod life;
mod released;
mod salvage;
mod sim;
