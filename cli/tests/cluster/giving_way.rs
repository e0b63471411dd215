//! An owner whose large writes fail while its reservation commands pass.

use crate::world::{World, until, use_default_profile};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The operation code of WRITE (10). A standby's rehearsal sends as much data, but with VERIFY.
const WRITE_10: u8 = 0x2a;

/// Puts a proxy in front of the world's disk. Once the returned flag is set, the next session that
/// writes more than a jumbo frame has all such writes refused.
fn add_proxy(world: &mut World) -> Arc<AtomicBool> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let portal = world.disk.split('/').nth(2).unwrap().to_owned();
    world.disk = world
        .disk
        .replace(&portal, &listener.local_addr().unwrap().to_string());
    let flag = Arc::new(AtomicBool::new(false));
    let is_armed = Arc::clone(&flag);
    std::thread::spawn(move || -> io::Result<()> {
        loop {
            let (near, far) = (listener.accept()?.0, TcpStream::connect(&portal)?);
            near.set_nodelay(true)?;
            far.set_nodelay(true)?;
            let (mut from, mut to) = (far.try_clone()?, near.try_clone()?);
            std::thread::spawn(move || io::copy(&mut from, &mut to));
            let is_armed = Arc::clone(&is_armed);
            std::thread::spawn(move || {
                let _closed = forward_requests(&near, &far, &is_armed);
                far.shutdown(Shutdown::Both)
            });
        }
    });
    flag
}

/// Forwards PDUs without digests (RFC 7143, 11.2).
fn forward_requests(
    mut from: &TcpStream,
    mut to: &TcpStream,
    is_armed: &AtomicBool,
) -> io::Result<()> {
    let mut is_faulty = false;
    loop {
        let mut pdu = vec![0; 48];
        from.read_exact(&mut pdu)?;
        let data_bytes = u32::from_be_bytes([0, pdu[5], pdu[6], pdu[7]]) as usize;
        pdu.resize(48 + data_bytes.next_multiple_of(4), 0);
        from.read_exact(&mut pdu[48..])?;
        let is_write = pdu[0] & 0x3f == 1 && pdu[32] == WRITE_10;
        if is_write && u32::from_be_bytes(pdu[20..24].try_into().unwrap()) > 9000 {
            is_faulty |= is_armed.swap(false, Ordering::SeqCst);
            if is_faulty {
                pdu[34] = 0x7f; // The block address is now out of range.
            }
        }
        to.write_all(&pdu)?;
    }
}

#[test]
#[ignore = "slow"]
fn an_idle_owner_whose_large_writes_fail_gives_way() {
    // An owner gives way only after several leases.
    use_default_profile();
    let mut world = World::new();
    let fault = add_proxy(&mut world);
    world.create("a", "alpha").done();
    world.join("b", "b", &world.invite("a", &[])).done();
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");

    fault.store(true, Ordering::SeqCst);
    world.wait_for_event("a", "a test write of 16384 bytes failed");
    world.wait_for_event("b", "a cannot write the log and gives way");
    until("b to own the disk", || {
        (world.run("a", &["status"]).document["owner"] == "b").then_some(())
    });
    crate::fixtures::path_health::until_all_report(&world, "write the log on the quorum disk");
    world.create_workload("a", "db").done();
    assert_eq!(world.wait_for_active_instance("web"), instance);
}
