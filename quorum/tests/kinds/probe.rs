//! The port by which a load balancer finds a group.

use super::namespace::run_in_namespace;
use super::{LONG_TIMEOUT, error_of, ignore_progress, place, refusal};
use quorum_resources::kinds::{Kind, probe};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

const PROBE_ADDRESS: &str = "127.0.0.1:61000";

fn probe() -> Box<dyn Kind> {
    probe::new(place("probe", &[("port", "61000")])).unwrap()
}

fn on_loopback(test: &str, body: impl FnOnce()) {
    run_in_namespace(&format!("probe::{test}"), || {
        let up = Command::new("ip")
            .args(["link", "set", "lo", "up"])
            .status();
        assert!(up.unwrap().success());
        body();
    });
}

/// Sends an HTTP check, and returns the first line of the response.
fn send_http_check() -> Result<String, ErrorKind> {
    let ask = || -> io::Result<String> {
        let mut stream = TcpStream::connect(PROBE_ADDRESS)?;
        stream.set_read_timeout(Some(LONG_TIMEOUT))?;
        stream.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer.lines().next().unwrap_or_default().to_owned())
    };
    ask().map_err(|error| error.kind())
}

#[test]
fn probe_responds_only_while_its_group_runs() {
    on_loopback("probe_responds_only_while_its_group_runs", || {
        let (mut worker, mut monitor) = (probe(), probe());
        monitor.silence().unwrap();
        worker.start(&mut ignore_progress).unwrap();
        worker.check(true).unwrap();
        assert_eq!(send_http_check().as_deref(), Ok("HTTP/1.1 200 OK"));
        monitor.silence().unwrap();
        monitor.silence().unwrap();
        assert_eq!(send_http_check(), Err(ErrorKind::ConnectionRefused));
        monitor.restore().unwrap();
        assert_eq!(send_http_check().as_deref(), Ok("HTTP/1.1 200 OK"));
        worker.stop(&mut ignore_progress).unwrap();
        monitor.restore().unwrap();
        assert_eq!(send_http_check(), Err(ErrorKind::ConnectionRefused));
    });
}

#[test]
fn idle_connections_do_not_block_a_health_check() {
    on_loopback("idle_connections_do_not_block_a_health_check", || {
        let mut worker = probe();
        worker.start(&mut ignore_progress).unwrap();
        let _idle: Vec<_> = (0..100)
            .map(|_| TcpStream::connect(PROBE_ADDRESS).unwrap())
            .collect();
        assert_eq!(send_http_check().as_deref(), Ok("HTTP/1.1 200 OK"));
    });
}

#[test]
fn a_port_of_another_program_is_refused_and_left_alone() {
    on_loopback(
        "a_port_of_another_program_is_refused_and_left_alone",
        || {
            let _other = TcpListener::bind(PROBE_ADDRESS).unwrap();
            let mut worker = probe();
            assert!(
                error_of(worker.start(&mut ignore_progress))
                    .contains("shows which program is using the port")
            );
            probe().silence().unwrap();
            probe().clear().unwrap();
            TcpStream::connect(PROBE_ADDRESS).unwrap();
        },
    );
}

#[test]
fn wrong_parameters_are_named() {
    let why = |parameters: &[(&str, &str)]| refusal(probe::new(place("probe", parameters)));
    for port in ["0", "65536", "http", ""] {
        assert!(why(&[("port", port)]).contains("port=61000"), "{port}");
    }
    assert!(why(&[("port", "1"), ("address", "a")]).contains("expected an IP address"));
    assert!(why(&[("port", "1"), ("path", "/")]).contains("unknown probe parameter \"path\""));
}
