//! The fence agent's parameters. If the command line has no options, the agent reads the parameters
//! from standard input as `NAME=VALUE` lines.
//!
//! As in other fence agents, `#` begins a comment, the first `=` ends the name, the last value
//! wins, quotes around a value are removed, and unknown names are ignored.

use crate::common::exit::Failure;
use crate::pacemaker::host_name;
use quorum_arbiter::disk::classify::FENCE_AGENT_MAGIC;
use scsi::hash::fnv1a64;
use scsi::passwords;
use scsi::reservation::Key;
use std::io::{self, Read};
use std::time::Duration;

/// Maximum input size. Pacemaker sends a few hundred bytes.
const INPUT_BYTES_MAX: u64 = 64 * 1024;

/// `qctl pacemaker fence`.
#[derive(clap::Args, Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Args {
    /// on, off, status, monitor, validate-all or metadata [default: off]
    #[arg(short = 'o', long)]
    pub(super) action: Option<String>,
    /// The node, by its name in the cluster
    #[arg(short = 'n', long, visible_alias = "nodename", value_name = "NODE")]
    pub(super) plug: Option<String>,
    /// The disks, separated by commas or blanks; the same order on every node
    #[arg(short = 'd', long, value_name = "DISKS")]
    pub(super) devices: Option<String>,
    /// The node's key, instead of one derived from the cluster and node names
    #[arg(short = 'k', long, value_name = "KEY")]
    pub(super) key: Option<String>,
    /// The cluster's name; nodes of two clusters with one name would share their keys
    #[arg(long, value_name = "NAME")]
    pub(super) cluster: Option<String>,
    /// Use disks that lose their keys in a power loss, after which fenced nodes can write
    #[arg(long)]
    pub(super) accept_no_aptpl: bool,
    /// Has no effect, because APTPL is on wherever a disk has it
    #[arg(short = 'a', long, hide = true)]
    aptpl: bool,
    /// Print every command that is sent to a disk
    #[arg(short = 'v', long)]
    pub(super) verbose: bool,
    /// All nodes of the cluster, by name or as 0xKEY [default: those that Pacemaker lists]
    #[arg(long, value_name = "NODES")]
    nodes: Option<String>,
    /// Wait this long before off, so that the other node wins if both fence each other
    #[arg(long, value_name = "SECONDS")]
    delay: Option<String>,
    /// Wait this long after on and off
    #[arg(long, value_name = "SECONDS")]
    power_wait: Option<String>,
}

impl Args {
    /// Returns the options if any were given, and otherwise reads the parameters from standard
    /// input.
    pub(super) fn or_read_from_stdin(self) -> Result<Self, Failure> {
        if self != Self::default() {
            return Ok(self);
        }
        let mut text = String::new();
        let read = io::stdin().take(INPUT_BYTES_MAX).read_to_string(&mut text);
        read.map_err(|error| {
            Failure::usage(
                format!("cannot read the parameters from standard input: {error}"),
                "pass one NAME=VALUE per line, such as action=status",
            )
        })?;
        Ok(Self::parse_lines(&text))
    }

    fn parse_lines(text: &str) -> Self {
        let mut args = Self::default();
        let lines = text.lines().map(str::trim);
        let lines = lines.filter(|line| !line.starts_with('#'));
        for (name, value) in lines.filter_map(|line| line.split_once('=')) {
            let unquoted = value
                .strip_prefix('"')
                .and_then(|rest| rest.strip_suffix('"'));
            let value =
                Some(unquoted.unwrap_or(value).to_owned()).filter(|value| !value.is_empty());
            match name {
                "action" | "option" => args.action = value,
                "plug" | "port" => args.plug = value,
                // `plug` or `port` takes precedence over `nodename`, because an administrator may
                // have mapped the node to another name.
                "nodename" => args.plug = args.plug.or(value),
                "devices" => args.devices = value,
                "key" => args.key = value,
                "cluster" => args.cluster = value,
                "nodes" => args.nodes = value,
                "delay" => args.delay = value,
                "power_wait" => args.power_wait = value,
                "accept_no_aptpl" => args.accept_no_aptpl = value.as_deref().is_some_and(is_true),
                "verbose" => args.verbose = value.as_deref().is_some_and(is_true),
                _ => {}
            }
        }
        args
    }

    /// Checks the form of all parameters, without opening a disk.
    pub(super) fn validate(&self) -> Result<(), Failure> {
        self.disks()?;
        self.given_key()?;
        self.listed_keys()?;
        self.waits().map(drop)
    }

    /// Returns the names that the configured disks have on this host.
    pub(super) fn disks(&self) -> Result<Vec<String>, Failure> {
        let text = self.devices.as_deref().unwrap_or_default();
        // Standard input has not passed the check of the arguments.
        if passwords::is_in_url(&text.replace(' ', ",")) {
            let next = "remove the password from the parameter `devices`";
            return Err(Failure::usage(passwords::REFUSAL, next));
        }
        let (host, mut disks) = (host_name(), Vec::<String>::new());
        // The portals of a URL are separated by commas too, and end at its first slash.
        let lacks_target = |disk: &str| {
            disk.strip_prefix("iscsi://")
                .is_some_and(|rest| !rest.contains('/'))
        };
        for word in split_list(text) {
            match disks.last_mut() {
                Some(url) if lacks_target(url) => url.extend([",", word]),
                Some(_) | None => disks.push(with_default_nexus(word, &host)),
            }
        }
        if disks.is_empty() {
            return Err(Failure::usage(
                "the parameter `devices` is missing",
                "devices=/dev/disk/by-id/wwn-0x5000c5, or a comma-separated list",
            ));
        }
        Ok(disks)
    }

    /// Returns the name of the target node.
    pub(super) fn node(&self) -> Result<&str, Failure> {
        self.plug.as_deref().ok_or_else(|| {
            Failure::usage(
                "the parameter `plug` is missing",
                "plug=NODE, where NODE is the node's name in the cluster",
            )
        })
    }

    /// Returns the key of the target node.
    pub(super) fn node_key(&self) -> Result<Key, Failure> {
        match self.given_key()? {
            Some(key) => Ok(key),
            None => Ok(self.key_of(self.node()?)),
        }
    }

    /// Returns the parameter `key`.
    pub(super) fn given_key(&self) -> Result<Option<Key>, Failure> {
        self.key.as_deref().map(parse_key).transpose()
    }

    /// Returns the key that follows from a node's name.
    pub(super) fn key_of(&self, node: &str) -> Key {
        derive_key(self.cluster.as_deref().unwrap_or_default(), node)
    }

    /// Returns the keys of the parameter `nodes`.
    pub(super) fn listed_keys(&self) -> Result<Option<Vec<Key>>, Failure> {
        let key = |word: &str| {
            if word.starts_with("0x") {
                parse_key(word)
            } else {
                Ok(self.key_of(word))
            }
        };
        self.nodes
            .as_deref()
            .map(|nodes| split_list(nodes).map(key).collect())
            .transpose()
    }

    /// Returns the parameters `delay` and `power_wait`.
    pub(super) fn waits(&self) -> Result<(Duration, Duration), Failure> {
        let seconds = |name: &str, value: Option<&str>| {
            let text = value.unwrap_or("0");
            let number = text.strip_suffix('s').unwrap_or(text).parse().ok();
            number
                .and_then(|number| Duration::try_from_secs_f64(number).ok())
                .ok_or_else(|| {
                    Failure::usage(
                        format!("{name}={text} is not a number of seconds"),
                        format!("{name}=5"),
                    )
                })
        };
        Ok((
            seconds("delay", self.delay.as_deref())?,
            seconds("power_wait", self.power_wait.as_deref())?,
        ))
    }
}

fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ' ']).filter(|word| !word.is_empty())
}

pub(super) fn is_true(value: &str) -> bool {
    ["1", "yes", "on", "true"].contains(&value.to_ascii_lowercase().as_str())
}

/// Parses a hexadecimal key with an optional `0x`, as other SCSI fence agents do.
fn parse_key(text: &str) -> Result<Key, Failure> {
    let digits = text.trim_start_matches("0x");
    let key = u64::from_str_radix(digits, 16).ok().and_then(Key::new);
    key.ok_or_else(|| {
        Failure::usage(
            format!("key={text} is not a valid reservation key"),
            "use a nonzero key of 1 to 16 hexadecimal digits",
        )
    })
}

/// Derives a node's reservation key. The formula must never change, because disks store the keys.
/// The first byte distinguishes the fence agent's keys from an arbiter's keys.
fn derive_key(cluster: &str, node: &str) -> Key {
    let hash = fnv1a64(format!("{cluster}\0{node}").as_bytes());
    let bits = u64::from(FENCE_AGENT_MAGIC) << 56 | hash >> 8;
    Key::new(bits).unwrap_or_else(|| unreachable!("the key's first byte is not zero"))
}

/// If `disk` is an emulated disk without a nexus, adds the host name as its nexus. This lets all
/// nodes share one configuration.
pub(super) fn with_default_nexus(disk: &str, host: &str) -> String {
    if !disk.starts_with("emu:") || disk.contains("nexus=") {
        return disk.to_owned();
    }
    let mark = if disk.contains('?') { '&' } else { '?' };
    format!("{disk}{mark}nexus={}", host.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_pacemaker_sends_them() {
        let args = Args::parse_lines(
            "# made by fenced\naction=off\nnodename=b\nport=b2\ndevices=/dev/sda, /dev/sdb\ncrm_feature_set=3.16\nkey=\n\
             accept_no_aptpl=\"1\"\naction=on\nkey==\nkey=\n",
        );
        assert_eq!(args.action.as_deref(), Some("on"));
        assert_eq!(args.plug.as_deref(), Some("b2"));
        assert_eq!(args.disks().ok().unwrap(), ["/dev/sda", "/dev/sdb"]);
        assert_eq!((args.key.as_deref(), args.accept_no_aptpl), (None, true));
        let portals = Args::parse_lines("devices=iscsi://a,b:1/t/0,/dev/sda");
        assert_eq!(
            portals.disks().ok().unwrap(),
            ["iscsi://a,b:1/t/0", "/dev/sda"]
        );
        let alone = Args::parse_lines("nodename=b\n");
        assert_eq!(alone.node().ok(), Some("b"));
        assert!(alone.disks().is_err());
    }

    #[test]
    fn node_keys_are_stable_and_distinct() {
        assert_eq!(
            derive_key("", "node1").to_string(),
            derive_key("", "node1").to_string()
        );
        assert_ne!(derive_key("", "node1"), derive_key("", "node2"));
        assert_ne!(derive_key("a", "node1"), derive_key("b", "node1"));
        assert!(derive_key("a", "b").to_string().starts_with("0xfe"));
        assert_eq!(parse_key("0x1f").ok(), Key::new(0x1f));
        assert_eq!(parse_key("1f").ok(), Key::new(0x1f));
        for wrong in ["", "0", "xyz", "10000000000000000"] {
            assert!(parse_key(wrong).is_err(), "{wrong}");
        }
    }
}
