//! Limits the peers with which the calling thread's network namespace talks TCP.
//!
//! Routing rules do this, because they need no firewall program. A stranger's SYN gets no reply.
//! Loopback stays open, because the kernel consults the local table first.

use nix::libc;
use quorum_core::views::Prefix;
use quorum_host::address::rtnetlink::{family, octets, request};
use quorum_host::netlink::push_attribute;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

// From linux/fib_rules.h.
const FRA_DST: u16 = 1;
const FRA_PRIORITY: u16 = 6;
const FRA_IP_PROTO: u16 = 22;
const FR_ACT_TO_TBL: u8 = 1;
const FR_ACT_PROHIBIT: u8 = 8;
const TCP: u8 = 6;

/// Both come before the rule for the main table.
const ADMIT_PRIORITY: u32 = 100;
const PROHIBIT_PRIORITY: u32 = 200;

/// The networks that are admitted.
pub(in crate::kinds) struct PeerFilter(BTreeSet<Prefix>);

impl PeerFilter {
    /// Starts with no peer admitted.
    pub(in crate::kinds) fn install() -> io::Result<Self> {
        let prohibit = |any: IpAddr| add(&rule(Prefix::of(any, 0), FR_ACT_PROHIBIT));
        prohibit(Ipv4Addr::UNSPECIFIED.into())?;
        if std::path::Path::new("/proc/thread-self/net/if_inet6").exists() {
            prohibit(Ipv6Addr::UNSPECIFIED.into())?;
        }
        Ok(Self(BTreeSet::new()))
    }

    /// Admits only these networks, without interrupting the peers that stay.
    pub(in crate::kinds) fn admit(&mut self, wanted: &BTreeSet<Prefix>) -> io::Result<()> {
        for network in wanted - &self.0 {
            add(&rule(network, FR_ACT_TO_TBL))?;
            self.0.insert(network);
        }
        for network in &self.0 - wanted {
            request(libc::RTM_DELRULE, 0, &rule(network, FR_ACT_TO_TBL))?;
            self.0.remove(&network);
        }
        Ok(())
    }
}

fn add(rule: &[u8]) -> io::Result<()> {
    request(libc::RTM_NEWRULE, libc::NLM_F_CREATE, rule)
}

fn rule(to: Prefix, action: u8) -> Vec<u8> {
    let (table, priority) = match action {
        FR_ACT_TO_TBL => (libc::RT_TABLE_MAIN, ADMIT_PRIORITY),
        _ => (libc::RT_TABLE_UNSPEC, PROHIBIT_PRIORITY),
    };
    // `struct fib_rule_hdr`, without a source, a type of service or flags.
    let mut body = vec![family(to.first()), to.length(), 0, 0, table, 0, 0, action];
    body.extend([0; 4]);
    push_attribute(&mut body, FRA_DST, &octets(to.first()));
    push_attribute(&mut body, FRA_PRIORITY, bytemuck::bytes_of(&priority));
    push_attribute(&mut body, FRA_IP_PROTO, &[TCP]);
    body
}
