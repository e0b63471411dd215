//! Facts about this machine that several parts need.

use quorum_api::documents::Memory;
use quorum_api::extensible::Fields;
use quorum_net::seat::Seat;
use std::net::SocketAddr;

pub(crate) fn parse_meminfo(meminfo: &str) -> Option<Memory> {
    let bytes = |name: &str| {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        let kib: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
        kib.checked_mul(1024)
    };
    Some(Memory::from(Fields::<Memory> {
        total_bytes: bytes("MemTotal:")?,
        available_bytes: bytes("MemAvailable:")?,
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
