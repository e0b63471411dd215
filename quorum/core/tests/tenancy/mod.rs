//! Tests of the choice of quorum disks, of moves to another one, and of recoveries.

mod disks;
mod moving;
mod recovery;
