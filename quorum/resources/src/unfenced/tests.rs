//! Tests of storage without a gate. A gate needs its own kernel: see `tests/labs/rows/watchdog`.

use super::{Locations, Record, drain_all, is_drained, silence};
use quorum_arbiter::host::now;
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;
use test_support::Scratch;

#[test]
fn bytes_in_the_socket_of_a_dead_process_are_neither_silent_nor_drained() {
    let run_dir = Scratch::vacant();
    let (socket, assignment) = (run_dir.join("monitor.sock"), "1.5".parse().unwrap());
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    let locations = Locations {
        servers: vec![address.to_string()],
        ..Locations::default()
    };
    let (record, gate) = Record::prepare(&run_dir, "web", assignment, locations).unwrap();
    assert!(gate.is_none() && !record.is_fully_gated());
    assert!(
        record
            .missing_gate()
            .unwrap()
            .contains("directory of its own")
    );
    assert!(silence(&run_dir, "web", assignment, now()));

    let mut client = TcpStream::connect(address).unwrap();
    client.set_nonblocking(true).unwrap();
    while client.write(&[0; 1 << 16]).is_ok() {}
    drop(client);
    assert!(!silence(&run_dir, "web", assignment, now()));
    assert!(silence(&run_dir, "another", assignment, now()));
    assert!(!drain_all(&socket, Duration::from_millis(200)));
    assert!(!is_drained(&run_dir, "web", assignment));

    io::copy(&mut server.accept().unwrap().0, &mut io::sink()).unwrap();
    assert!(drain_all(&socket, Duration::from_mins(1)));
    assert!(is_drained(&run_dir, "web", assignment));
}
