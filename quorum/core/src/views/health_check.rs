//! The settings of a health check, and their syntax.
//!
//! Errors are phrased to follow the setting's name. They never repeat a URL, because a mistyped one
//! may contain a password.

use quorum_protocol::health_check::{Limits, reject_shell_syntax};
use std::net::Ipv6Addr;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

const CREDENTIALS_ERROR: &str = "must not contain credentials, because the quorum disks store it: \
    use a check program that reads them from a file";

const SYNTAX_ERROR: &str =
    "must be http://HOST/PATH, https://HOST/PATH, tcp://HOST:PORT or a program's command line";

/// Returns whether this resource setting belongs to the health check.
#[must_use]
pub fn is_check_setting(name: &str) -> bool {
    name == "check" || name.starts_with("check_")
}

/// The settings that have an effect only together with `check`.
pub(crate) const CHECK_OPTIONS: [&str; 5] = [
    "check_status",
    "check_text",
    "check_interval_s",
    "check_timeout_s",
    "check_failures",
];

/// A resource's health check.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct HealthCheck {
    /// What is checked.
    pub target: Target,
    /// The HTTP status codes that pass, or `None` for 200 to 399.
    pub statuses: Option<Statuses>,
    /// The text that an HTTP response's body must contain.
    pub text: Option<String>,
    /// The time between the beginnings of two attempts.
    pub interval: Duration,
    /// The time limit of one attempt.
    pub timeout: Duration,
    /// The number of consecutive failed attempts at which the resource fails.
    pub failures: u32,
    /// The time allowed for the first pass.
    pub start_within: Duration,
}

impl HealthCheck {
    /// Creates a check with the default settings.
    #[must_use]
    pub const fn new(target: Target, start_within: Duration) -> Self {
        Self {
            target,
            statuses: None,
            text: None,
            interval: Limits::DEFAULT.interval,
            timeout: Limits::DEFAULT.timeout,
            failures: Limits::DEFAULT.failures,
            start_within,
        }
    }

    /// Returns whether a response with this HTTP status can pass.
    #[must_use]
    pub fn accepts_status(&self, status: u16) -> bool {
        match &self.statuses {
            Some(Statuses(ranges)) => ranges.iter().any(|range| range.contains(&status)),
            None => (200..400).contains(&status),
        }
    }

    /// Returns a checksum of the settings that decide whether one attempt passes.
    #[must_use]
    pub fn digest(&self) -> u32 {
        let target = match &self.target {
            Target::Http(http) => format!("{} {}{}", http.uses_tls, http.authority, http.path),
            Target::Tcp(host, port) => format!("{host}:{port}"),
            Target::Program(line) => line.clone(),
        };
        let statuses = self.statuses.as_ref().map(|statuses| &statuses.0);
        let settings = (target, statuses, &self.text, self.timeout);
        crc32fast::hash(&crate::wire::to_bytes(&settings))
    }
}

/// What a health check tests.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Target {
    /// The response to a GET request.
    Http(HttpTarget),
    /// Whether this host accepts a connection on this port.
    Tcp(String, u16),
    /// The exit status of this command line.
    Program(String),
}

/// The parts of an HTTP or HTTPS URL.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct HttpTarget {
    /// Whether the scheme is `https`.
    pub uses_tls: bool,
    /// The host name or IP address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The value of the `Host` header.
    pub authority: String,
    /// The path and the query.
    pub path: String,
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        match text.split_once("://") {
            Some((scheme, rest)) if !scheme.contains(' ') => parse_url(scheme, rest),
            _ => validate_command_line(text).map(|()| Self::Program(text.to_owned())),
        }
        .map_err(str::to_owned)
    }
}

/// Splits what follows `://` into the authority and the rest.
fn split_authority(url: &str) -> (&str, &str) {
    url.split_at(url.find(['/', '?', '#', ' ']).unwrap_or(url.len()))
}

fn parse_url(scheme: &str, rest: &str) -> Result<Target, &'static str> {
    let (authority, path) = split_authority(rest);
    if authority.contains('@') {
        return Err(CREDENTIALS_ERROR);
    }
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"\"<>`".contains(&byte);
    if !rest.bytes().all(is_allowed) {
        return Err("has a character that a URL must encode, as in %20 for a space");
    }
    let (uses_tls, default_port) = match scheme.to_ascii_lowercase().as_str() {
        "http" => (false, 80),
        "https" => (true, 443),
        "tcp" => {
            return match (parse_authority(authority)?, path) {
                ((host, Some(port)), "" | "/") => Ok(Target::Tcp(host, port)),
                _ => Err("needs a port and no path, as in tcp://localhost:5432"),
            };
        }
        _ => return Err(SYNTAX_ERROR),
    };
    let (host, port) = parse_authority(authority)?;
    let path = path.split('#').next().unwrap_or_default();
    Ok(Target::Http(HttpTarget {
        uses_tls,
        host,
        port: port.unwrap_or(default_port),
        authority: authority.to_owned(),
        path: format!("/{}", path.strip_prefix('/').unwrap_or(path)),
    }))
}

fn parse_authority(authority: &str) -> Result<(String, Option<u16>), &'static str> {
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => (host, Some(port)),
        _ => (authority, None),
    };
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let host = match host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(address) if address.parse::<Ipv6Addr>().is_ok() => address,
        None if (1..=253).contains(&host.len()) && host.bytes().all(is_plain) => host,
        _ => return Err("needs a host such as localhost, 10.0.0.50 or [::1]"),
    };
    let port = port.map(|port| {
        let port = port.parse().ok().filter(|port| *port != 0);
        port.ok_or("needs a port between 1 and 65535")
    });
    Ok((host.to_ascii_lowercase(), port.transpose()?))
}

fn validate_command_line(line: &str) -> Result<(), &'static str> {
    let mut users = line.split("://").skip(1).filter_map(|url| {
        let (user, _host) = split_authority(url).0.rsplit_once('@')?;
        Some(user)
    });
    if users.any(|user| user.contains(':')) {
        return Err(CREDENTIALS_ERROR);
    }
    let program = line.split(' ').next().unwrap_or_default();
    let program = program.trim_matches(['\'', '"']);
    // `8080`, `localhost:8080` and `localhost/health` are incomplete URLs.
    let is_name = !program.contains([':', '/', '#']) && program.contains(char::is_alphabetic);
    if !is_name && !program.starts_with('/') {
        return Err(SYNTAX_ERROR);
    }
    reject_shell_syntax(line)
}

/// A set of HTTP status codes, written as `200,204,300-399`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Statuses(Vec<RangeInclusive<u16>>);

impl FromStr for Statuses {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let code = |text: &str| {
            let code = text.trim().parse().ok();
            code.filter(|code| (200..600).contains(code))
        };
        let ranges = text.split(',').map(|part| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            Some(code(first)?..=code(last)?).filter(|range| !range.is_empty())
        });
        let ranges = ranges.collect::<Option<_>>().map(Self);
        ranges.ok_or_else(|| "must be HTTP status codes, such as 200 or 200-299,401".into())
    }
}
