//! Facts about this machine that several parts need.

use quorum_api::documents::Memory;
use quorum_api::extensible::Fields;
use quorum_host::proc::memory_bytes;
use quorum_net::seat::Seat;
use std::net::SocketAddr;

pub(crate) fn read_memory() -> Option<Memory> {
    Some(Memory::from(Fields::<Memory> {
        total_bytes: memory_bytes("MemTotal")?,
        available_bytes: memory_bytes("MemAvailable")?,
    }))
}

/// Returns the addresses for replication traffic. Each uses the port after the heartbeat port.
pub(crate) fn record_port_addresses(seat: &Seat) -> Vec<SocketAddr> {
    let next = |address: &SocketAddr| {
        let mut address = *address;
        address.set_port(address.port() + 1);
        address
    };
    seat.listen.iter().map(next).collect()
}
