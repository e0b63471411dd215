//! Where a peer is dialled whose configured addresses are silent.

use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::ids::NodeNumber;
use quorum_core::membership::PeerSearch;
use quorum_core::times::Profile;
use std::net::SocketAddr;
use std::time::Duration;

const PEER: NodeNumber = NodeNumber(2);
const CONFIGURED: u8 = 2;
const OTHER: u8 = 3;
const THIRD: u8 = 4;

fn address(last: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, last], 3343))
}

/// Returns what is dialled at this second. A lease and a freeze take between two and three.
fn step(search: &mut PeerSearch<u8>, second: u64, key: u8, working: &[u8], source: u8) -> Vec<u8> {
    let at = Instant::since_zero(Duration::from_secs(second));
    let working = working.iter().map(|last| (PEER, address(*last))).collect();
    let configured = [address(CONFIGURED)];
    search.observe(at, [(PEER, key, &configured[..])], &working, |_| {
        Some(address(source))
    });
    let found = search.found(&Profile::Default.cluster_times(Mode::Persistent), |time| {
        time <= at
    });
    let is_found = |last: &u8| found.values().any(|all| all.contains(&address(*last)));
    [OTHER, THIRD].into_iter().filter(is_found).collect()
}

#[test]
fn proven_address_is_dialled_only_while_the_configured_one_is_silent() {
    let search = &mut PeerSearch::default();
    assert!(step(search, 0, 1, &[CONFIGURED, OTHER], OTHER).is_empty());
    assert!(step(search, 9, 1, &[CONFIGURED, OTHER], OTHER).is_empty());
    assert!(step(search, 10, 1, &[OTHER], OTHER).is_empty());
    assert!(step(search, 12, 1, &[OTHER], OTHER).is_empty());
    assert_eq!(step(search, 13, 1, &[OTHER], OTHER), [OTHER]);
    assert_eq!(step(search, 14, 1, &[OTHER, THIRD], THIRD), [OTHER]);
    assert_eq!(step(search, 15, 1, &[THIRD], THIRD), [THIRD]);
    assert!(step(search, 16, 1, &[CONFIGURED, THIRD], THIRD).is_empty());
    assert!(step(search, 17, 1, &[THIRD], THIRD).is_empty());
}

#[test]
fn proof_needs_a_working_link_and_the_accepted_incarnation() {
    let search = &mut PeerSearch::default();
    for second in [0, 9] {
        assert!(step(search, second, 1, &[], OTHER).is_empty());
        assert!(step(search, second, 1, &[OTHER], CONFIGURED).is_empty());
    }
}

#[test]
fn named_address_waits_too_and_does_not_outlive_the_key() {
    let search = &mut PeerSearch::default();
    step(search, 0, 1, &[], CONFIGURED);
    search.name(PEER, &[address(OTHER)]);
    assert!(step(search, 2, 1, &[], CONFIGURED).is_empty());
    assert_eq!(step(search, 3, 1, &[], CONFIGURED), [OTHER]);
    assert!(step(search, 4, 2, &[], CONFIGURED).is_empty());
    assert!(step(search, 9, 2, &[], CONFIGURED).is_empty());
}
