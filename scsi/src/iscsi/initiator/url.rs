//! The URL of a logical unit: `iscsi://[user@]host[:port][,host[:port]…]/target/lun`.
//!
//! Each portal is a separate path to the same unit, with its own nexus.
//!
//! A URL must not contain a password, because URLs are visible in the process list and in logs.
//! Secrets come from a file ([`crate::iscsi::keyring`]).

use crate::iscsi::name::check_sendable;
use crate::iscsi::pdu::Lun;
use crate::passwords;
use std::fmt;

/// The port that is assigned to iSCSI.
const DEFAULT_PORT: u16 = 3260;

/// Maximum number of portals in a URL, equal to the number of paths that an arbiter supports.
pub const PORTALS_MAX: usize = 8;

/// A portal: an address and a port.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Portal {
    /// A name or an address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl fmt::Display for Portal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

impl Portal {
    /// Parses a TargetAddress: an address, with an optional port and portal group (RFC 7143 13.8).
    pub(super) fn from_target_address(text: &str) -> Result<Self, String> {
        parse_portal(text.split(',').next().unwrap_or(text))
    }
}

/// A logical unit of a target.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Url {
    /// Which credentials to use.
    pub user: Option<String>,
    /// The portals; never empty.
    pub portals: Vec<Portal>,
    /// The target's name.
    pub target: String,
    /// The logical unit.
    pub lun: Lun,
}

/// Returns the URL of one path.
pub(super) fn path_name(portal: &Portal, target: &str, lun: Lun) -> String {
    format!("iscsi://{portal}/{target}/{lun:?}")
}

impl Url {
    /// Returns the URL with only the given portal.
    #[must_use]
    pub fn of_portal(&self, portal: &Portal) -> String {
        path_name(portal, &self.target, self.lun)
    }

    /// Redacts a URL for display. The part before the `@` and the parameters are omitted, because
    /// they may be secrets.
    #[must_use]
    pub fn redact_for_display(text: &str) -> String {
        passwords::redact(text)
    }

    /// Parses `iscsi://` and one portal into a URL that has no target.
    pub(super) fn for_discovery(text: &str) -> Result<Self, String> {
        let authority = text
            .strip_prefix("iscsi://")
            .unwrap_or(text)
            .trim_end_matches('/');
        if passwords::is_in_url(text) {
            return Err(passwords::REFUSAL.to_owned());
        }
        let (user, portals) = parse_authority(authority)?;
        if portals.len() > 1 || authority.contains(['/', '?']) {
            return Err("expected one portal, such as 192.0.2.7 or 192.0.2.7:3260".to_owned());
        }
        Ok(Self {
            user,
            portals,
            target: String::new(),
            lun: Lun([0; 8]),
        })
    }

    /// Parses a URL.
    ///
    /// # Errors
    /// Returns a description of the problem, which never includes a possible password.
    pub fn parse(text: &str) -> Result<Self, String> {
        if passwords::is_in_url(text) {
            return Err(passwords::REFUSAL.to_owned());
        }
        let rest = split_session(text)?
            .0
            .strip_prefix("iscsi://")
            .ok_or("the URL must begin with iscsi://")?;
        if rest.contains('?') {
            let why = "the only parameter of a URL is ?session=N; the target decides about \
                       digests, and its CHAP name belongs into the file of --chap-file";
            return Err(why.to_owned());
        }
        let (authority, path) = rest
            .split_once('/')
            .ok_or("expected /TARGET/LUN after the portal")?;
        let (user, portals) = parse_authority(authority)?;
        let (target, lun) = path
            .rsplit_once('/')
            .ok_or("expected /LUN after the target name")?;
        let target = decode_escapes(target)?;
        check_sendable(&target)?;
        let lun = (!lun.is_empty() && lun.bytes().all(|byte| byte.is_ascii_digit()))
            .then(|| lun.parse().ok().and_then(Lun::from_number))
            .flatten()
            .ok_or("the LUN must be a number from 0 to 16383")?;
        Ok(Self {
            user,
            portals,
            target,
            lun,
        })
    }
}

fn parse_authority(authority: &str) -> Result<(Option<String>, Vec<Portal>), String> {
    let (user, portals) = match authority.rsplit_once('@') {
        Some(("", _)) => return Err("expected a user name before @".to_owned()),
        Some((user, portals)) => (Some(user.to_owned()), portals),
        None => (None, authority),
    };
    let portals = parse_portals(portals)?;
    if portals.len() > PORTALS_MAX {
        return Err(format!("at most {PORTALS_MAX} portals are allowed"));
    }
    Ok((user, portals))
}

/// Splits `?session=N` off a URL. Each number is a separate initiator port.
pub(crate) fn split_session(text: &str) -> Result<(&str, Option<u8>), String> {
    let Some((url, number)) = text.rsplit_once("?session=") else {
        return Ok((text, None));
    };
    let number = number
        .parse()
        .map_err(|_| "the session must be a number from 0 to 255")?;
    Ok((url, Some(number)))
}

/// Decodes `%XX`, as in `%3A` for the colon of a target's name.
fn decode_escapes(text: &str) -> Result<String, String> {
    let mut parts = text.split('%');
    let mut decoded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (byte, rest) = part
            .split_at_checked(2)
            .and_then(|(digits, rest)| Some((u8::from_str_radix(digits, 16).ok()?, rest)))
            .filter(|(byte, _)| byte.is_ascii())
            .ok_or(
                "in a target's name, % must begin the code of an ASCII character, such as %3A",
            )?;
        decoded.push(char::from(byte));
        decoded.push_str(rest);
    }
    Ok(decoded)
}

/// Parses a list of portals. `iscsiadm` prints the number of its group after each one, which is
/// skipped, because a login does not need it.
fn parse_portals(text: &str) -> Result<Vec<Portal>, String> {
    let is_group = |word: &&str| word.parse::<u16>().is_ok();
    let (mut words, mut portals) = (text.split(',').peekable(), Vec::new());
    while let Some(word) = words.next() {
        if is_group(&word) {
            return Err(format!(
                "expected a host name or an address instead of {word}"
            ));
        }
        portals.push(parse_portal(word)?);
        words.next_if(is_group);
    }
    Ok(portals)
}

fn parse_portal(text: &str) -> Result<Portal, String> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (host, after) = rest
                .split_once(']')
                .ok_or("the IPv6 address has no closing bracket")?;
            let port = match after.strip_prefix(':') {
                Some(port) => Some(port),
                None if after.is_empty() => None,
                None => return Err("after ] comes :PORT".to_owned()),
            };
            (host, port)
        }
        None => match text.split_once(':') {
            Some((_, port)) if port.contains(':') => {
                return Err("an IPv6 address must be in brackets".to_owned());
            }
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    if host.is_empty() {
        return Err("a portal has no host".to_owned());
    }
    let port = match port {
        None => DEFAULT_PORT,
        Some(port) => port
            .parse()
            .ok()
            .filter(|&port: &u16| port != 0)
            .ok_or("the port must be a number from 1 to 65535")?,
    };
    Ok(Portal {
        host: host.to_owned(),
        port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_portal_target_and_lun() {
        let url = Url::parse("iscsi://127.0.0.1:3261/iqn.2026-01.org.example:q/1").unwrap();
        assert_eq!(url.portals[0].to_string(), "127.0.0.1:3261");
        assert_eq!(url.target, "iqn.2026-01.org.example:q");
        assert_eq!(url.lun, Lun::from_number(1).unwrap());
        assert_eq!(url.user, None);
        let url = Url::parse("iscsi://me@disk/iqn.a/300").unwrap();
        assert_eq!(url.user.as_deref(), Some("me"));
        assert_eq!(url.portals[0].to_string(), "disk:3260");
        assert_eq!(url.lun.number(), Some(300));
    }

    #[test]
    fn url_can_name_several_portals() {
        let url = Url::parse("iscsi://a,b:1,[::1]:2,[fe80::1]/iqn.a/0").unwrap();
        let portals: Vec<_> = url.portals.iter().map(Portal::to_string).collect();
        assert_eq!(portals, ["a:3260", "b:1", "[::1]:2", "[fe80::1]:3260"]);
        assert_eq!(url.of_portal(&url.portals[2]), "iscsi://[::1]:2/iqn.a/0");
        assert!(Url::parse(&format!("iscsi://{}/iqn.a/0", ["a"; 9].join(","))).is_err());
    }

    #[test]
    fn a_portal_may_have_its_group_as_iscsiadm_prints_it() {
        let url = Url::parse("iscsi://a:3260,1,[::1]:2,1026,b/iqn.a/0").unwrap();
        let portals: Vec<_> = url.portals.iter().map(Portal::to_string).collect();
        assert_eq!(portals, ["a:3260", "[::1]:2", "b:3260"]);
    }

    #[test]
    fn a_targets_name_is_kept_as_typed_except_for_escapes() {
        for (typed, name) in [
            ("iqn.a:NAS-1.Target_1", "iqn.a:NAS-1.Target_1"),
            ("disk1", "disk1"),
            ("iqn.a%3Ab%3ac", "iqn.a:b:c"),
        ] {
            let url = Url::parse(&format!("iscsi://h/{typed}/0")).unwrap();
            assert_eq!(url.target, name);
        }
    }

    #[test]
    fn a_password_is_refused_and_not_repeated() {
        for with_password in [
            "iscsi://me%hush@h/iqn.a/0",
            "iscsi://me:hush@h/iqn.a/0",
            "iscsi://me%a/hush@h/iqn.a/0",
            "iscsi://h/iqn.a/0?target_user=it&target_password=hush",
        ] {
            let why = Url::parse(with_password).unwrap_err();
            assert!(why.contains("--chap-file"), "{why}");
            assert!(!why.contains("hush"), "{why}");
        }
    }

    #[test]
    fn parse_errors_describe_the_problem() {
        for (text, word) in [
            ("iscsi:/h/iqn.a/0", "iscsi://"),
            ("iscsi://h", "/TARGET/LUN"),
            ("iscsi://h/iqn.a", "/LUN"),
            ("iscsi://h/iqn.a/", "number"),
            ("iscsi://h/iqn.a/+1", "number"),
            ("iscsi://h/iqn.a/16384", "number"),
            ("iscsi:///iqn.a/0", "no host"),
            ("iscsi://h:0/iqn.a/0", "port"),
            ("iscsi://h:99999/iqn.a/0", "port"),
            ("iscsi://::1/iqn.a/0", "brackets"),
            ("iscsi://[::1/iqn.a/0", "bracket"),
            ("iscsi://[::1]x/iqn.a/0", ":PORT"),
            ("iscsi://@h/iqn.a/0", "user"),
            ("iscsi://1/iqn.a/0", "host name"),
            ("iscsi://h,1,2/iqn.a/0", "host name"),
            ("iscsi://h//0", "bytes"),
            ("iscsi://h/iqn.a%3/0", "%3A"),
            ("iscsi://h/iqn.a/0?header_digest=crc32c", "digests"),
            ("iscsi://h/iqn.a b/0", "invalid character"),
            ("iscsi://h/iqn.a%2Fb/0", "invalid character"),
        ] {
            let why = Url::parse(text).unwrap_err();
            assert!(why.contains(word), "{text}: {why}");
        }
    }
}
