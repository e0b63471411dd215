//! Serves only `GET` and `HEAD` for `/metrics`. Everything after the request line is ignored.
//!
//! Invariants:
//! * reads and writes have a timeout, and only a few clients are served at once;
//! * no thread that defends a disk ever waits for this server.

use crate::common::exit::{Exit, Failure};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of clients served at once. Others wait in the listen backlog.
const CLIENTS_MAX: usize = 4;

/// Read and write timeout, long enough for a scraper on the local network.
const IO_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum request size. No scraper sends more.
const REQUEST_BYTES_MAX: u64 = 8 * 1024;

/// The listen address for metrics: `127.0.0.1:9665`, or just `9665` for loopback.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Address(pub SocketAddr);

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let local = |port: u16| SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port);
        let address = text.parse().or_else(|_| text.parse().map(local));
        address.map(Self).map_err(|_| {
            "expected an address such as 127.0.0.1:9665 or [::1]:9665, or a local port".to_owned()
        })
    }
}

/// Starts the server, which calls `page` for each request. Returns the bound address, with the port
/// that the system chose if port 0 was given.
///
/// # Errors
/// Fails if the address cannot be bound.
pub fn serve(
    address: Address,
    page: impl Fn() -> String + Send + Sync + 'static,
) -> Result<SocketAddr, Failure> {
    listen(address.0, page).map_err(|error| {
        Failure::new(
            Exit::CannotOpen,
            format!("cannot serve metrics on {}: {error}", address.0),
            "specify another --metrics address; port 0 selects a free port",
        )
    })
}

fn listen(
    address: SocketAddr,
    page: impl Fn() -> String + Send + Sync + 'static,
) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind(address)?;
    let at = listener.local_addr()?;
    let shared = Arc::new((listener, page));
    for _ in 0..CLIENTS_MAX {
        let shared = Arc::clone(&shared);
        std::thread::Builder::new()
            .name("metrics".to_owned())
            .spawn(move || {
                let (listener, page) = &*shared;
                loop {
                    match listener.accept() {
                        // Ignore errors: a scraper that disconnects will retry.
                        Ok((stream, _)) => drop(respond(&stream, page)),
                        // Back off, because the process may be out of descriptors, for example.
                        Err(_) => std::thread::sleep(IO_TIMEOUT),
                    }
                }
            })?;
    }
    Ok(at)
}

fn respond(mut stream: &TcpStream, page: &dyn Fn() -> String) -> io::Result<()> {
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    let mut request = BufReader::new(stream.take(REQUEST_BYTES_MAX));
    let mut first = String::new();
    request.read_line(&mut first)?;
    // Read all headers: closing a connection with unread data resets it, which loses the response.
    let mut line = String::new();
    while request.read_line(&mut line)? > 0 && !line.trim_end().is_empty() {
        line.clear();
    }
    let mut words = first.split_whitespace();
    let (verb, target) = (words.next(), words.next().unwrap_or_default());
    // Ignore any query parameters.
    let path = target.split('?').next();
    let (status, mut body) = match (verb, path) {
        (Some("GET" | "HEAD"), Some("/metrics" | "/")) => ("200 OK", page()),
        (Some("GET" | "HEAD"), _) => ("404 Not Found", "not found; try /metrics\n".to_owned()),
        _ => ("400 Bad Request", "GET /metrics\n".to_owned()),
    };
    let length = body.len();
    if verb == Some("HEAD") {
        body.clear();
    }
    write!(
        stream,
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{body}"
    )?;
    stream.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(at: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(at).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }

    #[test]
    fn server_serves_metrics_and_rejects_other_requests() {
        let at = listen("127.0.0.1:0".parse().unwrap(), || "up 1\n".to_owned()).unwrap();
        assert!(at.ip().is_loopback());
        let answer = ask(at, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n");
        assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
        assert!(answer.ends_with("\r\n\r\nup 1\n"), "{answer}");
        let with_query = ask(at, "GET /metrics?x=1 HTTP/1.1\r\n\r\n");
        assert_eq!(with_query, answer);
        let head = ask(at, "HEAD /metrics HTTP/1.1\r\n\r\n");
        assert_eq!(Some(head.as_str()), answer.strip_suffix("up 1\n"));
        let answer = ask(at, "GET /etc/passwd HTTP/1.1\r\n\r\n");
        assert!(answer.starts_with("HTTP/1.1 404 "), "{answer}");
        let answer = ask(at, "POST /metrics HTTP/1.1\r\n\r\n");
        assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
    }

    #[test]
    fn an_address_may_be_a_port_alone() {
        let address = |text: &str| text.parse::<Address>().map(|address| address.0.to_string());
        assert_eq!(address("9665"), Ok("127.0.0.1:9665".to_owned()));
        assert_eq!(address("0.0.0.0:9665"), Ok("0.0.0.0:9665".to_owned()));
        assert_eq!(address("[::1]:1"), Ok("[::1]:1".to_owned()));
        for wrong in ["", "host", "127.0.0.1", "99999"] {
            assert!(address(wrong).is_err(), "{wrong}");
        }
    }
}
